package prepare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/passwordsql"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/settings/password"
)

// Login is an account and its password.
type Login struct{ User, Password string }

// Options say what to prepare.
type Options struct {
	// Servers have the administrator's login, and may lack a name. If the cluster has no source,
	// the first one becomes the source. There must be at least one.
	Servers []mysqlctl.Server
	// Account follows and manages the servers. PasswordFile has its password, or is "" if only the
	// cluster has it.
	Account      Login
	PasswordFile string
	// Priorities has new priorities, by the name of the server.
	Priorities map[string]mysqlctl.Priority
	// Reads is the account for forwarded reads. Its user may be "".
	Reads Login
	// Backup is the account that copies a server for a backup. Its user may be "".
	Backup Login
	// Rotated has the passwords that the cluster has stored in rotations, by user.
	Rotated map[string]password.Rotated
	// Plaintext means that the nodes do not use TLS towards the source.
	Plaintext bool
	// LinkUser is the account of the link in the settings of the nodes, or "". View.User overrides it.
	LinkUser string
	// Pinned is that of health.Case.
	Pinned bool
	// FollowOnly changes nothing at the servers except the accounts. A managed service implies it.
	FollowOnly          bool
	NoSemiSync, NoClone bool
	// PlainDisks allows nodes without a data key for a source that encrypts its data.
	PlainDisks bool
	// FullRowMetadata sets binlog_row_metadata=FULL on all servers. Otherwise, the replicas get the source's value.
	FullRowMetadata bool
	// Rewind also grants the privileges for a rewind. View.Rewinds implies it.
	Rewind bool
	// ResetPasswords gives these accounts their passwords where they exist with other ones.
	ResetPasswords bool
	// IgnoreClients are accounts whose binlog clients need no change when GTIDs are turned on.
	IgnoreClients []string
	Dial          mysqlctl.Dialer
	Cluster       Cluster
}

// Cluster is a running cluster. Each change may be repeated.
type Cluster interface {
	View(ctx context.Context) (View, error)
	Clients(ctx context.Context) ([]Client, error)
	// Managed returns the managed servers.
	Managed(ctx context.Context) ([]mysqlctl.Server, error)
	// Findings returns those of a managed server. They have no effects.
	Findings(ctx context.Context, name string) (health.Findings, error)
	// SetSource names the source of a cluster that has none. start is where its binlog begins, or
	// "". Start starts replication from the source.
	SetSource(ctx context.Context, s mysqlctl.Server, start string) error
	Start(ctx context.Context) error
	Stop(ctx context.Context) error
	// SetLogin changes the account of the stopped link.
	SetLogin(ctx context.Context, l Login) error
	SetPriority(ctx context.Context, name string, p mysqlctl.Priority) error
	Add(ctx context.Context, s mysqlctl.Server) error
	Rejoin(ctx context.Context, name string) error
	KeepBackupPassword(ctx context.Context, q password.Keep) (password.Kept, error)
}

// View is the state of a cluster.
type View struct {
	// PlainNodes are the nodes that are up, and do not encrypt their data.
	PlainNodes []string
	// Source is the address of the source, or "".
	Source             string
	Stopped, Connected bool
	// User is the account of the link, unless the settings of the nodes name it. Plaintext means that the link
	// has no TLS.
	User      string
	Plaintext bool
	// Problem is why the leader is not connected, if that is known.
	Problem string
	// Left means that the binlog ends on purpose. Archive means that the cluster has one, and ArchiveFinal that
	// the archive has reached and recorded that end.
	Left, Archive, ArchiveFinal bool
	// ArchiveError is why the cluster cannot use its archive, or "".
	ArchiveError string
	// Executed are the transactions that the cluster has got. It cannot send those in Purged.
	Executed, Purged gtid.Set
	// UUID and ServerID are the server_uuid and the server_id of the cluster.
	UUID     string
	ServerID uint32
	// Untried are the voters that have not yet tried their logins. NoLink says which ones cannot log in at the
	// source, and why. NoLogin says the same for the other servers.
	Untried, NoLink, NoLogin []string
	// SemiSync is that of the leader.
	SemiSync semisync.Status
	Voters   int
	// Managing counts the voters that have logged in at the source with its managing account.
	Managing int
	Accepted health.Accepted
	// Rewinds is that of health.Case.
	Rewinds bool
	// SkipsBinlogSync means that the leader has set sync_binlog = 0 at the source. MaySkip means that the setting
	// source-syncs lets it do so.
	SkipsBinlogSync, MaySkip bool
	// LeavesAlone means failover=follow.
	LeavesAlone bool
}

// Client is a client that reads the binlog from a node.
type Client struct {
	User, Address, UUID string
	// Name is that of the managed server, if the client is one.
	Name     string
	ServerID uint32
}

// server is a server of a plan. Its login is that of the administrator.
type server struct {
	mysqlctl.Server
	instance.State
	// tls means that the connection has TLS. empty means that the server has no data, and no part
	// in replication.
	tls, empty, events bool
	// hasData means that it has tables, routines or events of users.
	hasData bool
	// clone means that the CLONE plugin is active.
	clone bool
	// clients is the number of its semi-sync replicas.
	clients int
	// otherLink means that it has a link that is not that of the present leader. The link of a lost node still
	// counts in clients for a while, but acknowledges nothing.
	otherLink bool
	// managed means that the cluster manages it.
	managed bool
	// accounts has the statements that the accounts of kingbus still need. unlogged means that they have a password
	// which the server would log.
	accounts []string
	unlogged bool
	// renewals are the statements that give it the passwords of a rotation. renewed has these logins, each with the
	// quoted name of its account.
	renewals []string
	renewed  map[Login]string
	// passwords says how it takes passwords.
	passwords passwordsql.Server
	// assigned are the variables that were set with SQL. unloaded are plugins that only mysql.plugin has.
	assigned, unloaded []string
	// unlisted are the rows that mysql.plugin has lost: see lookAtUnlisted.
	unlisted []map[string]string
	// chosen are the variables that were set in any way.
	chosen    []string
	persisted persistedPlugins
	// persistedErrors is the max_connect_errors in mysqld-auto.cnf, or 0.
	persistedErrors uint64
	// mark and standing compare a replica with its source.
	mark     health.Mark
	standing health.Standing
	// crashes are the findings of the cluster by which the source may lack rows.
	crashes  health.Findings
	packaged packageState
}

// survey looks at all servers, and returns them with the source first.
func (p *Plan) survey(ctx context.Context, managed []mysqlctl.Server) error {
	for _, target := range p.opts.Servers {
		s, err := p.look(ctx, target)
		if err != nil {
			return err
		}
		if i := p.indexOf(s); i >= 0 {
			return fmt.Errorf("%s and %s are the same server: name it once", p.servers[i].Name, s.Name)
		}
		p.servers = append(p.servers, s)
	}
	if err := p.findSource(ctx); err != nil {
		return err
	}
	taken := map[string]bool{}
	for _, s := range p.servers {
		for _, m := range managed {
			// Two MariaDB servers can have the same server_id.
			if m.Address() == s.Address() || !s.MariaDB() && m.UUID == s.Variables["server_uuid"] {
				s.Name, s.Priority, s.managed = m.Name, m.Priority, true
			}
		}
		other := func(m mysqlctl.Server) bool { return m.Name == s.Name && !s.managed }
		if taken[s.Name] || slices.ContainsFunc(managed, other) {
			return fmt.Errorf("another server has the name %s: write NAME=%s to choose one", s.Name, s.Address())
		}
		taken[s.Name] = true
		s.empty = s.empty && !p.isBareCopy(s)
	}
	p.partial = slices.ContainsFunc(managed, func(m mysqlctl.Server) bool { return !taken[m.Name] })
	return p.planPriorities()
}

func (p *Plan) indexOf(s *server) int {
	return slices.IndexFunc(p.servers, func(other *server) bool { return other.Identity() == s.Identity() })
}

// findSource moves the source of the cluster to the front, and adds it if it was not named.
func (p *Plan) findSource(ctx context.Context) error {
	if p.view.Source == "" {
		return nil
	}
	i := slices.IndexFunc(p.servers, func(s *server) bool { return s.Address() == p.view.Source })
	if i < 0 {
		target := p.opts.Servers[0]
		host, port, err := input.Server(p.view.Source, defaultPort)
		if err != nil {
			return fmt.Errorf("the source of the cluster: %w", err)
		}
		target.Name, target.Host, target.Port = "", host, port
		s, err := p.look(ctx, target)
		if err != nil {
			return fmt.Errorf("the source of the cluster is needed, too: %w", err)
		}
		if i = p.indexOf(s); i < 0 {
			i, p.servers = len(p.servers), append(p.servers, s)
		}
	}
	p.servers = slices.Concat(p.servers[i:i+1], p.servers[:i], p.servers[i+1:])
	return nil
}

const defaultPort = 3306

// look reads all that a plan depends on from one server.
func (p *Plan) look(ctx context.Context, target mysqlctl.Server) (*server, error) {
	if target.Name == "" && target.Port != defaultPort {
		target.Name = target.Host + "-" + strconv.Itoa(int(target.Port))
	}
	target.Name = cmp.Or(target.Name, target.Host)
	if err := target.Check(); err != nil {
		return nil, err
	}
	s := &server{Server: target}
	err := p.opts.Dial.On(ctx, target, func(c mysqlctl.Conn) (err error) {
		if s.State, err = instance.Read(ctx, c, health.Parts|instance.Tables|health.ApplicationParts); err != nil {
			return err
		}
		if err := p.checkAdministrator(s); err != nil {
			return err
		}
		return p.lookCloser(ctx, c, s)
	})
	if errors.Is(err, syscall.ECONNREFUSED) {
		err = fmt.Errorf("%w. If the server runs, %s", err, refusedAdvice(ctx, target))
	}
	if wire.LoginDenied(err) || wire.IsCode(err, wire.ErHostNotPrivileged) {
		err = fmt.Errorf("%w. The administrator must be able to log in from this machine: see docs/prepare.md", err)
	}
	return s, err
}

// followsOnly reports whether kingbus cannot change the role of a server, or should not.
func (p *Plan) followsOnly(s *server) bool {
	return p.opts.FollowOnly || s.Service() != "" || !s.Manageable() || s.Grouped()
}

// lookAtStatus sets s.passwords, s.tls and s.clients.
func (s *server) lookAtStatus(ctx context.Context, c mysqlctl.Conn) (err error) {
	if s.passwords, err = passwordsql.Read(ctx, c, s.State); err != nil {
		return err
	}
	rows, err := instance.Rows(
		ctx,
		c,
		"SHOW STATUS WHERE Variable_name IN ('Ssl_cipher', '"+s.SemiSyncVariable("clients")+"')",
	)
	if err != nil {
		return err
	}
	for _, row := range rows {
		if row["Variable_name"] == "Ssl_cipher" {
			s.tls = row["Value"] != ""
		} else if s.clients, err = strconv.Atoi(row["Value"]); err != nil {
			return err
		}
	}
	return nil
}

func (p *Plan) lookCloser(ctx context.Context, c mysqlctl.Conn, s *server) error {
	if err := s.lookAtStatus(ctx, c); err != nil || p.followsOnly(s) {
		return err
	}
	if err := checkSeesAll(s); err != nil {
		return err
	}
	event, err := instance.Row(ctx, c, "SELECT 1 FROM information_schema.events LIMIT 1")
	if err != nil {
		return err
	}
	s.events = event != nil
	if s.Channel.Foreign() { // its move removes the leftover of an interrupted one
		s.Others = slices.DeleteFunc(s.Others, instance.Channel.IsTrial)
	}
	if err := s.lookAtSettings(ctx, c); err != nil {
		return err
	}
	if err := s.lookAtPlugins(ctx, c); err != nil {
		return err
	}
	if err := s.lookAtPackage(ctx, c); err != nil {
		return err
	}
	if err := s.lookAtConnectErrors(ctx, c); err != nil {
		return err
	}
	if _, s.clone = s.Variables["clone_valid_donor_list"]; s.clone {
		status, err := instance.Row(ctx, c, cloneStatus)
		if err != nil || status["state"] == cloneRunning {
			return cmp.Or(err, errors.New("it is getting a copy of another server. Run this command again when it "+
				"has restarted after the copy"))
		}
	}
	s.empty, s.hasData, err = isEmpty(ctx, c)
	return err
}

// isEmpty reports whether a server has no data of users, and no part in replication.
func isEmpty(ctx context.Context, c mysqlctl.Conn) (empty, hasData bool, err error) {
	var exists []string
	for _, table := range []string{"table", "routine", "event"} {
		exists = append(
			exists,
			fmt.Sprintf("EXISTS (SELECT 1 FROM information_schema.%ss WHERE %[1]s_schema NOT IN %s)",
				table, instance.SystemSchemas),
		)
	}
	row, err := instance.Row(
		ctx,
		c,
		"SELECT "+strings.Join(exists, " OR ")+" AS used, EXISTS (SELECT 1 "+fromDumps+") AS dumps",
	)
	if err != nil {
		return false, false, err
	}
	channel, others, err := c.Channels(ctx)
	hasData = row["used"] != "0"
	return !hasData && row["dumps"] == "0" && channel == nil && len(others) == 0, hasData, err
}

// IsUnused reports whether a server is known to have no data of users, and no part in replication.
func IsUnused(ctx context.Context, c mysqlctl.Conn) bool {
	st, err := instance.Need(ctx, c, instance.Privileges)
	if err != nil || len(st.Grants.Missing("SELECT, EVENT, PROCESS"))+len(st.Grants.Revoked("SELECT", "EVENT")) > 0 {
		return false
	}
	empty, _, err := isEmpty(ctx, c)
	return empty && err == nil
}

// isBareCopy reports whether a MariaDB is a restored backup of a source that has no data yet. No CLONE can fill it.
func (p *Plan) isBareCopy(s *server) bool {
	src := p.source()
	return s != src && s.MariaDB() && s.ReadOnly && !src.hasData && !s.Applied.IsEmpty() && src.managed
}

// fromDumps selects the connections that read the binlog of a server.
const fromDumps = "FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'"

// upstream returns the named server from which s replicates, or nil.
func (p *Plan) upstream(s *server) *server {
	for _, other := range p.servers {
		id, has := other.Variables["server_uuid"], s.Channel["Source_UUID"]
		if s.MariaDB() {
			id, has = other.Variables["server_id"], s.Channel["Source_Server_Id"]
		}
		// A MariaDB forgets the id of its source when it restarts.
		address := s.Channel["Source_Host"] == other.Host && s.Channel["Source_Port"] == strconv.Itoa(int(other.Port))
		if other != s && (has == id || address) {
			return other
		}
	}
	return nil
}

// checkSource refuses a first server that is hardly meant as the source.
func (p *Plan) checkSource() error {
	src := p.source()
	other := p.upstream(src)
	if p.view.Source != "" {
		if other != nil && p.controls(other) && p.upstream(other) == src && p.standby() == nil {
			return fmt.Errorf("%s and %s replicate from each other, and the cluster follows %[1]s, which is "+
				"read-only: follow the writable server with `kingbus source change`, or give --follow-only",
				src.Name, other.Name)
		}
		return nil
	}
	const advice = "name the source first"
	if other != nil && p.standby() == nil {
		return fmt.Errorf("%s replicates from %s: %s, which must be writable. If the channel is a leftover, run %s",
			src.Name, other.Name, advice, strings.Join(src.RemoveChannel(""), "; "))
	}
	for _, s := range p.replicas() {
		if src.empty && !s.empty && !p.followsOnly(s) {
			return fmt.Errorf("%s is empty, and %s is not: %s", src.Name, s.Name, advice)
		}
	}
	if src.On("super_read_only") && src.Channel == nil {
		return fmt.Errorf("%s is read-only: %s, or run SET GLOBAL read_only = OFF there", src.Name, advice)
	}
	return nil
}
