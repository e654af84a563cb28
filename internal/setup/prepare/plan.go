package prepare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/settings/acking"
)

// Plan is what remains to be done.
type Plan struct {
	// Source is the name of the source.
	Source   string   `json:"source"`
	Warnings []string `json:"warnings,omitempty"`
	Steps    []Step   `json:"steps"`
	// Left is what the servers still lack after the steps.
	Left []Left `json:"left"`
	// Config has the lines for a my.cnf under configuration management.
	Config []Config `json:"config,omitempty"`

	opts    Options
	view    View
	servers []*server // the source comes first
	pair    *server   // the standby from which the source still replicates, or nil
	start   string    // where the binlog of a new cluster begins; "" is the default of the nodes
	exempt  bool      // the account of the link skips init_connect
	partial bool      // some managed servers are not among servers
	owes    bool      // a warning names work that is left

	rotatesBackup bool
	needsAccounts bool // an account lacks more than the privileges for comparisons
	optional      int  // the number of steps that only comparisons need
	keepsBackup   bool // the cluster lacks the password for backups
}

// Step is one change of a server or of the cluster, or a wait.
type Step struct {
	// Server and Address are those of the server that gets the SQL. They are "" for other steps.
	Server  string `json:"server,omitempty"`
	Address string `json:"address,omitempty"`
	What    string `json:"what"`
	// SQL shows no password, unless Plan.Reveal was called.
	SQL []string `json:"sql,omitempty"`
	// Commands do the same as a step that changes the cluster.
	Commands []string `json:"commands,omitempty"`

	secret []string // SQL with its passwords
	run    func(ctx context.Context, op Operator) error
}

// Left is a lack that an operator has to remove.
type Left struct {
	health.Finding
	// Restart means that Config takes effect only after a restart.
	Restart bool `json:"restart,omitempty"`
}

// NewPlan looks at the servers and at the cluster. It changes nothing.
func NewPlan(ctx context.Context, opts Options) (*Plan, error) {
	p := &Plan{opts: opts, Steps: []Step{}, Left: []Left{}}
	managed, err := opts.Cluster.Managed(ctx)
	if err != nil {
		return nil, err
	}
	if p.view, err = opts.Cluster.View(ctx); err != nil {
		return nil, err
	}
	if err := p.survey(ctx, managed); err != nil {
		return nil, err
	}
	if v := p.source().Variables; p.view.SkipsBinlogSync && v["sync_binlog"] == "0" {
		v["sync_binlog"] = "1" // that value needs no fix, and must not get into a configuration file
	}
	if err := p.checkSource(); err != nil {
		return nil, err
	}
	if err := p.lookAtDonor(ctx); err != nil {
		return nil, err
	}
	if err := p.lookAtOtherLink(ctx); err != nil {
		return nil, err
	}
	if err := p.lookAtPair(ctx); err != nil {
		return nil, err
	}
	for _, s := range p.servers {
		if err := p.checkAddable(s); err != nil {
			return nil, err
		}
		if s.empty && s != p.source() { // it gets the accounts with the data
			continue
		}
		if err := p.lookAtRotated(ctx, s); err != nil {
			return nil, err
		}
		if err := p.lookAtAccounts(ctx, s); err != nil {
			return nil, err
		}
		if err := p.checkObservable(ctx, s); err != nil {
			return nil, err
		}
		if err := p.lookAtReplica(ctx, s); err != nil {
			return nil, err
		}
	}
	if err := p.lookAtLink(ctx); err != nil {
		return nil, err
	}
	if err := p.findStart(ctx); err != nil {
		return nil, err
	}
	if p.changesGTIDs() {
		if err := p.checkReplication(ctx, p.view); err != nil {
			return nil, err
		}
	}
	if err := errors.Join(p.checkRowMetadata(), p.checkDisks(ctx)); err != nil {
		return nil, err
	}
	p.lookAtBackupPassword(ctx)
	p.plan()
	return p, nil
}

// plan adds the steps, without I/O.
//
// kingbus follows the source before GTIDs are on, because MySQL sends no older transaction
// afterwards. Replicas move to kingbus before semi-sync begins, because they could acknowledge in
// its place. Copies come last, because they can take hours.
func (p *Plan) plan() {
	src := p.source()
	p.Source = src.Name
	p.planRowMetadata()
	for _, s := range p.servers {
		p.planSettings(s)
		p.planConnectErrors(s)
	}
	p.planPair()
	for _, s := range p.servers {
		p.planAppliers(s)
		p.planRotated(s)
	}
	p.planAccounts()
	p.warnOfLogins()
	if !p.view.Connected { // init_connect may be the cause
		p.planLink()
	}
	p.planFollow()
	if p.changesGTIDs() {
		p.planGTIDs()
	}
	p.planAdd(src)
	if p.view.Connected {
		p.planLink()
	}
	for _, s := range p.replicas() {
		if !s.empty {
			p.warnOfReplica(s)
			p.planAdd(s)
			p.planAttach(s)
		}
	}
	p.planSemiSync()
	p.planBackupPassword()
	for _, s := range p.replicas() {
		if p.copies(s) {
			p.planCopy(s)
		}
	}
	for _, s := range p.servers {
		p.planLeft(s)
		p.planMariaStart(s)
		p.planConfig(s)
		p.warnOfPackage(s)
	}
	if p.view.ArchiveError != "" {
		p.owe("%s", p.view.ArchiveError)
	}
}

func (p *Plan) source() *server     { return p.servers[0] }
func (p *Plan) replicas() []*server { return p.servers[1:] }

func (p *Plan) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

// owe adds a warning about work that the steps leave to the operator.
func (p *Plan) owe(format string, args ...any) {
	p.owes = true
	p.warn(format, args...)
}

// LeavesWork reports whether the operator has more to do after the steps.
func (p *Plan) LeavesWork() bool { return p.owes || len(p.Left) > 0 }

// NewHosts returns the hosts of the replicas that the cluster did not manage before.
func (p *Plan) NewHosts() (hosts []string) {
	for _, s := range p.replicas() {
		if !s.managed && p.controls(s) {
			hosts = append(hosts, s.Host)
		}
	}
	return hosts
}

// OnlyOptional reports whether the servers are prepared even without the steps.
func (p *Plan) OnlyOptional() bool { return len(p.Steps) == p.optional }

// controls reports whether the plan changes the replication of a server.
func (p *Plan) controls(s *server) bool {
	return !p.followsOnly(s) && !p.followsOnly(p.source()) && p.source().On("log_bin") && !p.awaitsKey()
}

// awaitsKey reports whether the cluster must not begin to follow the source, because the
// source has no key that the cluster could remember across a restart.
func (p *Plan) awaitsKey() bool {
	return p.opts.Pinned && p.source().LacksCertificate() && !p.view.Connected
}

// lacksOf returns the findings of a server in its role.
func (p *Plan) lacksOf(s *server) health.Findings {
	c := health.Case{State: s.State, Name: s.Name, Pinned: p.opts.Pinned, Accepted: p.view.Accepted}
	c.Mark, c.Standing = s.mark, s.standing
	c.Own = []string{p.opts.Account.User, p.opts.Reads.User, p.opts.Backup.User}
	if s.empty { // it gets the accounts with the data
		c.Known &^= instance.Users
	}
	for _, other := range p.servers[:slices.Index(p.servers, s)] {
		c.Source = &p.source().State
		if other.Variables["server_id"] == s.Variables["server_id"] {
			c.Twin = other.Name
		}
	}
	return health.Judge(c).Open().Without(health.Remark)
}

// phase says which steps remove a lack.
type phase int

const (
	byOperator phase = iota
	withPlugins
	withSettings
	withGTIDs
	withAttach
	withSemiSync
)

// phaseOf returns which steps remove a lack of a server.
func (p *Plan) phaseOf(s *server, l health.Finding) phase {
	var when phase
	possible := !p.followsOnly(s) && !l.Unknown
	switch l.ID {
	case "sync_binlog", "innodb_flush_log_at_trx_commit", "binlog_error_action":
		when, possible = withSettings, possible && !p.opts.NoSemiSync && (s == p.source() || s.peculiarity() == "")
	case health.SemiSyncPlugin:
		when, possible = withPlugins, possible && (!p.opts.NoSemiSync || s != p.source() && p.source().SemiSync)
	case "server_id", "semi_sync_at_replica":
		when = withSettings
	case "gtid_mode":
		when, possible = withGTIDs, p.changesGTIDs()
	case "replication", health.UnprovenGTIDs:
		when, possible = withAttach, p.attaches(s) || p.copies(s)
	case health.SemiSyncOff,
		health.SemiSyncCount,
		"rpl_semi_sync_source_timeout",
		"rpl_semi_sync_source_wait_no_replica",
		"rpl_semi_sync_source_wait_point":
		when, possible = withSemiSync, p.controls(s) && !p.opts.NoSemiSync && refusesAcknowledgements(p.view) == nil
	case "binlog_format", "binlog_row_image", "binlog_row_metadata", "binlog_row_value_options":
		// The binlog of a replica may change like that of its source. The format of the source is
		// the operator's decision, because it concerns applications and other replicas.
		if l.Has(health.BlocksSwitchover) {
			when = withSettings
		}
	}
	if !possible {
		return byOperator
	}
	return when
}

// planSettings removes the lacks of a server that depend on no other step.
func (p *Plan) planSettings(s *server) {
	p.planPlugins(s) // before anything is persisted
	for _, l := range p.lacksOf(s) {
		if p.phaseOf(s, l) == withSettings {
			p.planFix(s, l)
		}
	}
}

// planLeft adds what no step removes.
func (p *Plan) planLeft(s *server) {
	for _, l := range p.lacksOf(s) {
		restart := len(l.Config) > 0 && len(l.SQL) == 0
		switch {
		case (l.ID == health.InitConnect || l.ID == health.ConnectErrors) && !p.followsOnly(s):
			continue // see logins.go
		case p.phaseOf(s, l) != byOperator && len(l.Config) == 0:
			continue
		case p.phaseOf(s, l) != byOperator:
			l.Text, l.SQL, l.Next = "it loses "+strings.Join(l.Config, " and ")+" when it restarts", nil, ""
		case s != p.source() && s.Priority.Rank() == 0 && health.OnlyForCandidates(l.ID):
			continue
		case (l.ID == "replication_delay" || l.ID == health.ReplicationFilter) && s.peculiarity() != "" &&
			p.hasCandidate():
			continue // warnOfReplica has named it
		case !l.Has(health.Lacking), l.ID == health.OtherSettings: // only the operator knows which value is right
			p.owe("%s: %s", s.Name, l.Line())
			continue
		case l.ID == "replication" && s.empty:
			l.Text = "it is empty, and gets no copy: " + p.whyNoCopy(s)
			l.Next = "copy the data to it: see docs/prepare.md"
			if len(p.source().crashes) > 0 {
				l.Next = "clear the finding of " + p.Source + " that `kingbus check` shows, and run this command again"
			}
		case l.ID == "replication" && s.Channel == nil && !p.followsOnly(s):
			l.Next = "if it has a copy of the data of " + p.Source + ", run " + command("server", "rejoin", s.Name)
		}
		p.Left = append(p.Left, Left{l, restart})
	}
}

// planSemiSync makes the commits of the source wait for kingbus.
func (p *Plan) planSemiSync() {
	src := p.source()
	var statements []string
	for _, l := range p.lacksOf(src) {
		if p.phaseOf(src, l) == withSemiSync {
			statements = append(statements, l.SQL...)
		}
	}
	if err := refusesAcknowledgements(p.view); err != nil && !p.opts.NoSemiSync && p.controls(src) {
		p.owe("semi-sync stays as it is: %v", err)
	}
	if len(statements) == 0 {
		return
	}
	if p.view.Voters == 1 || p.view.Voters == 2 {
		p.warn("the cluster has fewer than three nodes, so commits will wait while a node is down. " +
			"Add nodes first, or give --no-semi-sync")
	}
	p.planAcknowledging()
	p.addAt(src, "turn semi-sync on: from now on, commits wait until kingbus has them", statements,
		func(ctx context.Context, op Operator) error { return p.enableSemiSync(ctx, op, statements) })
	p.addWait("wait until kingbus has seen that", func(ctx context.Context) error {
		view, err := p.connected(ctx)
		if err == nil && view.SemiSync.State != semisync.StateWaiting {
			err = fmt.Errorf("semi-sync: %s", view.SemiSync.State)
		}
		return err
	})
}

// enableSemiSync waits for kingbus if the statements find it disconnected. It reconnects after a change of gtid_mode.
func (p *Plan) enableSemiSync(ctx context.Context, op Operator, statements []string) error {
	return await(ctx, op, func(ctx context.Context) error {
		err := p.exec(ctx, p.source(), statements...)
		if err != nil && !health.NoSemiSyncReplica(err) {
			return Final(err)
		}
		return err
	})
}

// planAcknowledging waits until commits can wait for kingbus without a noticeable pause.
func (p *Plan) planAcknowledging() {
	p.add(Step{
		What: "wait until kingbus is a semi-sync replica, and has caught up: see `kingbus source show`",
		run: func(ctx context.Context, op Operator) error {
			err := await(ctx, op, func(ctx context.Context) error {
				view, err := p.connected(ctx)
				if err != nil {
					return err
				}
				switch view.SemiSync.State {
				case semisync.StateDisabled, semisync.StateAsync, semisync.StateWaiting:
					return nil
				default:
					return cmp.Or(refusesAcknowledgements(view), fmt.Errorf("semi-sync: %s", view.SemiSync.State))
				}
			})
			if err == nil {
				err = p.awaitVoters(ctx, op)
			}
			if err != nil {
				return err
			}
			return p.catchUp(ctx, op)
		},
	})
}

// refusesAcknowledgements returns why the cluster does not acknowledge commits, or nil.
func refusesAcknowledgements(view View) error {
	switch {
	case view.SemiSync.Mode == acking.ModeOff:
		return errors.New("kingbus sends no acknowledgements: `kingbus config set semi-sync=on`")
	case view.SemiSync.State == semisync.StateAside:
		return errors.New("the source has other semi-sync replicas: " + view.SemiSync.Advice())
	}
	return nil
}
