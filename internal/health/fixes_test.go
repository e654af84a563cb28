package health_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(mysqltest.Pooled(m)) }

func ids(lacks health.Findings) string {
	var out []string
	for _, l := range lacks {
		out = append(out, l.ID)
	}
	return strings.Join(out, " ")
}

// subject is a real server, and an account that has no privileges at first.
type subject struct {
	*testing.T
	inst *mysqltest.Instance
	role health.Case
}

func newSubject(t *testing.T, flavour mysqltest.Flavour) *subject {
	s := &subject{T: t, inst: mysqltest.Start(t, mysqltest.Options{Flavour: flavour, Own: true, Persist: true})}
	if err := s.inst.CreateUser(t.Context(), mysqltest.User{Name: "kingbus", Password: "secret"}); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *subject) exec(statements ...string) {
	s.Helper()
	if err := s.inst.Exec(s.Context(), strings.Join(statements, "; ")); err != nil {
		s.Fatalf("%s: %v", statements, err)
	}
}

func (s *subject) facts() (f *instance.State) {
	s.Helper()
	server := mysqlctl.Server{Host: s.inst.Host, Port: uint16(s.inst.Port), User: "kingbus", Password: "secret"}
	wait.For(s.T, "the facts of the server", func() error { // a slow machine can miss the time limit of a login
		return mysqlctl.On(s.Context(), server, func(c mysqlctl.Conn) (err error) {
			st, err := instance.Read(s.Context(), c, health.Parts|instance.Password|instance.Tables)
			f = &st
			return err
		})
	})
	return f
}

func (s *subject) judge(c health.Case) health.Findings {
	s.Helper()
	c.State = *s.facts()
	return health.Judge(c)
}

// named returns a lack of the server, and fails the test if it is not named.
func (s *subject) named(id string) health.Finding {
	s.Helper()
	lacks := s.judge(s.role)
	i := slices.IndexFunc(lacks, func(l health.Finding) bool { return l.ID == id })
	if i < 0 {
		s.Fatalf("%s is not among the lacks: %s", id, ids(lacks))
	}
	return lacks[i]
}

// fix sets up a lack, sees it named, runs its fix, and sees it gone.
func (s *subject) fix(id string, setUp ...string) health.Finding {
	s.Helper()
	if len(setUp) > 0 {
		s.exec(setUp...)
	}
	l := s.named(id)
	s.exec(l.SQL...)
	if left := ids(s.judge(s.role)); slices.Contains(strings.Fields(left), id) {
		s.Fatalf("after %q, it still lacks %s", l.SQL, left)
	}
	return l
}

// fixSource does that for the lacks that MySQL and MariaDB have in common. word is that of
// semi-sync.
func (s *subject) fixSource(word, replica string) {
	s.Helper()
	s.role.Managing = true
	s.fix("privileges")
	s.exec("ALTER USER CURRENT_USER() PASSWORD EXPIRE NEVER")
	s.fix("password_expires", "SET GLOBAL default_password_lifetime = 90")
	s.fix("password_expires", "ALTER USER kingbus PASSWORD EXPIRE INTERVAL 30 DAY")
	s.fix(health.LowQuota, "ALTER USER kingbus WITH MAX_USER_CONNECTIONS 10")
	s.fix("sync_binlog")
	s.fix("innodb_flush_log_at_trx_commit")
	s.fix("binlog_format", "SET GLOBAL binlog_format = MIXED")
	s.fix("binlog_row_image", "SET GLOBAL binlog_row_image = MINIMAL")
	s.fix("binlog_expire_logs_seconds", "SET GLOBAL binlog_expire_logs_seconds = 3600")
	set := "SET GLOBAL rpl_semi_sync_" + word
	s.fix("rpl_semi_sync_source_timeout")
	s.fix("rpl_semi_sync_source_wait_point", set+"_wait_point = AFTER_COMMIT")
	s.fix("rpl_semi_sync_source_wait_no_replica", set+"_wait_no_"+replica+" = OFF")
	err := s.inst.Exec(s.Context(), s.named(health.SemiSyncOff).SQL[0]) // TestPrepare runs it with kingbus
	if err == nil || !strings.Contains(err.Error(), "before kingbus is connected") {
		s.Fatalf("semi-sync was turned on without a replica, so commits hang: %v", err)
	}
}

// fixReplica does that for a replica. change returns the statement that sets up a channel.
func (s *subject) fixReplica(change func(options, channel string) string) {
	s.Helper()
	s.role.Source = s.facts()
	s.fix("server_id")
	s.fix("binlog_row_metadata", "SET GLOBAL binlog_row_metadata = FULL")
	if l := s.named("replication"); len(l.SQL) > 0 {
		s.Errorf("a server without a channel is told to %s", l.SQL)
	}
	s.fix("other_channel", change("", "other"))
	s.fix("replication_delay", change("DELAY = 60", ""))
	closed := "super_read_only"
	if s.role.Source.MariaDB() {
		closed = "read_only"
	}
	before, err := s.inst.GTIDExecuted(s.Context())
	s.fix("privileges", "SET sql_log_bin = 0", "SET GLOBAL read_only = OFF", "REVOKE PROCESS ON *.* FROM kingbus",
		"SET GLOBAL "+closed+" = ON")
	if after, err2 := s.inst.GTIDExecuted(s.Context()); err != nil || err2 != nil || after != before {
		s.Errorf("the fix is an errant transaction: %q, then %q; %v, %v", before, after, err, err2)
	}
}

func TestFixesOfMySQL(t *testing.T) {
	s := newSubject(t, mysqltest.MySQL97)
	if l := s.fix("binlog_filter"); !l.Unknown {
		t.Errorf("an account without privileges sees this: %+v", l)
	}
	s.fix(health.SemiSyncPlugin)
	s.fixSource("source", "replica")
	s.exec("CREATE DATABASE d", "CREATE TABLE d.old (a INT) ENGINE = MyISAM")
	if unseen := s.named("not_innodb"); unseen.Unknown {
		s.exec(unseen.SQL...)
	} else {
		t.Errorf("an account without REFERENCES sees this: %+v", unseen)
	}
	if seen := s.named("not_innodb"); seen.Detail != "d.old" {
		t.Errorf("with the grant: %+v", seen)
	}
	s.exec("DROP DATABASE d")
	s.fix(health.SemiSyncCount, "SET GLOBAL "+health.SemiSyncCount+" = 2")
	s.fix("binlog_error_action", "SET GLOBAL binlog_error_action = IGNORE_ERROR")
	s.fix("gtid_mode", "SET GLOBAL gtid_mode = ON_PERMISSIVE", "SET GLOBAL gtid_mode = OFF_PERMISSIVE",
		"SET GLOBAL gtid_mode = OFF", "SET GLOBAL enforce_gtid_consistency = OFF")
	if left := ids(s.judge(s.role)); left != "no_column_names "+health.SemiSyncOff { // both need `server prepare`
		t.Errorf("the source still lacks %s", left)
	}
	s.fixReplica(func(option, channel string) string {
		return changeSource(
			"CHANGE REPLICATION SOURCE TO",
			"SOURCE_",
			s.inst,
			option,
		) + " FOR CHANNEL '" + channel + "'"
	})
	s.fix("semi_sync_at_replica", "SET GLOBAL rpl_semi_sync_source_enabled = ON")
	s.fix(health.SemiSyncPlugin, instance.AllowWrites, "UNINSTALL PLUGIN rpl_semi_sync_source", instance.RefuseWrites)
	if !s.facts().On("super_read_only") {
		t.Error("the fixes have left the replica writable")
	}
}

func TestFixesOfMariaDB(t *testing.T) {
	s := newSubject(t, mysqltest.MariaDB118)
	var args []string
	for _, line := range slices.Concat(s.named("starts_writable").Config, s.named("log_replica_updates").Config) {
		args = append(args, "--"+strings.ReplaceAll(line, " ", ""))
	}
	s.fixSource("master", "slave")
	s.fixReplica(func(option, channel string) string {
		return changeSource("CHANGE MASTER '"+channel+"' TO", "MASTER_", s.inst, option)
	})
	s.inst.SetArgs(args...)
	if err := s.inst.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	if left := ids(s.judge(health.Case{})); left != "no_column_names innodb_flush_log_at_trx_commit" {
		t.Errorf("with the printed configuration, it lacks %s", left)
	}
}

// changeSource returns a statement that makes a server its own source.
func changeSource(statement, prefix string, inst *mysqltest.Instance, option string) string {
	_, port, _ := strings.Cut(inst.Addr(), ":")
	options := []string{"HOST = '" + inst.Host + "'", "PORT = " + port, "USER = 'nobody'"}
	if option != "" {
		options = append(options, option)
	}
	return statement + " " + prefix + strings.Join(options, ", "+prefix)
}

// TestApplierLock: a real server shows that its applier waits for the lock of a backup.
func TestApplierLock(t *testing.T) {
	source := &subject{T: t, inst: mysqltest.Start(t, mysqltest.Options{Flavour: mysqltest.MySQL84})}
	s := &subject{T: t, inst: mysqltest.Start(t, mysqltest.Options{Flavour: mysqltest.MySQL84})}
	source.exec("CREATE USER nobody", "GRANT REPLICATION SLAVE ON *.* TO nobody",
		"CREATE USER kingbus IDENTIFIED BY 'secret'", "GRANT "+instance.ManageGrants+" ON *.* TO kingbus")
	s.exec(changeSource("CHANGE REPLICATION SOURCE TO", "SOURCE_", source.inst, "SSL = 1"), "START REPLICA")
	executed, err := source.inst.GTIDExecuted(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	s.exec("DO WAIT_FOR_EXECUTED_GTID_SET('" + executed + "')")
	backup, err := s.inst.Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = backup.Close() }()
	if err := backup.Exec(t.Context(), "FLUSH TABLES WITH READ LOCK"); err != nil {
		t.Fatal(err)
	}
	source.exec("CREATE DATABASE d")
	wait.For(t, "the lock in the state", func() error {
		if st := s.facts(); st.ApplierLock != "global read lock" {
			return fmt.Errorf("the applier is %s behind, and waits for %q", st.Channel.Lag(), st.ApplierLock)
		}
		return nil
	})
}
