package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/account"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/historytest"
	"kingbus/test/kit/instancetest"
	"kingbus/test/kit/need"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	sourceUUID  = historytest.SourceUUID
	formerUUID  = historytest.FormerUUID
	managedUUID = "cccccccc-1111-2222-3333-444444444444"
	serverUUID  = "dddddddd-1111-2222-3333-444444444444"
	began       = historytest.Began
)

// rig is a cluster with ten transactions in two files, one each second, and a server with a backup.
type rig struct {
	*Restorer
	stream *stream.Stream
	server *fake
	source stream.SourceNow
	asked  error // of the source
}

func newRig(t *testing.T) *rig {
	t.Helper()
	r := emptyRig(t)
	historytest.WriteTen(t, r.stream)
	return r
}

// emptyRig returns a rig without binlog.
func emptyRig(t *testing.T) *rig {
	t.Helper()
	return rigOf(t, historytest.Empty(t))
}

func rigOf(t *testing.T, s *stream.Stream) *rig {
	t.Helper()
	r := &rig{stream: s, server: newFake(s)}
	r.source.Executed = set(t, sourceUUID+":1-10")
	r.Restorer = New(Restorer{
		Binlog: catalogue.Catalogue{Stream: s}, Users: account.NewStore(s, slog.New(slog.DiscardHandler)),
		Managed: func() ([]mysqlctl.Server, error) {
			return []mysqlctl.Server{{Name: "db2", Host: "db2", Port: 3306, UUID: managedUUID}}, nil
		},
		Followed: func() string { return "db1:3306" },
		Nodes:    func() []mysqlctl.Node { return []mysqlctl.Node{{Host: "0.0.0.0", Port: 3307}} },
		Source:   func(context.Context) (stream.SourceNow, error) { return r.source, r.asked },
	})
	r.Replication = func(ctx context.Context, a account.Account) (mysqlctl.Replication, error) {
		identity, err := account.NewIdentity("", "secret", "")
		if err != nil {
			return mysqlctl.Replication{}, err
		}
		identity.On(&a)
		return mysqlctl.Replication{User: a.User, Password: "secret"},
			r.Users.Change(ctx, func(*account.Table) ([]account.Change, error) {
				return []account.Change{{Account: a}}, nil
			})
	}
	r.dial = func(context.Context, mysqlctl.Server) (mysqlctl.Client, error) { return r.server, nil }
	return r
}

func set(t *testing.T, text string) gtid.Set {
	t.Helper()
	s, err := gtid.ParseSet(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// fake is a MySQL server with a backup. As a replica, it applies everything at once.
type fake struct {
	mysqlctl.Client // nil, for the methods that read the binlog

	users     *account.Store
	stream    *stream.Stream
	uuid      string
	version   string
	executed  string
	purged    string // "" is executed
	setBy     string // the source of gtid_purged
	cloned    string
	tables    string // "1" if it has some
	mode      string // gtid_mode
	grants    string
	seen      string // the node's address
	variables map[string]string
	persisted map[string]string
	replica   map[string]string // SHOW REPLICA STATUS; nil: it is none
	filter    string
	broken    string // the applier's error
	slow      bool   // it applies nothing yet
	said      []string
	old       string // a table from before gtid_purged was set
	newest    string // "1", "0" or "-1": the newest table is from after that second, from it, or from before

	showsFilter bool // the account may read the filters in performance_schema
}

func newFake(s *stream.Stream) *fake {
	return &fake{
		stream: s, users: account.NewStore(s, slog.New(slog.DiscardHandler)),
		uuid: serverUUID, version: "8.4.3", executed: sourceUUID + ":1-2", mode: "ON", grants: mysqlctl.ReplayGrants,
		seen: "k1:1234", setBy: "DYNAMIC", tables: "1",
		variables: map[string]string{
			"event_scheduler": "ON", "read_only": "OFF", "super_read_only": "OFF", "server_id": "1",
			"rpl_semi_sync_replica_enabled": "ON",
		},
		persisted: map[string]string{"server_id": "1"},
	}
}

func result(columns string, rows ...[]string) (*wire.Result, error) {
	r := &wire.Result{}
	for _, name := range strings.Fields(columns) {
		r.Columns = append(r.Columns, wire.Column{Name: name})
	}
	for _, row := range rows {
		var values [][]byte
		for _, v := range row {
			values = append(values, []byte(v))
		}
		r.Rows = append(r.Rows, values)
	}
	return r, nil
}

func (f *fake) Query(_ context.Context, sql string) (*wire.Result, error) {
	pairs := func(of map[string]string) (rows [][]string) {
		for _, name := range slices.Sorted(maps.Keys(of)) {
			if strings.Contains(sql, "'"+name+"'") {
				rows = append(rows, []string{name, of[name]})
			}
		}
		return rows
	}
	switch {
	case strings.Contains(sql, "server_uuid"), sql == "SHOW GRANTS", strings.Contains(sql, "CURRENT_USER() AS"):
		server := instancetest.MySQL(f.uuid)
		server.Grants = f.grants
		return server.Query(context.Background(), sql)
	case strings.Contains(sql, "init_replica"):
		persisted := "0"
		if _, there := f.persisted["init_replica"]; there {
			persisted = "1"
		}
		return result("text persisted", []string{f.variables["init_replica"], persisted})
	case strings.Contains(sql, "referential_constraints"):
		return result("db name")
	case strings.Contains(sql, "KEY_COLUMN_USAGE"):
		return result("TABLE_SCHEMA TABLE_NAME CONSTRAINT_NAME ORDINAL_POSITION COLUMN_NAME REFERENCED_TABLE_SCHEMA "+
			"REFERENCED_TABLE_NAME REFERENCED_COLUMN_NAME", []string{"d", "c", "k", "1", "p", "d", "p", "id"})
	case strings.Contains(sql, "REFERENTIAL_CONSTRAINTS"):
		return result("CONSTRAINT_SCHEMA TABLE_NAME")
	case strings.Contains(sql, "COUNT(*) AS n FROM `d`.`c`"):
		return result("n", []string{"2"})
	case strings.Contains(sql, "AS visible"):
		return result("visible newest logs", []string{"1", f.newest, "1"})
	case strings.Contains(sql, "SELECT table_schema") && f.old != "":
		return result("schema name", []string{"d", f.old})
	case strings.Contains(sql, "SELECT table_schema"):
		return result("schema name")
	case strings.Contains(sql, "variables_info"):
		return result("purged set_by has_tables", []string{cmp.Or(f.purged, f.executed), f.setBy, f.tables})
	case strings.Contains(sql, "clone_status") && f.cloned != "":
		return result("cloned", []string{f.cloned})
	case strings.Contains(sql, "gtid_mode"):
		return result("version gtid_mode executed performance", []string{f.version, f.mode, f.executed, "1"})
	case sql == "SHOW REPLICA STATUS":
		if f.replica == nil {
			return result("Channel_Name")
		}
		names := slices.Sorted(maps.Keys(f.replica))
		var row []string
		for _, name := range names {
			row = append(row, f.replica[name])
		}
		return result(strings.Join(names, " "), row)
	case strings.Contains(sql, "SHOW GLOBAL VARIABLES"):
		return result("Variable_name Value", pairs(f.variables)...)
	case strings.Contains(sql, "persisted_variables"):
		return result("variable_name variable_value", pairs(f.persisted)...)
	case strings.Contains(sql, "global_filters") && !f.showsFilter:
		return nil, &wire.Error{Code: wire.ErTableAccessDenied, Message: "SELECT command denied"}
	case strings.Contains(sql, "global_filters") && f.filter == "":
		return result("name rule")
	case strings.Contains(sql, "global_filters"):
		return result("name rule", []string{"REPLICATE_DO_DB", f.filter})
	case strings.Contains(sql, "processlist"):
		return result("host", []string{f.seen})
	case strings.Contains(sql, "last_error_message"):
		return result("text", []string{f.broken})
	}
	return nil, fmt.Errorf("unknown statement: %s", sql)
}

func (f *fake) Exec(_ context.Context, sql string) (ok wire.OK, err error) {
	f.said = append(f.said, sql)
	words := strings.Fields(sql)
	switch {
	case sql == "RESET REPLICA ALL":
		f.replica = nil
	case strings.HasPrefix(sql, "CHANGE REPLICATION SOURCE TO"):
		_, user, _ := strings.Cut(sql, "SOURCE_USER = '")
		user, _, _ = strings.Cut(user, "'")
		f.replica = map[string]string{
			"Channel_Name": "", "Source_User": user, "Source_Host": "k1", "Source_Port": "3307", "Last_SQL_Errno": "0",
			"Last_IO_Errno": "0", "Replica_SQL_Running": "No", "Replica_IO_Running": "No", "Replicate_Do_DB": f.filter,
		}
	case sql == "STOP REPLICA":
		if f.replica != nil {
			f.replica["Replica_SQL_Running"], f.replica["Replica_IO_Running"] = "No", "No"
		}
	case sql == "START REPLICA":
		f.start()
	case strings.HasPrefix(sql, "RESET PERSIST IF EXISTS"):
		delete(f.persisted, words[4])
	case strings.HasPrefix(sql, "SET GLOBAL gtid_purged = '+"):
		f.executed += "," + strings.Trim(words[4], "'+")
	case words[0] == "SET":
		words[4] = strings.Trim(strings.Join(words[4:], " "), "'")
		if words[1] != "PERSIST_ONLY" {
			f.variables[words[2]] = words[4]
		}
		if words[1] != "GLOBAL" {
			f.persisted[words[2]] = words[4]
		}
	case !strings.HasPrefix(sql, "DO ") && sql != "FLUSH LOCAL PRIVILEGES":
		err = fmt.Errorf("unknown statement: %s", sql)
	}
	return ok, err
}

// start applies what the dump of the account has.
func (f *fake) start() {
	f.replica["Replica_SQL_Running"], f.replica["Replica_IO_Running"], f.replica["Last_SQL_Errno"] = "Yes", "Yes", "0"
	if f.broken != "" {
		f.replica["Replica_SQL_Running"], f.replica["Last_SQL_Errno"] = "No", "1062"
		return
	}
	a, there := f.users.Table().Get(f.replica["Source_User"], "%")
	if !there || a.Replay == nil || f.slow {
		return
	}
	place, err := f.stream.Find(context.Background(), stream.Target{Position: a.Replay.End})
	if err == nil {
		have, _ := gtid.ParseSet(f.executed)
		have.AddSet(place.Executed)
		f.executed = have.Line()
	}
}

func (f *fake) ExecAll(ctx context.Context, statements ...string) error {
	for _, sql := range statements {
		if _, err := f.Exec(ctx, sql); err != nil {
			return err
		}
	}
	return nil
}

func (f *fake) Close() error  { return nil }
func (f *fake) MariaDB() bool { return false }

var target = mysqlctl.Server{Name: "r1:3306", Host: "r1", Port: 3306, User: "root"}

// at is the moment a number of seconds after the first transaction.
func at(seconds int64) Moment {
	return Moment{Target: stream.Target{Time: stream.At(time.Unix(began+seconds, 0))}}
}

// TestRefused: what does not fit is refused with a reason, and nothing changes.
func TestRefused(t *testing.T) {
	r := newRig(t)
	well := *r.server
	before := func(gno int64) Moment {
		u, _ := gtid.ParseUUID(sourceUUID)
		return Moment{Target: stream.Target{GTID: gtid.GTID{SID: gtid.SID{UUID: u}, GNO: gno}}}
	}
	replica := func(status ...string) func(*fake) {
		return func(f *fake) {
			f.replica = map[string]string{"Channel_Name": ""}
			for i := 0; i < len(status); i += 2 {
				f.replica[status[i]] = status[i+1]
			}
		}
	}
	own := r.stream.Status().Identity.ServerUUID
	future := Moment{Target: stream.Target{Time: stream.At(time.Now().Add(time.Hour))}}
	for name, tc := range map[string]struct {
		change  func(f *fake)
		address string // "" is that of target
		to      Moment
		want    string
	}{
		"the source":       {func(f *fake) { f.uuid = sourceUUID }, "", at(5), "server_uuid of the source"},
		"a former source":  {func(f *fake) { f.uuid = formerUUID }, "", at(5), "former source"},
		"a managed server": {func(f *fake) { f.uuid = managedUUID }, "", at(5), "managed server"},
		"its address":      {nil, "db2", at(5), "managed server"},
		"the source's":     {nil, "db1", at(5), "address of the source"},
		"kingbus":          {func(f *fake) { f.uuid = own }, "", at(5), "kingbus itself"},
		"no GTIDs":         {func(f *fake) { f.mode = "OFF" }, "", at(5), "gtid_mode is OFF"},
		"no privileges":    {func(f *fake) { f.grants = "PROCESS" }, "", at(5), "lacks REPLICATION CLIENT"},
		"a replica":        {replica("Source_User", "x", "Source_Host", "db9"), "", at(5), "replica of db9"},
		"another channel":  {replica("Channel_Name", "c"), "", at(5), "channel 'c'"},
		"errant": {func(f *fake) { f.executed += "," + serverUUID + ":1-3" }, "", at(5),
			"never had: " + serverUUID + ":1-3"},
		"a newer backup":     {func(f *fake) { f.executed = sourceUUID + ":1-7" }, "", at(5), sourceUUID + ":6-7"},
		"with a gap":         {func(f *fake) { f.executed = sourceUUID + ":1-2:9" }, "", at(5), sourceUUID + ":9"},
		"the future":         {nil, "", future, "in the future: it is "},
		"unknown":            {nil, "", before(11), "has not received"},
		"in the backup":      {nil, "", before(2), "newer than this moment"},
		"a remote server":    {func(f *fake) { f.seen = "r9:1" }, "", at(5), ""},
		"an unknown version": {func(f *fake) { f.version = "" }, "", at(5), ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := well
			f.variables, f.persisted = maps.Clone(well.variables), maps.Clone(well.persisted)
			r.server = &f
			if tc.change != nil {
				tc.change(&f)
			}
			on := target
			if tc.address != "" {
				on.Host = tc.address
			}
			_, err := r.Plan(t.Context(), on, tc.to)
			if tc.want == "" {
				if err != nil {
					t.Error(err)
				}
				return
			}
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got %v, want %q", err, tc.want)
			}
			if len(f.said) > 0 || len(r.Users.Table().All()) > 0 {
				t.Errorf("the plan changed something: %v", f.said)
			}
		})
	}
}

// TestNoLogin: the error names the flags to check.
func TestNoLogin(t *testing.T) { historytest.InBubble(t, testNoLogin) }

func testNoLogin(t *testing.T) {
	r := newRig(t)
	r.dial = func(context.Context, mysqlctl.Server) (mysqlctl.Client, error) { return nil, errors.New("denied") }
	_, err := r.Plan(t.Context(), target, at(5))
	if why := (*Refusal)(nil); !errors.As(err, &why) || !strings.Contains(why.Next, "--user") {
		t.Errorf("got %v", err)
	}
}

// TestUnreachable: a server on another machine cannot replicate from a node that listens on this
// one only.
func TestUnreachable(t *testing.T) { historytest.InBubble(t, testUnreachable) }

func testUnreachable(t *testing.T) {
	r := newRig(t)
	r.Nodes = func() []mysqlctl.Node { return []mysqlctl.Node{{Host: "127.0.0.1", Port: 3307}} }
	if _, err := r.Plan(t.Context(), target, at(5)); err == nil || !strings.Contains(err.Error(), "own machine") {
		t.Errorf("got %v", err)
	}
	r.server.seen = "localhost:1"
	if _, err := r.Plan(t.Context(), target, at(5)); err != nil {
		t.Error(err)
	}
}

// TestPurged: kingbus must have all that follows the backup.
func TestPurged(t *testing.T) { historytest.InBubble(t, testPurged) }

func testPurged(t *testing.T) {
	r := newRig(t)
	if err := r.stream.Purge(t.Context(), "binlog.000002"); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Plan(t.Context(), target, at(7)); err == nil || !strings.Contains(err.Error(), sourceUUID+":3-5") {
		t.Errorf("got %v, want the missing transactions", err)
	}
	if _, err := r.Plan(t.Context(), target, at(1)); !errors.Is(err, stream.ErrPurged) {
		t.Errorf("a moment before the oldest file: %v", err)
	}
	r.server.executed, r.server.tables = "", "0"
	if _, err := r.Plan(t.Context(), target, at(7)); err == nil || !strings.Contains(err.Error(), "has no GTIDs") {
		t.Errorf("without a backup: %v", err)
	}
	r.server.executed = sourceUUID + ":1-6"
	if _, err := r.Plan(t.Context(), target, at(7)); err != nil {
		t.Error(err)
	}
}

// TestPlan names the transactions around each moment.
func TestPlan(t *testing.T) { historytest.InBubble(t, testPlan) }

func testPlan(t *testing.T) {
	r := newRig(t)
	number := func(tx *Transaction) int64 {
		if tx == nil {
			return 0
		}
		g, err := gtid.ParseGTID(tx.GTID)
		if want := time.Unix(began+g.GNO-1, 0); err != nil || !tx.Committed.Equal(want) {
			t.Errorf("%v was committed at %v, want %v", tx.GTID, tx.Committed, want)
		}
		return g.GNO
	}
	for seconds := int64(2); seconds <= 12; seconds++ {
		p, err := r.Plan(t.Context(), target, at(seconds))
		if err != nil {
			t.Fatal(err)
		}
		last, next := min(seconds, 10), seconds+1
		if next > 10 {
			next = 0
		}
		if number(p.Last) != last || number(p.Next) != next || p.Left != uint64(last-2) {
			t.Errorf("%d s: from %v to %v, %d to replay", seconds, p.Last, p.Next, p.Left)
		}
	}
	p, err := r.Plan(t.Context(), target, Moment{Latest: true})
	if err != nil || number(p.Last) != 10 || p.Next != nil {
		t.Errorf("latest: %+v %v", p, err)
	}
	r.asked = errors.New("nobody answers")
	if _, err := r.Plan(t.Context(), target, at(12)); err == nil || !strings.Contains(err.Error(), "nobody answers") {
		t.Errorf("without the source, a moment after the end: %v", err)
	}
	if _, err := r.Plan(t.Context(), target, at(9)); err != nil {
		t.Errorf("without the source: %v", err)
	}
}

// TestOldestIsLast: the last transaction of a plan is the oldest one that kingbus has.
func TestOldestIsLast(t *testing.T) { historytest.InBubble(t, testOldestIsLast) }

func testOldestIsLast(t *testing.T) {
	r := newRig(t)
	if err := r.stream.Purge(t.Context(), "binlog.000002"); err != nil {
		t.Fatal(err)
	}
	r.server.executed = sourceUUID + ":1-5"
	p, err := r.Plan(t.Context(), target, at(6))
	if err != nil || p.Last == nil || p.Last.GTID != sourceUUID+":6" || p.Left != 1 {
		t.Errorf("%+v, %v", p, err)
	}
}

// TestWithoutGTIDs: gtid_mode was set to ON after the backup. A replay by GTID would leave out the
// transactions in between.
func TestWithoutGTIDs(t *testing.T) { historytest.InBubble(t, testWithoutGTIDs) }

func testWithoutGTIDs(t *testing.T) {
	r, w := emptyRig(t), historytest.NewWriter(t)
	historytest.Follow(
		t,
		r.stream,
		historytest.MySQLSource(sourceUUID),
		"binlog.000001",
		historytest.WithoutGTIDs(t, w),
	)
	historytest.Write(t, r.stream, sourceUUID, "binlog.000002", w)
	r.server.executed, r.server.tables = "", "0"
	for seconds, want := range map[int64]string{3: "has no GTID", 8: "transactions that have none"} {
		if p, err := r.Plan(t.Context(), target, at(seconds)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%d s: %+v, %v, want %q", seconds, p, err, want)
		}
	}
	first := r.stream.Status().Files[0]
	for end, want := range map[binlog.Position]string{
		{File: first.Name, Pos: first.Size}: "has no GTID", r.stream.End(): "transactions that have none",
	} {
		far, err := r.Step(t.Context(), target, end, Options{}, true)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a step up to %v: %+v, %v, want %q", end, far, err, want)
		}
	}
	r.server.executed = sourceUUID + ":1"
	if p, err := r.Plan(t.Context(), target, at(8)); err != nil || p.Left != 2 {
		t.Errorf("with a later backup: %+v, %v", p, err)
	}
}

// TestMariaDB: both requests refuse a MySQL for the binlog of a MariaDB, and change nothing.
func TestMariaDB(t *testing.T) { historytest.InBubble(t, testMariaDB) }

func testMariaDB(t *testing.T) {
	r := emptyRig(t)
	historytest.MariaFile(t, r.stream)
	r.server.executed, r.server.tables = "", "0"
	_, plan := r.Plan(t.Context(), target, Moment{Latest: true})
	_, step := r.Step(t.Context(), target, r.stream.End(), Options{}, true)
	for _, err := range []error{plan, step} {
		if err == nil || !strings.Contains(err.Error(), "the source is a MariaDB") {
			t.Errorf("got %v", err)
		}
	}
	if len(r.server.said) > 0 {
		t.Errorf("the server was changed: %v", r.server.said)
	}
}

// TestClockAhead: the newest transaction is in the future, because the source's clock is ahead.
func TestClockAhead(t *testing.T) { historytest.InBubble(t, testClockAhead) }

func testClockAhead(t *testing.T) {
	r := newRig(t)
	u, err := gtid.ParseUUID(sourceUUID)
	if err != nil {
		t.Fatal(err)
	}
	w := &binlogtest.Writer{
		UUID: u, ServerID: 7, Time: uint32(time.Now().Add(time.Hour).Unix()), Checksum: binlog.ChecksumCRC32,
		GNO: 10, Executed: r.stream.Executed(),
	}
	historytest.Write(t, r.stream, sourceUUID, "binlog.000003", w)
	p, err := r.Plan(t.Context(), target, Moment{Latest: true})
	if err != nil || p.Last == nil || p.Last.GTID != sourceUUID+":15" {
		t.Errorf("%+v, %v", p, err)
	}
}

// TestManyInOneSecond: the plan names the last of many transactions with one commit time.
func TestManyInOneSecond(t *testing.T) {
	need.RaceInSoak(t)
	historytest.InBubble(t, testManyInOneSecond)
}

func testManyInOneSecond(t *testing.T) {
	r, w := emptyRig(t), historytest.NewWriter(t)
	for i := range 11 {
		events := w.Begin(nil)
		for range maxBetween / 10 {
			events = w.Transaction(events, 1)
		}
		historytest.Follow(t, r.stream, historytest.MySQLSource(sourceUUID), fmt.Sprintf("binlog.%06d", i+1), events)
	}
	p, err := r.Plan(t.Context(), target, Moment{Latest: true})
	if err != nil || p.Last == nil || p.Last.GTID != sourceUUID+":11000" {
		t.Errorf("%+v, %v", p.Last, err)
	}
}

// TestSteps restores a server, with an interruption after each step.
func TestSteps(t *testing.T) { historytest.InBubble(t, testSteps) }

func testSteps(t *testing.T) {
	r := newRig(t)
	was, persisted := maps.Clone(r.server.variables), maps.Clone(r.server.persisted)
	p, err := r.Plan(t.Context(), target, at(7))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.Step(t.Context(), target, p.End, Options{}, false); err == nil || len(r.server.said) > 0 {
		t.Fatalf("a request that only looks has begun: %v", err)
	}
	r.server.broken = "Duplicate entry"
	if far, err := r.Step(t.Context(), target, p.End, Options{}, true); err != nil || far.Left != 5 {
		t.Fatalf("%+v %v", far, err)
	}
	for _, name := range []string{"read_only", "super_read_only"} {
		if r.server.variables[name] != "ON" || r.server.persisted[name] != "ON" {
			t.Errorf("%s is not on during the replay", name)
		}
	}
	if r.server.variables["event_scheduler"] != "OFF" || r.server.variables["server_id"] == "1" {
		t.Errorf("during the replay: %v", r.server.variables)
	}
	_, err = r.Step(t.Context(), target, p.End, Options{}, false)
	if err == nil || !strings.Contains(err.Error(), "Duplicate") {
		t.Errorf("with an error of the applier: %v", err)
	}
	r.server.broken = ""
	if _, err := r.Step(t.Context(), target, p.End, Options{}, true); err != nil {
		t.Fatal(err)
	}
	far, err := r.Step(t.Context(), target, p.End, Options{}, false)
	if err != nil || !far.Done || !far.EventsOff {
		t.Fatalf("%+v %v", far, err)
	}
	if want := sourceUUID + ":1-7"; r.server.executed != want || r.server.replica != nil {
		t.Errorf("the server has %s, want %s; replica: %v", r.server.executed, want, r.server.replica)
	}
	was["event_scheduler"] = "OFF"
	if !maps.Equal(r.server.variables, was) || !maps.Equal(r.server.persisted, persisted) {
		t.Errorf("afterwards: %v, persisted %v", r.server.variables, r.server.persisted)
	}
	if all := r.Users.Table().All(); len(all) > 0 {
		t.Errorf("accounts are left: %v", all)
	}
	if far, err := r.Step(t.Context(), target, p.End, Options{}, true); err != nil || !far.Done {
		t.Errorf("the same command again: %+v %v", far, err)
	}
}

// TestOtherMoment: a command with another moment replaces a running replay, unless the server has
// applied more already.
func TestOtherMoment(t *testing.T) { historytest.InBubble(t, testOtherMoment) }

func testOtherMoment(t *testing.T) {
	r := newRig(t)
	step := func(to Moment, executed string) (Progress, error) {
		t.Helper()
		r.server.executed = sourceUUID + ":1-2"
		p, err := r.Plan(t.Context(), target, to)
		if err != nil {
			t.Fatal(err)
		}
		r.server.executed = sourceUUID + ":" + executed
		return r.Step(t.Context(), target, p.End, Options{}, true)
	}
	r.server.slow = true
	if far, err := step(at(7), "1-2"); err != nil || far.Left != 5 {
		t.Fatalf("%+v %v", far, err)
	}
	if _, err := step(at(5), "1-6"); err == nil || r.server.replica["Replica_SQL_Running"] != "Yes" {
		t.Errorf("an earlier moment, too late: %v, %v", err, r.server.replica)
	}
	r.server.slow = false
	if far, err := step(at(5), "1-4"); err != nil || far.Left != 1 {
		t.Fatalf("%+v %v", far, err)
	}
	if want := sourceUUID + ":1-5"; r.server.executed != want {
		t.Errorf("the server has %s, want %s", r.server.executed, want)
	}
}

// TestFilter: the account may not read the filters, so only the replay finds them. The server is
// then as before.
func TestFilter(t *testing.T) { historytest.InBubble(t, testFilter) }

func testFilter(t *testing.T) {
	r := newRig(t)
	r.server.filter = "d"
	was := maps.Clone(r.server.variables)
	p, err := r.Plan(t.Context(), target, at(7))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.Step(t.Context(), target, p.End, Options{}, true); !errors.Is(err, mysqlctl.ErrFiltered) {
		t.Errorf("got %v", err)
	}
	if !maps.Equal(r.server.variables, was) || r.server.replica != nil || len(r.Users.Table().All()) > 0 {
		t.Errorf("it has changed: %v %v", r.server.variables, r.server.replica)
	}
}

// TestMariaDBFraction: MariaDB's binlog has whole seconds. So a time inside of a second also gets
// the later transactions of that second.
func TestMariaDBFraction(t *testing.T) {
	second := time.Unix(began, 0)
	for after, want := range map[time.Duration]int{
		300 * time.Millisecond: 1, time.Second: 0, 1300 * time.Millisecond: 0,
	} {
		st := stream.Status{Now: second.Add(time.Minute + after)}
		moment := Moment{Target: stream.Target{Time: stream.At(second.Add(after))}}
		age := Moment{Target: stream.Target{Time: stream.Ago(time.Minute)}, Relative: true}
		for to, want := range map[*Moment]int{&moment: want, &age: 0} {
			st.Source.Version = binlogtest.MariaVersion
			if got := fractionWarnings(st, *to, second); len(got) != want {
				t.Errorf("%v after the last transaction: %q", after, got)
			}
			st.Source.Version = "8.4.2"
			if got := fractionWarnings(st, *to, second); len(got) != 0 {
				t.Errorf("MySQL: %q", got)
			}
		}
	}
}
