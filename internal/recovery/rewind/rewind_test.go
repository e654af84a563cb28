package rewind

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"kingbus/internal/base/budget"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(mysqltest.Pooled(m)) }

// The trigger is named like that of a migration, which stops an undo but no rewind.
const tables = `SET NAMES utf8mb4; CREATE DATABASE d; USE d;
	CREATE TABLE t (id INT PRIMARY KEY, a INT, j JSON, at TIMESTAMP(6) DEFAULT NOW(6) ON UPDATE NOW(6));
	CREATE TABLE ` + "`lö; g`" + ` (a INT);
	CREATE TRIGGER pt_osc_d_t_del AFTER DELETE ON t FOR EACH ROW
		INSERT INTO ` + "`lö; g`" + ` VALUES (OLD.id);
	CREATE TABLE parent (id INT PRIMARY KEY);
	CREATE TABLE child (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES parent (id) ON DELETE CASCADE);
	CREATE TABLE plain (a BIGINT) ENGINE = MyISAM;
	INSERT INTO t (id, a, j) VALUES (1, 1, '[1]'), (2, 2, NULL), (3, 3, '{}');
	INSERT INTO parent VALUES (1), (2); INSERT INTO child VALUES (1), (2)`

// changes are errant transactions in two files. A second inverse would fail.
const changes = `INSERT INTO t (id) VALUES (4); FLUSH PRIVILEGES; UPDATE t SET a = a + 1, j = '[2]';
	FLUSH LOCAL BINARY LOGS; BEGIN; DELETE FROM t WHERE id = 2; INSERT INTO parent VALUES (3);
	INSERT INTO child VALUES (3); COMMIT; FLUSH LOCAL BINARY LOGS`

// fixture is a server with errant transactions.
type fixture struct {
	*testing.T
	engine  Engine
	flavour mysqltest.Flavour
	inst    *mysqltest.Instance
	server  mysqlctl.Server
	before  instance.State
	rows    string
	file    []byte
	plan    mysqlctl.RewindPlan
}

func always(context.Context) error { return nil }

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) query(sql string) string {
	f.Helper()
	rows, err := f.inst.Query(f.Context(), sql)
	f.must(err)
	return fmt.Sprint(rows)
}

func (f *fixture) contents() string {
	return f.query("SET NAMES utf8mb4; SELECT * FROM d.t; SELECT * FROM d.`lö; g`; SELECT * FROM d.parent; " +
		"SELECT * FROM d.child")
}

func (f *fixture) state() instance.State {
	st, err := f.engine.Dial.Probe(f.Context(), f.server)
	f.must(err)
	return st
}

// write runs statements, and leaves the server as a rejoin would.
func (f *fixture) write(sql string) {
	f.Helper()
	f.query("SET GLOBAL read_only = OFF; SET SESSION TRANSACTION READ WRITE; USE d; " + sql)
	f.shut()
}

func (f *fixture) shut() {
	f.Helper()
	f.must(mysqlctl.On(f.Context(), f.server, func(c mysqlctl.Conn) error {
		_, err := c.Shut(f.Context(), func(context.Context, string) error { return nil })
		return err
	}))
}

// judge runs errant statements, and then others that are not errant.
func (f *fixture) judge(errant string, later ...string) error {
	f.Helper()
	f.before, f.rows = f.state(), f.contents()
	f.write(errant)
	set := f.state().Errant(f.before.Executed)
	for _, sql := range later {
		f.write(sql)
	}
	var file bytes.Buffer
	f.must(mysqlctl.On(f.Context(), f.server, func(c mysqlctl.Conn) error {
		return c.CopyTransactions(f.Context(), set, &file)
	}))
	f.file, f.plan = file.Bytes(), mysqlctl.RewindPlan{}
	plan, refusal := f.engine.Judge(f.Context(), f.server, set, f.file)
	stored, err := json.Marshal(plan)
	f.must(errors.Join(err, json.Unmarshal(stored, &f.plan)))
	return refusal
}

func (f *fixture) reverse(e Engine) error {
	return e.Reverse(f.Context(), f.server, f.plan, f.file, always)
}

func (f *fixture) reset(e Engine) error { return e.Reset(f.Context(), f.server, f.plan, always) }

// finish runs each operation twice, and checks the result.
func (f *fixture) finish() {
	f.Helper()
	f.must(errors.Join(f.reverse(f.engine), f.reverse(f.engine)))
	f.must(errors.Join(f.reset(f.engine), f.reset(f.engine)))
	f.rewound()
}

func (f *fixture) rewound() {
	f.Helper()
	st := f.state()
	if rows := f.contents(); rows != f.rows || st.Executed.String() != f.before.Executed.String() ||
		!st.Progress().Position().Equal(f.before.Progress().Position()) || st.Channel != nil {
		f.Fatalf("got %s with %s and %s, want %s with %s", rows, st.Executed, st.Applied, f.rows, f.before.Executed)
	}
	f.closed()
}

func (f *fixture) closed() {
	f.Helper()
	if !f.flavour.MariaDB() && f.query("SELECT @@super_read_only, @@GLOBAL.transaction_read_only") != "[[1 0]]" {
		f.Fatal("super_read_only or transaction_read_only is not restored")
	}
}

func (f *fixture) refused(err error, why string) {
	f.Helper()
	var refusal *mysqlctl.RewindRefusal
	if !errors.As(err, &refusal) || !strings.Contains(refusal.Why, why) ||
		strings.Contains(refusal.Why, "471108154711") {
		f.Errorf("got %v, want a refusal with %q and without data", err, why)
	}
}

// hooked calls hook once, before the first statement with a prefix.
type hooked struct {
	mysqlctl.Client
	prefix string
	hook   func(mysqlctl.Client)
}

func (h *hooked) Exec(ctx context.Context, sql string) (wire.OK, error) {
	if hook := h.hook; hook != nil && strings.HasPrefix(sql, h.prefix) {
		h.hook = nil
		hook(h.Client)
	}
	return h.Client.Exec(ctx, sql)
}

func (h *hooked) ExecAll(ctx context.Context, statements ...string) error {
	for _, sql := range statements {
		if _, err := h.Exec(ctx, sql); err != nil {
			return err
		}
	}
	return nil
}

// interrupt runs an operation with a hook. The operation must fail, and not for good.
func (f *fixture) interrupt(operation func(Engine) error, prefix string, hook func(mysqlctl.Client)) {
	f.Helper()
	e := f.engine
	e.Dial = func(ctx context.Context, s mysqlctl.Server) (mysqlctl.Client, error) {
		c, err := f.engine.Dial(ctx, s)
		return &hooked{c, prefix, hook}, err
	}
	if err := operation(e); err == nil || errors.As(err, new(*mysqlctl.RewindRefusal)) {
		f.Fatalf("interrupted before %s: %v", prefix, err)
	}
	f.shut()
}

func TestRewind(t *testing.T) {
	usual := append(mysqltest.MariaDBs(t), mysqltest.MySQL84)
	for _, flavour := range need.More(t, usual, append(usual, mysqltest.MySQL80, mysqltest.MySQL97)) {
		t.Run(string(flavour), func(t *testing.T) {
			f := start(t, flavour)
			f.exact()
			if !flavour.MariaDB() && f.inst.Server.HasTags() {
				f.tagged()
			}
			f.lateLeader()
			if flavour == mysqltest.MySQL84 || flavour == mysqltest.MariaDB118 {
				f.crashes()
			}
			f.changedMeanwhile()
			if flavour.MariaDB() {
				f.torn()
			}
			f.refusals()
		})
	}
}

func start(t *testing.T, flavour mysqltest.Flavour) *fixture {
	f := &fixture{T: t, flavour: flavour, engine: Engine{
		Dial: mysqlctl.Patiently(nil), Memory: budget.New(256 << 20), Dir: t.TempDir(),
		Room: func() error { return nil },
	}}
	user := mysqltest.User{Name: "u", Password: "secret", Grants: instance.ManageGrants}
	args := []string{"--sync-binlog=1", "--innodb-flush-log-at-trx-commit=1"}
	if flavour.MariaDB() {
		user.Grants, args = instance.MariaManageGrants, append(args, "--log-slave-updates", "--gtid-strict-mode")
	}
	f.inst = mysqltest.Start(t, mysqltest.Options{Flavour: flavour, Own: true, Args: args})
	f.must(f.inst.CreateUser(t.Context(), user))
	f.server = mysqlctl.Server{Name: "db1", Host: f.inst.Host, Port: uint16(f.inst.Port), User: "u", Password: "secret"}
	f.query(tables)
	f.refused(f.judge("UPDATE t SET a = a + 1"), "lacks SELECT")
	f.write("GRANT " + f.before.RewindGrants() + " ON *.* TO u")
	return f
}

// tagged: only a server that keeps a GTID with a tag needs the privilege for it.
func (f *fixture) tagged() {
	const update = "UPDATE t SET a = a + 1"
	const tagged = "SET gtid_next = 'AUTOMATIC:batch'; " + update + "; SET gtid_next = AUTOMATIC"
	f.must(f.judge(tagged))
	f.finish()
	f.write(tagged)
	f.refused(f.judge(update), "lacks TRANSACTION_GTID_TAG")
	f.write("GRANT " + f.before.RewindGrants() + " ON *.* TO u")
	f.must(f.judge(update))
	f.finish()
}

func (f *fixture) exact() {
	cases := []string{changes, "FLUSH PRIVILEGES"}
	if f.flavour.MariaDB() {
		f.write("SET server_id = 1; UPDATE t SET a = a + 1") // the last transaction to keep is from another server
		cases = append(cases, "SET server_id = 77, gtid_domain_id = 5; UPDATE t SET a = 0; SET gtid_domain_id = 0; "+
			"CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = "+fmt.Sprint(f.inst.Port)+"; "+changes)
	} else {
		cases = append(cases, "SET binlog_transaction_compression = ON; CHANGE REPLICATION SOURCE TO "+
			"SOURCE_HOST = '127.0.0.1', SOURCE_PORT = "+fmt.Sprint(f.inst.Port)+"; "+changes)
	}
	for _, sql := range cases {
		f.must(f.judge(sql))
		f.finish()
	}
	corrupt := bytes.ReplaceAll(f.file, []byte("FLUSH"), []byte("flush"))
	for _, file := range [][]byte{nil, f.file[:len(f.file)/2], corrupt} {
		f.refused(f.engine.Reverse(f.Context(), f.server, f.plan, file, always), "cannot be read")
	}
}

// lateLeader delays a statement until the next leader has completed the rewind.
func (f *fixture) lateLeader() {
	f.must(f.judge(changes))
	f.interrupt(f.reverse, "COMMIT", func(mysqlctl.Client) {
		f.must(mysqlctl.On(f.Context(), f.server, func(c mysqlctl.Conn) error {
			copying, err := c.Copying(f.Context())
			if copying {
				return mysqlctl.ErrCopying
			}
			return err
		}))
		if f.inst.Exec(f.Context(), "INSERT INTO d.plain VALUES (1)") == nil {
			f.Error("root can write during a rewind")
		}
		f.must(f.reverse(f.engine))
	})
	f.interrupt(f.reset, "RESET", func(mysqlctl.Client) { f.must(f.reset(f.engine)) })
	f.rewound()

	f.must(f.judge(changes))
	deposed, rows := errors.New("not the leader"), f.contents()
	err := f.engine.Reverse(f.Context(), f.server, f.plan, f.file, func(context.Context) error { return deposed })
	if !errors.Is(err, deposed) || f.contents() != rows {
		f.Fatalf("a former leader: %v", err)
	}
	f.interrupt(f.reverse, "ROLLBACK", func(c mysqlctl.Client) { _ = c.Close() }) // right after the commit
	f.finish()
}

// crashes kills the server before and after the commit, and between the statements of the reset.
func (f *fixture) crashes() {
	crash := func(mysqlctl.Client) {
		f.inst.Kill()
		f.must(f.inst.Start(f.Context()))
	}
	f.must(f.judge(changes))
	f.interrupt(f.reverse, "COMMIT", crash)
	f.interrupt(f.reverse, "ROLLBACK", crash)
	f.must(f.reverse(f.engine))
	if f.flavour.MariaDB() {
		f.interrupt(f.reset, "SET GLOBAL gtid_binlog_state", crash)
		f.interrupt(f.reset, "SET GLOBAL gtid_slave_pos", crash)
	} else {
		f.interrupt(f.reset, "SET GLOBAL gtid_purged", crash)
	}
	f.must(f.reset(f.engine))
	crash(nil)
	f.shut()
	f.rewound()
}

// changedMeanwhile changes the server after the plan. No row may be restored then.
func (f *fixture) changedMeanwhile() {
	for _, tc := range []struct{ sql, why string }{
		{"SET sql_log_bin = 0; UPDATE t SET j = '471108154711', at = at WHERE id = 1", "is not as"},
		{"INSERT INTO plain VALUES (1)", "GTIDs have changed"},
		{"SET GLOBAL sync_binlog = 0; FLUSH LOCAL BINARY LOGS", "sync_binlog"},
	} {
		f.must(f.judge("UPDATE t SET a = a + 1; INSERT INTO parent SELECT MAX(id) + 10 FROM parent"))
		f.write(tc.sql)
		rows, gtids := f.contents(), f.state().Executed
		for _, err := range []error{f.reverse(f.engine), f.reset(f.engine)} {
			if !errors.As(err, new(*mysqlctl.RewindRefusal)) || !strings.Contains(err.Error(), tc.why) {
				f.Errorf("%s: %v", tc.sql, err)
			}
			tc.why = "GTIDs have changed"
		}
		if f.contents() != rows || !f.state().Executed.Equal(gtids) {
			f.Errorf("%s: the server was changed", tc.sql)
		}
		f.closed()
	}
	// An operator has emptied the server, to load a dump.
	f.must(f.judge("UPDATE t SET a = a + 1"))
	f.must(f.reverse(f.engine))
	f.write(mysqlctl.SetGTIDs(f.before.Version, f.plan.Keep)[0])
	f.refused(f.reset(f.engine), "GTIDs have changed")
}

// torn: a torn event after the errant transactions prevents a rewind, but not their copy.
func (f *fixture) torn() {
	f.must(f.judge("UPDATE t SET a = a + 1"))
	f.write("UPDATE t SET a = a + 1")
	files, err := f.inst.BinlogFiles(f.Context())
	f.must(err)
	last := files[len(files)-1]
	f.inst.Kill()
	const xidAndMore = 80 // a checkpoint may follow the transaction
	f.must(os.Truncate(filepath.Join(f.inst.DataDir, last.Name), int64(last.Size)-xidAndMore))
	f.must(f.inst.Start(f.Context()))
	var file bytes.Buffer
	f.refused(mysqlctl.On(f.Context(), f.server, func(c mysqlctl.Conn) error {
		return c.CopyTransactions(f.Context(), f.plan.Errant, &file)
	}), "unreadable after")
	_, err = parse(file.Bytes(), f.plan.Errant)
	f.must(err)
}

func (f *fixture) refusals() {
	const update = "UPDATE t SET a = a + 1"
	const xa = "XA START 'x'; " + update + "; XA END 'x'; XA PREPARE 'x'"
	f.refused(f.judge(update, update), "other transactions after")
	f.refused(f.judge(update, "FLUSH LOCAL BINARY LOGS; "+update), "other transactions after")
	err := f.judge("DELETE FROM parent WHERE id = 1")
	if f.flavour == mysqltest.MySQL97 { // it logs cascades
		f.must(err)
		f.finish()
		f.must(f.judge("REPLACE INTO parent VALUES (1)")) // neither it nor its inverse may delete the child
		f.finish()
	} else {
		f.refused(err, "foreign key")
	}
	if f.flavour.MariaDB() {
		f.write("CREATE SEQUENCE s; CREATE TABLE v (a INT PRIMARY KEY) WITH SYSTEM VERSIONING")
		f.refused(f.judge("DO NEXTVAL(s)"), "sequence")
		f.refused(f.judge("INSERT INTO v VALUES (1)"), "system-versioned")
		f.write(fmt.Sprintf("CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = %d, MASTER_DELAY = 5",
			f.inst.Port))
		f.refused(f.judge(update), "delayed")
		f.refused(f.judge("CHANGE MASTER TO MASTER_DELAY = 0; SET GLOBAL replicate_do_db = 'd'; "+update), "filtered")
		f.write("RESET SLAVE ALL")
	}
	for _, tc := range []struct{ sql, why string }{
		{update + "; CREATE INDEX i ON t (a)", "CREATE INDEX"},
		{"CREATE USER x", "CREATE USER"},
		{"CREATE TABLE copy SELECT id FROM t", "CREATE TABLE"},
		{"SET binlog_format = STATEMENT; UPDATE t SET a = 7 WHERE id < 471108154711", "UPDATE"},
		{"SET binlog_row_image = MINIMAL; " + update, "binlog_row_image"},
		{"INSERT INTO plain VALUES (471108154711)", "MyISAM"},
		{xa + "; XA COMMIT 'x'", "XA"},
		{xa, "XA"},
	} {
		f.refused(f.judge(tc.sql), tc.why)
	}
}
