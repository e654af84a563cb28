package prepare

import (
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"kingbus/internal/mysql/version"
	"kingbus/internal/mysqlctl"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(mysqltest.Pooled(m)) }

// good returns the facts of a MySQL 8.4 that lacks nothing as a source.
func good() *Facts {
	return &Facts{Version: version.Of("8.4.2"), Account: "'dba'@'%'", variables: map[string]string{
		"version": "8.4.2", "server_id": "1", "log_bin": "ON", "log_replica_updates": "ON", "gtid_mode": "ON",
		"enforce_gtid_consistency": "ON", "performance_schema": "ON", "persisted_globals_load": "ON",
		"binlog_format": "ROW", "binlog_row_image": "FULL", "sync_binlog": "1", "innodb_flush_log_at_trx_commit": "1",
		"rpl_semi_sync_source_enabled": "ON", "rpl_semi_sync_source_timeout": "4294967295",
	}}
}

func ids(lacks []Lack) string {
	var out []string
	for _, l := range lacks {
		out = append(out, l.ID)
	}
	return strings.Join(out, " ")
}

// TestLacks has the lacks that a real server shows only after a restart, or as another product.
func TestLacks(t *testing.T) {
	for name, c := range map[string]struct {
		change    func(*Facts)
		want, fix string
	}{
		"nothing": {func(*Facts) {}, "", ""},
		"all at once": {func(f *Facts) {
			f.variables["log_bin"], f.variables["log_replica_updates"] = "OFF", "OFF"
			f.variables["performance_schema"], f.startsWritable = "OFF", "persisted_globals_load is OFF"
		}, "log_bin log_replica_updates performance_schema starts_writable", "log_bin = binlog"},
		"filter": {func(f *Facts) { f.binlog = map[string]string{"Binlog_Do_DB": "a"} }, "binlog_filter", "remove"},
		"old":    {func(f *Facts) { f.Version = version.Of("8.0.26") }, "version", "upgrade"},
		"service": {func(f *Facts) {
			f.variables["basedir"], f.variables["gtid_mode"] = "/rdsdbbin/mysql-8.4.2.R1/", "OFF_PERMISSIVE"
			f.Service = serviceOf(f.variables)
		}, "gtid_mode", "change this in the parameters of Amazon RDS"},
		"half of the GTID procedure": {
			func(f *Facts) { f.variables["gtid_mode"] = "OFF_PERMISSIVE" },
			"gtid_mode", "SET PERSIST gtid_mode = ON_PERMISSIVE",
		},
	} {
		f := good()
		c.change(f)
		lacks := f.Lacks(Role{})
		if ids(lacks) != c.want {
			t.Errorf("%s: it lacks %q, want %q", name, ids(lacks), c.want)
		} else if c.fix != "" {
			fix := slices.Concat(lacks[0].SQL, lacks[0].Config, []string{lacks[0].Next})[0]
			if !strings.HasPrefix(fix, c.fix) {
				t.Errorf("%s: the fix begins with %q, want %q", name, fix, c.fix)
			}
		}
	}
}

// subject is a real server, and an account that has no privileges at first.
type subject struct {
	*testing.T
	inst *mysqltest.Instance
	role Role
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

func (s *subject) facts() (f *Facts) {
	s.Helper()
	server := mysqlctl.Server{Host: s.inst.Host, Port: uint16(s.inst.Port), User: "kingbus", Password: "secret"}
	wait.For(s.T, "the facts of the server", func() error { // a slow machine can miss the time limit of a login
		return mysqlctl.On(s.Context(), server, func(c mysqlctl.Conn) (err error) {
			f, err = Inspect(s.Context(), c)
			return err
		})
	})
	return f
}

// named returns a lack of the server, and fails the test if it is not named.
func (s *subject) named(id string) Lack {
	s.Helper()
	lacks := s.facts().Lacks(s.role)
	i := slices.IndexFunc(lacks, func(l Lack) bool { return l.ID == id })
	if i < 0 {
		s.Fatalf("%s is not among the lacks: %s", id, ids(lacks))
	}
	return lacks[i]
}

// fix sets up a lack, sees it named, runs its fix, and sees it gone.
func (s *subject) fix(id string, setUp ...string) Lack {
	s.Helper()
	if len(setUp) > 0 {
		s.exec(setUp...)
	}
	l := s.named(id)
	s.exec(l.SQL...)
	if left := ids(s.facts().Lacks(s.role)); slices.Contains(strings.Fields(left), id) {
		s.Fatalf("after %q, it still lacks %s", l.SQL, left)
	}
	return l
}

// fixSource does that for the lacks that MySQL and MariaDB have in common. word is that of
// semi-sync.
func (s *subject) fixSource(word, replica string) {
	s.Helper()
	if l := s.fix("binlog_filter"); !l.Unknown {
		s.Errorf("an account without privileges sees this: %+v", l)
	}
	s.role.Managing = true
	s.fix("privileges")
	s.fix("sync_binlog")
	s.fix("innodb_flush_log_at_trx_commit")
	s.fix("binlog_format", "SET GLOBAL binlog_format = MIXED")
	s.fix("binlog_row_image", "SET GLOBAL binlog_row_image = MINIMAL")
	s.fix("binlog_expire_logs_seconds", "SET GLOBAL binlog_expire_logs_seconds = 3600")
	set := "SET GLOBAL rpl_semi_sync_" + word
	s.fix("rpl_semi_sync_source_timeout")
	s.fix("rpl_semi_sync_source_wait_point", set+"_wait_point = AFTER_COMMIT")
	s.fix("rpl_semi_sync_source_wait_no_replica", set+"_wait_no_"+replica+" = OFF")
	err := s.inst.Exec(s.Context(), s.named(idSemiSync).SQL[0]) // TestPrepare runs it with kingbus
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
	before, err := s.inst.GTIDExecuted(s.Context())
	s.fix("privileges", "SET sql_log_bin = 0", "SET GLOBAL read_only = OFF", "REVOKE PROCESS ON *.* FROM kingbus",
		"SET GLOBAL "+s.role.Source.firstOf("super_read_only", "read_only")+" = ON")
	if after, err2 := s.inst.GTIDExecuted(s.Context()); err != nil || err2 != nil || after != before {
		s.Errorf("the fix is an errant transaction: %q, then %q; %v, %v", before, after, err, err2)
	}
}

func TestFixesOfMySQL(t *testing.T) {
	s := newSubject(t, mysqltest.MySQL97)
	s.fix(idSemiSyncPlugin)
	s.fixSource("source", "replica")
	s.fix(idSemiSyncCount, "SET GLOBAL "+idSemiSyncCount+" = 2")
	s.fix("binlog_error_action", "SET GLOBAL binlog_error_action = IGNORE_ERROR")
	s.fix("gtid_mode", "SET GLOBAL gtid_mode = ON_PERMISSIVE", "SET GLOBAL gtid_mode = OFF_PERMISSIVE",
		"SET GLOBAL gtid_mode = OFF", "SET GLOBAL enforce_gtid_consistency = OFF")
	if left := ids(s.facts().Lacks(s.role)); left != idSemiSync {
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
	s.fix(idSemiSyncPlugin, allowWrites, "UNINSTALL PLUGIN rpl_semi_sync_source", refuseWrites)
	if !s.facts().on("super_read_only") {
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
	if left := ids(s.facts().Lacks(Role{})); left != "innodb_flush_log_at_trx_commit" {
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
