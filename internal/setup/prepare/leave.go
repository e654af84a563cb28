package prepare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/settings/acking"
)

// LeaveOptions say how the servers go on without kingbus.
type LeaveOptions struct {
	Members
	// Replication is the account with which the replicas log in at the source. PasswordFile has its password.
	Replication  Login
	PasswordFile string
	// Save writes a generated password into PasswordFile. It is nil if the file exists.
	Save func() error
	// Drop are the accounts to drop.
	Drop []string
	// IgnoreClients are accounts whose binlog clients may stay at the nodes.
	IgnoreClients []string
	// Partial are the accounts with table grants.
	Partial []string
	// Configured means that the configuration files have the lines of Plan.Config.
	Configured bool
}

// ErrUnconfigured ends a plan while a server would need kingbus after a restart.
var ErrUnconfigured = errors.New("kingbus still manages the servers, because they need it after a restart. " +
	"Change their configuration files as shown, without a restart. Then run the same command with --confirm-config")

// leavePlan is the plan that reverses NewPlan.
type leavePlan struct {
	*Plan
	LeaveOptions
	// moves has the replicas of kingbus.
	moves map[*server]mysqlctl.Direct
}

// NewLeave returns the plan after which the servers work without kingbus. It changes nothing.
//
// The tests of the replicas come first, while the source is still protected. Semi-sync ends before the
// replicas move, because acknowledgements may wait for them. A server stays managed until it needs no other
// step, so that the next run finds it. The source is found without that.
func NewLeave(ctx context.Context, o LeaveOptions) (*Plan, error) {
	p, managed, err := o.survey(ctx)
	if err != nil {
		return nil, err
	}
	p.opts.Account, p.opts.PasswordFile = o.Replication, o.PasswordFile
	l := &leavePlan{p, o, map[*server]mysqlctl.Direct{}}
	for _, part := range []func(context.Context) error{
		l.checkRewinds, l.check, l.lookAtOtherLink, l.planReplicationAccount, l.planManual,
	} {
		if err := part(ctx); err != nil {
			return nil, err
		}
	}
	for _, s := range l.servers {
		l.planDefaults(s)
	}
	for _, s := range l.replicas() {
		l.planMove(s)
	}
	l.planConfiguration()
	l.planRelease(managed)
	l.planEnd()
	return p, l.planDrop(ctx)
}

// checkRewinds refuses a server that only kingbus knows to be wrong. The source would accept it as a replica.
func (l *leavePlan) checkRewinds(ctx context.Context) error {
	names, err := l.Cluster.Inconsistent(ctx)
	for _, name := range names {
		if name != l.Source && !slices.Contains(l.Skip, name) {
			return fmt.Errorf("%s: its data may not match its GTIDs, because of table grants, a rewind or a restart "+
				"without syncs: run `%s` first. Or leave it as it is, with --skip %[1]s", name,
				command("server", "rejoin", name))
		}
	}
	return err
}

func (l *leavePlan) check(ctx context.Context) error {
	for _, s := range l.servers {
		privileges := "SELECT, CREATE USER, PROCESS"
		if !l.followsOnly(s) {
			privileges = "SELECT, CREATE USER, " + s.ManagingGrants()
			if !s.MariaDB() && len(l.Drop) > 0 {
				privileges += ", SYSTEM_USER"
			}
		}
		if err := s.needs(privileges); err != nil {
			return err
		}
	}
	for _, s := range l.replicas() {
		if err := l.lookAtChannel(ctx, s); err != nil {
			return fmt.Errorf("%s: %w. Or leave it as it is, with --skip %[1]s", s.Name, err)
		}
	}
	for _, name := range l.Skip {
		l.warn("%s stays as it is, and gets no more binlog. kingbus will not fence it: keep applications away from it",
			name)
	}
	others, err := l.otherClients(ctx, l.Skip)
	for _, c := range others {
		if !l.view.Stopped && !slices.Contains(l.IgnoreClients, c.User) {
			return fmt.Errorf("%s from %s reads the binlog from kingbus, and would get no more. Name it with "+
				"--replica, point it at the source, or give --ignore-client %[1]s", c.User, c.Address)
		}
	}
	return err
}

// planManual tests the replicas, and ends all automatic changes of roles.
func (l *leavePlan) planManual(ctx context.Context) error {
	l.planTrials(false)
	settings, err := l.Cluster.Automatic(ctx)
	if len(settings) > 0 {
		l.addRequest("turn automatic "+strings.Join(settings, " and ")+" off",
			func(ctx context.Context) error { return l.Cluster.TurnOff(ctx, settings) },
			"kingbus config set "+strings.Join(settings, "=off ")+"=off")
	}
	// Without the settings above, the leader does not set it to 0 again. The removal of the server rotates its binlog.
	if src := l.source(); l.view.MaySkip && src.managed && !src.MariaDB() && !l.followsOnly(src) {
		l.addBatch(src, "sync the binlog at each commit", "SET GLOBAL sync_binlog = 1")
	}
	l.planTrials(true)
	return err
}

// sameSource returns an error if the plan is outdated by a switchover or a failover.
func (l *leavePlan) sameSource(ctx context.Context, op Operator) error {
	return await(ctx, op, func(ctx context.Context) error {
		if err := l.idle(ctx); err != nil {
			return err
		}
		view, err := l.Cluster.View(ctx)
		if err == nil && view.Source != l.view.Source {
			err = Final(fmt.Errorf("%s is no longer the source", l.Source))
		}
		return err
	})
}

// addBatch adds a step whose statements all run, also if the command dies.
func (l *leavePlan) addBatch(s *server, what string, statements ...string) {
	l.addAt(s, what, statements, func(ctx context.Context, op Operator) error {
		if err := l.sameSource(ctx, op); err != nil {
			return err
		}
		return l.on(ctx, s, func(c mysqlctl.Conn) error { return c.ExecAll(ctx, statements...) })
	})
}

// ownSemiSync reports whether other replicas acknowledge the commits of the source, and kingbus does not.
func (l *leavePlan) ownSemiSync() bool {
	if l.view.Connected {
		return l.view.SemiSync.Mode == acking.ModeOff || l.view.SemiSync.State == semisync.StateAside
	}
	return l.source().SemiSync && l.source().clients > 1
}

// endless is the semi-sync timeout that kingbus sets.
const endless = "4294967295"

// planDefaults removes the settings that only work with kingbus.
func (l *leavePlan) planDefaults(s *server) {
	reset := func(name string) []string {
		if s.Persists() {
			return []string{"RESET PERSIST IF EXISTS " + name, "SET GLOBAL " + name + " = DEFAULT"}
		}
		return []string{"SET GLOBAL " + name + " = DEFAULT"}
	}
	if s.Service() != "" || !s.managed && l.view.Stopped && !s.SemiSync {
		return
	}
	timeout := s.SemiSyncVariable("timeout")
	if !l.ownSemiSync() && (s.SemiSync && (s == l.source() || s.clients == 0) || s.Variables[timeout] == endless) {
		l.addBatch(s, "turn semi-sync off, so that commits do not wait for kingbus",
			append([]string{s.Set(s.SemiSyncVariable("enabled"), "OFF")}, reset(timeout)...)...)
		if s == l.source() {
			l.warn("replication becomes asynchronous, and nothing replaces a lost source")
		}
	}
	if s.managed && mysqlctl.HasShortTimeout(s.State) {
		l.addBatch(s, "reset replica_net_timeout", reset("replica_net_timeout")...)
	}
}

// planConfiguration stops the plan for servers that persist no variables. Their files must not change earlier,
// because a source that a failover has replaced would start writable.
func (l *leavePlan) planConfiguration() {
	for _, s := range l.servers {
		if s.Persists() || s.Service() != "" || l.Configured || !s.managed && l.view.Stopped && !s.SemiSync {
			continue
		}
		f := Config{Server: s.Name}
		if enabled := s.SemiSyncVariable("enabled"); s.Has(enabled) && !l.ownSemiSync() {
			f.Lines = append(f.Lines, enabled+" = OFF")
		}
		if s == l.source() && s.managed && !s.ReadOnly && !l.followsOnly(s) {
			f.Lines = append(f.Lines, "read_only = OFF")
			if !s.MariaDB() {
				f.Lines = append(f.Lines, "super_read_only = OFF")
			}
		}
		if health.LeaderStarts(s.State) {
			f.Lines = append(f.Lines, "skip_slave_start = OFF")
		}
		if f.Lines != nil {
			l.Config = append(l.Config, f)
		}
	}
	if len(l.Config) > 0 {
		l.add(Step{
			What: "stop here until the configuration files are changed",
			run:  func(context.Context, Operator) error { return ErrUnconfigured },
		})
	}
}

// planRelease removes the managed servers.
func (l *leavePlan) planRelease(managed []mysqlctl.Server) {
	src := l.source()
	remove := func(name string) {
		l.addRequest("stop managing "+name, func(ctx context.Context) error { return l.Cluster.Remove(ctx, name) },
			command("server", "remove", name))
	}
	for _, s := range managed {
		if s.Name != src.Name {
			remove(s.Name)
		}
	}
	if !l.view.Stopped || src.managed {
		l.add(Step{What: "check that " + src.Name + " does not wait for kingbus", run: l.awaitIndependent})
	}
	if src.managed {
		remove(src.Name)
	}
	// The leader would reverse this for a managed source. The my.cnf of a former replica may have read_only.
	if (!l.view.Stopped || src.managed) && src.Persists() && !l.followsOnly(src) {
		what := "start writable, whatever its configuration file says"
		if src.ReadOnly {
			what = "start read-only, as it is now"
		}
		l.addBatch(src, what, "SET PERSIST_ONLY super_read_only = "+src.Variables["super_read_only"]+
			", PERSIST_ONLY read_only = "+src.Variables["read_only"])
	}
}

// notFinal is the warning for an archive that does not record its end.
const notFinal = "the archive does not record that it ends on purpose, because %s. So searches and restores will " +
	"say that it may lack transactions, unless they get --accept-archive-end"

// planEnd ends the link. If kingbus then has all transactions of the source, the archive ends on purpose.
func (l *leavePlan) planEnd() {
	src := l.source()
	hasAll := !src.Executed.IsEmpty() && src.Errant(l.view.Executed).IsEmpty()
	final := Step{What: "wait until the archive has the end of the binlog", run: l.awaitFinal}
	switch {
	case !l.view.Archive || l.view.Left && l.view.ArchiveFinal:
	case l.view.Left:
		l.add(final)
	case !l.view.Connected && !hasAll:
		l.warn(notFinal, "kingbus does not follow "+src.Name+", and may lack its last transactions")
	default:
		l.add(Step{What: "stop following " + src.Name + ", and end the binlog on purpose", run: l.end})
		l.add(final)
		return
	}
	if !l.view.Stopped {
		l.addRequest("stop following "+src.Name, l.Cluster.Stop, command("source", "stop"))
	}
}

// end stops the link after kingbus has caught up. The servers must also be able to leave a cluster that cannot.
func (l *leavePlan) end(ctx context.Context, op Operator) error {
	stop := l.Cluster.Leave
	if l.view.Connected {
		limited, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		if l.catchUp(limited, op) != nil && ctx.Err() == nil {
			op.Note(fmt.Sprintf(notFinal, "kingbus has not caught up with "+l.Source))
			stop = l.Cluster.Stop
		}
	}
	return awaitFor(ctx, op, 2*shortPatience, stop)
}

// awaitFinal waits for the archive, because the operator may stop the nodes next. The servers do not depend on it.
func (l *leavePlan) awaitFinal(ctx context.Context, op Operator) error {
	err := await(ctx, op, func(ctx context.Context) error {
		view, err := l.Cluster.View(ctx)
		if err == nil && view.Left && !view.ArchiveFinal {
			err = errors.New(cmp.Or(view.ArchiveError, "the archive lacks the end of the binlog"))
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		op.Note(fmt.Sprintf("%v. Keep the nodes running until `kingbus status` shows that the archive has caught up",
			err))
	}
	return context.Cause(ctx)
}

// awaitIndependent reads the source again, because it may have restarted.
func (l *leavePlan) awaitIndependent(ctx context.Context, op Operator) error {
	if err := l.sameSource(ctx, op); err != nil {
		return err
	}
	return await(ctx, op, func(ctx context.Context) error {
		st, err := l.read(ctx, l.source(), replicaParts)
		if st.SemiSync && !l.ownSemiSync() && l.source().Service() == "" {
			err = Final(fmt.Errorf("%s has semi-sync on again: check its configuration file", l.Source))
		}
		return cmp.Or(err, closedSource(l.Source, st))
	})
}

// atSource returns account statements for the source. They reach the replicas, unless they would be errant
// transactions, or would show a password.
func (l *leavePlan) atSource(statements ...string) []string {
	src := l.source()
	if src.Channel != nil || l.commitsWait(src) || src.unlogged {
		return src.Unlogged(statements...)
	}
	return src.Writing(statements...)
}

// planDrop drops the accounts of kingbus that nothing else uses.
func (l *leavePlan) planDrop(ctx context.Context) error {
	var all []string
	for _, user := range l.Drop {
		names, err := l.namesOf(ctx, user)
		shared, unknown := l.otherReaders(ctx, user, user)
		uses := func(s *server) bool { return s.Channel["Source_User"] == user }
		switch {
		case err != nil || unknown != nil:
			return cmp.Or(err, unknown)
		case names == nil:
		case shared != "" || user == l.Admin.User || user == l.Replication.User || slices.ContainsFunc(l.servers, uses):
			l.owe("the account %s stays, because other clients use it", user)
		case l.source().Channel != nil || !l.source().Followable():
			l.owe("the account %s stays: drop it on each server, after SET sql_log_bin = 0", user)
		default:
			all = append(all, names...)
		}
	}
	if all != nil {
		l.addBatch(l.source(), "drop the accounts of kingbus, also on the replicas",
			l.source().Writing("DROP USER IF EXISTS "+strings.Join(all, ", "))...)
	}
	return nil
}
