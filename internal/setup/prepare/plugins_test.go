package prepare

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/test/kit/instancetest"
	"kingbus/test/kit/mysqltest"
)

// TestPluginsComeFirst: after SET PERSIST innodb_flush_log_at_trx_commit, INSTALL PLUGIN can deadlock a server.
func TestPluginsComeFirst(t *testing.T) {
	for _, persisted := range [][]string{nil, {"audit_log_policy"}} {
		p := pair()
		s := p.source()
		(&instancetest.Server{Variables: s.Variables}).Set("innodb_flush_log_at_trx_commit=2 " +
			"rpl_semi_sync_source_enabled")
		s.clone, s.persisted.others = false, persisted
		p.planSettings(s)
		var got []string
		for _, step := range p.Steps {
			got = append(got, strings.Fields(step.SQL[0])[2])
		}
		if want := []string{
			"rpl_semi_sync_source",
			"clone",
			"innodb_flush_log_at_trx_commit",
		}; !slices.Equal(
			got,
			want,
		) {
			t.Errorf("got %q, want %q", got, want)
		}
		if len(p.Warnings) != len(persisted) {
			t.Errorf("with %q, the warnings are %q", persisted, p.Warnings)
		}
	}
}

// TestPersistedVariables: a plain INSTALL PLUGIN applies persisted values, and can deadlock in that. The step
// applies none, and keeps all, also if it fails.
func TestPersistedVariables(t *testing.T) {
	ctx, inst := t.Context(), mysqltest.Start(t, mysqltest.Options{Own: true, Persist: true})
	if err := inst.CreateUser(ctx, mysqltest.User{Name: "dba", Password: "secret", Grants: "ALL"}); err != nil {
		t.Fatal(err)
	}
	value := func(query string) string {
		t.Helper()
		got, err := inst.QueryValue(ctx, query)
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	const (
		install = "INSTALL PLUGIN clone SONAME 'mysql_clone.so'"
		applied = "SELECT CONCAT_WS('', GROUP_CONCAT(variable_name)) FROM performance_schema.global_variables " +
			"WHERE variable_value = '321' AND variable_name <> 'server_id'"
		stored = "SELECT GROUP_CONCAT(variable_name, '=', variable_value ORDER BY variable_name) " +
			"FROM performance_schema.persisted_variables"
	)
	value("SET PERSIST_ONLY innodb_io_capacity = 300, binlog_expire_logs_seconds = 321, sync_binlog = 321, " +
		"innodb_read_io_threads = 5, innodb_max_dirty_pages_pct = 80.5, innodb_stats_method = nulls_ignored, " +
		"innodb_flush_method = 'O_DSYNC', innodb_print_all_deadlocks = ON, innodb_redo_log_archive_dirs = ''; " +
		stored)
	p := pair()
	s := p.source()
	p.opts.Dial = mysqlctl.Dial
	s.Server = mysqlctl.Server{Host: "127.0.0.1", Port: uint16(inst.Port), User: "dba", Password: "secret"}
	err := p.on(ctx, s, func(c mysqlctl.Conn) error { return s.lookAtPlugins(ctx, c) })
	if err != nil || !slices.Equal(s.persisted.others, []string{"innodb_redo_log_archive_dirs"}) {
		t.Fatalf("got %+v and %v", s.persisted, err)
	}
	p.addInstall(s, "install", []string{install})
	want := value("SET PERSIST_ONLY innodb_io_capacity = 321; " + stored) // after the plan
	for _, installed := range []bool{false, true} {
		if err := p.Steps[0].run(ctx, &noted{}); (err != nil) != installed {
			t.Fatalf("with the plugin installed: %t, got %v", installed, err)
		}
		if got, set := value(stored), value(applied); got != want || set != "" {
			t.Errorf("MySQL has set %q, and persisted %s; want %s", set, got, want)
		}
	}
	if set := value("UNINSTALL PLUGIN clone; " + install + "; " + applied); set != "innodb_io_capacity" {
		t.Errorf("without the step, MySQL has set %q", set)
	}

	// The last INSTALL PLUGIN applies the values as a restart does. In a different order, MySQL cuts them.
	value("UNINSTALL PLUGIN clone; SET PERSIST_ONLY innodb_io_capacity_max = 60000; " +
		"SET PERSIST_ONLY innodb_io_capacity = 50000; SET PERSIST_ONLY innodb_max_dirty_pages_pct = 98; " +
		"SET PERSIST_ONLY innodb_max_dirty_pages_pct_lwm = 95; " + stored)
	if err := p.Steps[0].run(ctx, &noted{}); err != nil {
		t.Fatal(err)
	}
	got := value("UNINSTALL PLUGIN clone; " + install +
		"; SELECT CONCAT(@@innodb_io_capacity, ' ', ROUND(@@innodb_max_dirty_pages_pct_lwm))")
	if got != "50000 95" {
		t.Errorf("the variables that others limit are %s", got)
	}

	// MySQL refuses a number for a text. The step and its statements must fail before they remove anything.
	want = value("UNINSTALL PLUGIN clone; SET PERSIST_ONLY innodb_buffer_pool_filename = '123'; " + stored)
	if err := p.on(ctx, s, func(c mysqlctl.Conn) error { return s.lookAtPlugins(ctx, c) }); err != nil {
		t.Fatal(err)
	}
	p.addInstall(s, "install", []string{install})
	run, byHand := p.Steps[1].run(ctx, &noted{}), p.exec(ctx, s, p.Steps[1].SQL...)
	if got := value(stored); run == nil || byHand == nil || got != want {
		t.Errorf("after the errors %v and %v, MySQL has persisted %s; want %s", run, byHand, got, want)
	}
}

// TestInterruptedInstall: MySQL continues an INSTALL PLUGIN that waits for a lock, also without its client. It would
// then run with the restored variables.
func TestInterruptedInstall(t *testing.T) {
	ctx, inst := t.Context(), mysqltest.Start(t, mysqltest.Options{Own: true, Persist: true})
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(nil, inst.CreateUser(ctx, mysqltest.User{Name: "dba", Password: "secret", Grants: "ALL"}))
	backup, err := inst.Session(ctx)
	must(nil, err)
	defer func() { _ = backup.Close() }()
	must(nil, backup.Exec(ctx, "SET PERSIST_ONLY innodb_io_capacity = 321; LOCK INSTANCE FOR BACKUP"))
	p := pair()
	s := p.source()
	s.Server = mysqlctl.Server{Host: "127.0.0.1", Port: uint16(inst.Port), User: "dba", Password: "secret"}

	var last atomic.Value
	p.opts.Dial = func(ctx context.Context, s mysqlctl.Server) (mysqlctl.Client, error) {
		c, err := mysqlctl.Patiently(nil)(ctx, s)
		if err == nil {
			last.Store(c)
		}
		return c, err
	}
	p.addInstall(s, "install", []string{"INSTALL PLUGIN clone SONAME 'mysql_clone.so'"}) // it has seen no variables

	step, interrupt := context.WithCancel(ctx)
	defer interrupt()
	disconnect := func() { _ = last.Load().(mysqlctl.Client).Close() }
	for _, end := range []func(){disconnect, interrupt} {
		var notes noted
		ended := make(chan error, 1)
		go func() { ended <- p.Steps[0].run(step, &notes) }()
		const waiting = "SELECT id FROM information_schema.processlist WHERE state = 'Waiting for backup lock'"
		must(inst.Await(ctx, waiting, func(rows [][]string) bool { return len(rows) == 1 }))
		end()
		if err := <-ended; err == nil {
			t.Fatal("the step has succeeded")
		}
		must(nil, backup.Exec(ctx, "UNLOCK INSTANCE; LOCK INSTANCE FOR BACKUP")) // waits for a queued statement
		got, err := inst.QueryValue(
			ctx,
			"SELECT CONCAT(variable_value, IF(@@innodb_io_capacity = 321, ', applied', '')) "+
				"FROM performance_schema.persisted_variables WHERE variable_name = 'innodb_io_capacity'",
		)
		if err != nil || got != "321" {
			t.Errorf("the persisted value is %q, with the error %v", got, err)
		}
		if !strings.Contains(notes.text, "SET PERSIST_ONLY innodb_io_capacity = 321") {
			t.Errorf("the notes lack the statement that repairs a killed run: %s", notes.text)
		}
	}
}
