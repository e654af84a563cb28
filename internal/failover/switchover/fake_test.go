package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/instancetest"
	"kingbus/test/kit/memnet"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wiretest"
)

const (
	// closeServer makes a server read-only.
	closeServer       = "SET PERSIST super_read_only = ON, PERSIST read_only = ON"
	erLockWaitTimeout = 1205
)

// settings are the settings of a simulated MySQL server.
type settings struct {
	readOnly, startsReadOnly bool
	onlyReadOnly             bool // readOnly does not include super_read_only
	changes                  int  // number of statements that have set read_only; survives a restart
	decided                  bool // whether an operator has set read_only since the start
	offline                  bool // offline_mode
	replicating, semiSync    bool
	rowImage                 string // binlog_row_image
	readOnlySessions         bool   // new sessions have read-only transactions
	forgetful                bool   // persisted_globals_load is OFF
}

// of returns a server with these settings.
func (s settings) of(server *instancetest.Server, semiSync string) *instancetest.Server {
	return server.Set("rpl_semi_sync_source_enabled read_only=" + shown(s.readOnly, "ON", "OFF") +
		" rpl_semi_sync_" + semiSync + "_enabled=" + shown(s.semiSync, "ON", "OFF") +
		" super_read_only=" + shown(s.readOnly && !s.onlyReadOnly, "ON", "OFF") +
		" binlog_row_image=" + cmp.Or(s.rowImage, "FULL") +
		" persisted_globals_load=" + shown(s.forgetful, "OFF", "ON"))
}

// inert matches the statements that change nothing of what the fakes and the model simulate.
var inert = regexp.MustCompile(
	`^(DO 0$|DO asynchronous_connection_failover_|SET (NAMES|SESSION|character_set_client) |` +
		`SET PERSIST replica_net_timeout |` +
		`SET GLOBAL (transaction_read_only|gtid_slave_pos|rpl_semi_sync_master_[tw]\w+) |` +
		`/\* resume the event scheduler )`,
)

// show returns the answer to a statement about the settings, or nil for other statements. All these
// answers have one row.
func (s settings) show(sql, uuid string) (columns []string, rows [][]string) {
	bit := map[bool]string{false: "0", true: "1"}
	row := func(names string, values ...string) ([]string, [][]string) {
		return strings.Fields(names), [][]string{values}
	}
	switch {
	case strings.Contains(sql, "id AS running"):
		return strings.Fields("running client time info changed commits"), nil
	case strings.Contains(sql, "AS crowded"):
		return row("crowded", "0")
	case strings.Contains(sql, "AS decided"):
		return row("uuid read_only offline decided persisted", uuid, bit[s.readOnly], bit[s.offline], bit[s.decided],
			shown(s.startsReadOnly, "2", "0"))
	case strings.Contains(sql, "version AS server"):
		return row("closed server", bit[s.readOnly], "9.7.4")
	case strings.HasPrefix(sql, "SHOW BINLOG EVENTS"):
		return row("Event_type", "Format_desc")
	case strings.Contains(sql, "'Com_reset'"):
		return row("Variable_name Value", "Uptime", "0")
	case strings.Contains(sql, "AS copying"):
		return row("copying", "0")
	}
	return nil, nil
}

// fake is a MySQL server that supports the statements of this package. Its fields may be changed
// under mu.
type fake struct {
	mysqlctl.Server
	accounts verifier
	dial     mysqlctl.Dialer // reaches this server

	mu sync.Mutex
	settings
	executed string
	from     mysqlctl.Node // the source from which it replicates
	// receiver replaces the state of its replication until START REPLICA IO_THREAD.
	receiver *receiver
	purged   string // gtid_purged
	stops    int    // Com_replica_stop
	// semiSyncName is "source" or "master".
	semiSyncName string
	said         []string
	// refuse is called before a statement is executed. hangUp is called after that, and may end
	// the connection instead of an answer.
	refuse func(sql string) *wire.Error
	hangUp func(sql string) bool
	// past changes what package instance reads.
	past func(*instancetest.Server)
	t    *testing.T
	// rows replaces the result of a statement.
	rows func(sql string) [][]any
}

type verifier struct{ wire.Verifier }

func (v verifier) Account(string, string) (wire.Account, bool) {
	return wire.Account{Verifier: v.Verifier}, true
}

const (
	uuidOne, uuidTwo = "aaaaaaaa-1111-2222-3333-444444444444", "bbbbbbbb-1111-2222-3333-444444444444"
	secret           = "open sesame"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(mysqltest.Pooled(m)) }

// runBubble runs a subtest in virtual time.
func runBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { bubble.Test(t, test) })
}

// network connects the fakes of all tests. Each fake has a port of its own.
var (
	network  memnet.Network
	lastPort atomic.Uint32
)

// startFake starts a fake on the network in memory, for tests in virtual time.
func startFake(t *testing.T, name, uuid string) *fake {
	t.Helper()
	l, err := network.Listen(fmt.Sprintf("127.0.0.1:%d", 10000+lastPort.Add(1)%50000))
	if err != nil {
		t.Fatal(err)
	}
	f := serveFake(t, l, mysqlctl.Network(dialFake).Dial, name, uuid)
	f.Host = fakeHost
	return f
}

// fakeHost is no valid host name, so a connection to a fake in memory never reaches a real socket.
const fakeHost = "in..memory"

func dialFake(ctx context.Context, kind, address string) (net.Conn, error) {
	return network.Dial(ctx, kind, strings.Replace(address, fakeHost, "127.0.0.1", 1))
}

// startSocketFake starts a fake on a real socket, for code that connects with mysqlctl.Dial.
func startSocketFake(t *testing.T, name, uuid string) *fake {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return serveFake(t, l, mysqlctl.Dial, name, uuid)
}

func serveFake(t *testing.T, l net.Listener, dial mysqlctl.Dialer, name, uuid string) *fake {
	t.Helper()
	v, err := wire.NewVerifier([]byte(secret), wire.VerifierForms{Digest: true})
	if err != nil {
		t.Fatal(err)
	}
	f := &fake{t: t, accounts: verifier{v}, dial: dial, executed: uuidOne + ":1-5", semiSyncName: "source"}
	acceptor, err := wire.NewAcceptor(wire.AcceptorConfig{Version: "9.7.4", Accounts: f.accounts})
	if err != nil {
		t.Fatal(err)
	}
	port := uint16(l.Addr().(*net.TCPAddr).Port)
	f.Server = mysqlctl.Server{Name: name, Host: "127.0.0.1", Port: port, User: "u", Password: secret, UUID: uuid}
	var group sync.WaitGroup
	group.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			group.Go(func() {
				defer c.Close()
				f.serve(acceptor, c)
			})
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		group.Wait()
	})
	return f
}

func (f *fake) serve(acceptor *wire.Acceptor, c net.Conn) {
	s, err := acceptor.Accept(context.Background(), c)
	for err == nil {
		var cmd byte
		var p []byte
		if cmd, p, err = s.ReadCommand(1 << 20); err != nil || cmd != wire.ComQuery {
			return
		}
		if strings.Contains(string(p), "WAIT_FOR_EXECUTED_GTID_SET") {
			time.Sleep(time.Millisecond) // a client repeats it until its deadline, so virtual time must pass
		}
		if err = f.answer(s, string(p)); err == nil {
			err = s.Flush()
		}
	}
}

var errHungUp = errors.New("hung up")

func (f *fake) answer(s *wire.Session, sql string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.said = append(f.said, sql)
	if f.refuse != nil {
		if refusal := f.refuse(sql); refusal != nil {
			return s.WriteError(refusal)
		}
	}
	if strings.HasPrefix(sql, "SET GLOBAL read_only") && !strings.Contains(sql, fmt.Sprintf("'%d'", f.changes)) {
		return s.WriteError(wire.Errorf(1231, "Variable 'read_only' can't be set to the value of 'OFF any more'"))
	}
	columns, text := f.do(sql)
	if f.hangUp != nil && f.hangUp(sql) {
		return errHungUp
	}
	if columns == nil {
		return s.WriteOK(wire.OK{})
	}
	var rows [][]any
	for _, row := range text {
		var values []any
		for _, value := range row {
			values = append(values, value)
		}
		rows = append(rows, values)
	}
	if f.rows != nil {
		if other := f.rows(sql); other != nil {
			rows, columns = other, columns[:len(other[0])]
		}
	}
	var list []wire.Column
	for _, name := range columns {
		list = append(list, wiretest.StringColumn(name, 1000))
	}
	w, err := s.TextResult(list)
	for _, row := range rows {
		if err == nil {
			err = w.Row(row...)
		}
	}
	if err != nil {
		return err
	}
	return w.End(0, 0)
}

// onlyHeard matches the statements that a fake only records.
var onlyHeard = regexp.MustCompile(`^(CHANGE REPLICATION|RESET (REPLICA|PERSIST)|ALTER DEFINER|CLONE INSTANCE|KILL|` +
	`SET GLOBAL (offline_mode|clone_valid_donor_list|super_read_only)|` +
	`SET GLOBAL sync_binlog = 1|FLUSH LOCAL |` +
	`SHOW GLOBAL STATUS LIKE .Rpl_semi|SELECT @@GLOBAL.GTID_|SET @master_|SELECT @source_)`)

// do executes a statement.
func (f *fake) do(sql string) (columns []string, rows [][]string) {
	if sql == "SHOW REPLICA STATUS" && f.receiver != nil {
		return f.receiver.show(f.from)
	}
	server := f.of(instancetest.MySQL(f.UUID), f.semiSyncName)
	server.Executed = f.executed
	if f.replicating {
		server.Replicate(f.from.Host, f.from.Port, true)
	}
	if f.past != nil {
		f.past(server)
	}
	if columns, rows := server.Answer(sql); columns != nil {
		return columns, rows
	}
	if columns, rows := f.show(sql, f.UUID); columns != nil {
		return columns, rows
	}
	has := func(text string) bool { return strings.Contains(sql, text) }
	switch {
	case sql == "SELECT @@GLOBAL.gtid_purged AS purged":
		return []string{"purged"}, [][]string{{f.purged}}
	case has("AS writer"):
		return strings.Fields("writer owned completed purged"), [][]string{{f.UUID, "", f.executed, f.purged}}
	case has("AS semi_sync_on"):
		return []string{"semi_sync_on"}, [][]string{{shown(f.semiSync, "1", "0")}}
	case has("AS committing"):
		return []string{"committing", "time", "rows", "id"}, nil
	case has("Com_replica_stop"):
		return []string{"Variable_name", "Value"}, [][]string{{"Com_replica_stop", fmt.Sprint(f.stops)}}
	case has("START REPLICA IO_THREAD"):
		f.receiver = nil
	case has("AS holder"):
		return []string{"got"}, [][]string{{"1"}}
	case has("AS owned"):
		return []string{"owned"}, [][]string{{""}}
	case has("AS started"):
		return []string{"started"}, [][]string{{fmt.Sprint(fakeStart)}}
	case has("AS token"):
		return []string{"token"}, [][]string{{""}}
	case has("AS changed"):
		return []string{"changed", "late"}, [][]string{{fmt.Sprint(f.changes), "later"}}
	case has("WAIT_FOR_EXECUTED_GTID_SET"):
		return []string{"late"}, [][]string{{"0"}}
	case has("AS client"):
		return []string{"id", "client"}, nil
	case has("CONNECTION_ID()"):
		return []string{"id"}, [][]string{{"9"}}
	case has("AS stopping"):
		return []string{"stopping"}, nil
	case has("AS logins"):
		return []string{"logins"}, [][]string{{"0"}}
	case has("AS scheduler"):
		return []string{"scheduler"}, [][]string{{"0"}}
	case has("AS enabled"):
		return []string{"event_schema", "event_name", "enabled"}, [][]string{{"d", "e", "1"}}
	case has("event_schema"):
		return []string{"event_schema", "event_name", "definer", "charset", "collation", "status"},
			[][]string{{"d", "e", "app@%", "utf8mb4", "utf8mb4_bin", "REPLICA_SIDE_DISABLED"}}
	case has("HEX(CONVERT"):
		return []string{"converted"}, [][]string{{fmt.Sprintf("%X", "ALTER DEFINER")}}
	case has("PERSIST_ONLY super_read_only = ON"):
		f.startsReadOnly = true
	case has("PERSIST super_read_only = ON"):
		f.readOnly, f.startsReadOnly = true, true
		f.changes++
	case has("SET GLOBAL read_only"):
		f.readOnly = false
		f.changes++
	case has("START REPLICA"), has("STOP REPLICA"):
		f.replicating = has("START")
	case has(f.semiSyncName + "_enabled = "):
		f.semiSync = has("enabled = ON")
	case !inert.MatchString(sql) && !onlyHeard.MatchString(sql):
		f.t.Errorf("%s does not know the statement %s", f.Name, sql)
	}
	return nil, nil
}

// fakeStart is when each fake has started.
const fakeStart = 100

// execute sets gtid_executed.
func (f *fake) execute(set string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.executed = set
}

func (f *fake) writable() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.readOnly
}

func (f *fake) heard(text string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.said, func(sql string) bool { return strings.Contains(sql, text) })
}

// fakeCluster is a stream that follows a server at once.
type fakeCluster struct {
	keeper
	// catchUp is what CatchUp does, if it is not nil.
	catchUp  func() error
	status   stream.Status
	attached []string // names of the servers for which accounts were created
	// idle waits for the next switch. If nil, errIdle is returned at once.
	idle func(ctx context.Context) error
}

var errIdle = errors.New("no switch is under way")

func (c *fakeCluster) AwaitSettings(ctx context.Context, _ uint64) (meta.Settings, error) {
	err := errIdle
	if c.idle != nil {
		err = c.idle(ctx)
	}
	return c.Settings(), err
}

func (c *fakeCluster) CatchUp(context.Context) error {
	if c.catchUp != nil {
		return c.catchUp()
	}
	return nil
}

func (c *fakeCluster) Lead(ctx context.Context) (context.Context, error) { return ctx, nil }
func (c *fakeCluster) Status() stream.Status                             { return c.status }
func (c *fakeCluster) Changed() <-chan struct{}                          { return make(chan struct{}) }

// newCluster returns a cluster that follows the first server. The other servers replicate from it.
func newCluster(t *testing.T, servers ...*fake) (*fakeCluster, *Runner) {
	t.Helper()
	c := &fakeCluster{}
	executed, err := gtid.ParseSet(uuidOne + ":1-5")
	if err != nil {
		t.Fatal(err)
	}
	c.status.Executed = executed
	c.follow(servers[0].Server)
	r := NewRunner(configOf(fleet.New(c, newStubHost(c), mysqlctl.Dial), slog.New(slog.DiscardHandler)))
	if dial := servers[0].dial; dial != nil { // nil for a real server
		r.fleet.Dial = dial
	}
	t.Cleanup(r.fleet.Close)
	t.Cleanup(r.pool.Close) // for tests that run single steps
	for i, s := range servers {
		s.readOnly, s.replicating = i > 0, i > 0
		if err := r.fleet.Store.AddServer(t.Context(), s.Server); err != nil {
			t.Fatal(err)
		}
	}
	return c, r
}

func (c *fakeCluster) follow(s mysqlctl.Server) {
	c.status.Source = stream.Source{UUID: s.UUID, Host: s.Host, Port: s.Port}
	c.status.SourceEnd = binlog.Position{File: "binlog.000001", Pos: 4}
}

// shown returns the word with which a server shows a state.
func shown(on bool, yes, no string) string {
	if on {
		return yes
	}
	return no
}

func (*fakeCluster) FindGTID(context.Context, gtid.GTID) (stream.Place, error) {
	return stream.Place{}, stream.ErrNotYet
}
