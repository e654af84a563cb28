package rejoin

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/notify"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/instancetest"
)

const (
	uuidOne, uuidTwo = "aaaaaaaa-1111-2222-3333-444444444444", "bbbbbbbb-1111-2222-3333-444444444444"
	uuidOther        = "cccccccc-1111-2222-3333-444444444444"
	shared, ownGTID  = uuidOne + ":1-5", uuidTwo + ":1"
)

// server is a mysqlctl.Client without a network. It records the statements that would change a server.
type server struct {
	*instancetest.Server
	login mysqlctl.Server
	// rows has the result for each query that contains a text, as "column,column|value,value|…".
	rows    map[string]string
	hidden  gtid.GTID
	copyErr error
	// slow has the duration of each statement that begins with a text.
	slow map[string]time.Duration

	mu      sync.Mutex
	changes []string
}

var (
	reading = regexp.MustCompile(`^(SELECT|SHOW|XA RECOVER|SET SESSION|DO 0)`)
	// fencing matches the statements that make a server read-only.
	fencing = regexp.MustCompile(`^(SET PERSIST super_read_only = ON|FLUSH TABLES WITH READ LOCK|` +
		`SET GLOBAL (offline_mode|transaction_read_only) = \(SELECT)|\bread_only = (ON|1)`)
)

func (s *server) Query(ctx context.Context, sql string) (*wire.Result, error) {
	for text, takes := range s.slow {
		if strings.HasPrefix(sql, text) && !notify.Pause(ctx, takes) {
			return nil, ctx.Err()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !reading.MatchString(sql) {
		s.changes = append(s.changes, sql)
	}
	for text, err := range s.Refuse {
		if strings.Contains(sql, text) {
			return nil, err
		}
	}
	for text, result := range s.rows {
		if strings.Contains(sql, text) {
			var rows [][]string
			for row := range strings.SplitSeq(result, "|") {
				rows = append(rows, strings.Split(row, ","))
			}
			return instancetest.Result(rows[0], rows[1:]), nil
		}
	}
	if columns, rows := s.Answer(sql); columns != nil {
		return instancetest.Result(columns, rows), nil
	}
	return instancetest.Result([]string{"a", "b"}, nil), ctx.Err()
}

func (s *server) Exec(ctx context.Context, sql string) (wire.OK, error) {
	_, err := s.Query(ctx, sql)
	return wire.OK{}, err
}

func (s *server) ExecAll(ctx context.Context, statements ...string) error {
	for _, sql := range statements {
		if _, err := s.Query(ctx, sql); err != nil {
			return err
		}
	}
	return nil
}

func (s *server) CopyTransactions(_ context.Context, _ gtid.Set, w io.Writer) error {
	_, err := w.Write([]byte(binlog.Magic))
	return errors.Join(s.copyErr, err)
}

func (*server) StartedWith(context.Context, string) (bool, error) { return true, nil }
func (*server) Close() error                                      { return nil }

func (s *server) FirstBeyond(context.Context, binlog.Position, gtid.Set) (gtid.GTID, error) {
	return s.hidden, nil
}

// site is a cluster with the source db1 and the read-only db2. A method that no refusal needs panics.
type site struct {
	fleet.Stream
	fleet.Host
	Archive
	Rewinder
	*Automatic

	t                    *testing.T
	one, two, three      *server
	settings             meta.Settings
	settingsLock         sync.Mutex // the fleet asks its servers concurrently
	status               stream.Status
	mode                 string // the setting rejoin
	former               roster.Former
	rewind               roster.RewindRecord
	noBackup             bool
	noArchive, judgement error
	catchUp              func()
	// fences means that the request may make db2 read-only before it refuses.
	fences bool
}

func newSite(t *testing.T) *site {
	s := &site{t: t, mode: variable.RejoinRebuild, catchUp: func() {}}
	s.status.Node.Format = formats.Newest
	s.status.Source = stream.Source{UUID: uuidOne, Host: "db1", Port: 3306, Version: "9.7.4"}
	s.status.Executed = s.set(shared)
	f := fleet.New(s, s, func(_ context.Context, to mysqlctl.Server) (mysqlctl.Client, error) {
		if to.Name == "db1" {
			return s.one, nil
		}
		if to.Name == "db3" {
			return s.three, nil
		}
		return s.two, nil
	})
	f.Binlog, _ = binlogWith(t, "DROP TABLE other", new(int))
	t.Cleanup(f.Close)
	s.Automatic = NewAutomatic(NewRejoiner(f, s, s), slog.New(slog.DiscardHandler), nil)
	s.one, s.two = s.add("db1", uuidOne), s.add("db2", uuidTwo)
	s.two.Set("read_only=ON super_read_only=ON rpl_semi_sync_source_enabled=OFF")
	s.former = roster.Former{Had: s.set(shared), File: "binlog.000001", Pos: 100}
	s.rewind = roster.RewindRecord{ID: 1, Server: "db2", UUID: uuidTwo, Step: roster.RewindCopy}
	s.rewind.Plan.Errant = s.set(ownGTID)
	return s
}

func (s *site) add(name, uuid string) *server {
	db := &server{Server: instancetest.MySQL(uuid)}
	db.rows = map[string]string{"AS started": "started|100", "AS logins": "logins|0", "XA RECOVER": "a,b,c,d"}
	db.Executed, db.Grants = shared, db.Grants+", SELECT, EVENT, "+instance.State{}.RewindGrants()
	db.login = mysqlctl.Server{Name: name, Host: name, Port: 3306, User: "u", UUID: uuid}
	s.must(s.fleet.Store.AddServer(s.t.Context(), db.login))
	return db
}

func (s *site) Settings() meta.Settings {
	s.settingsLock.Lock()
	defer s.settingsLock.Unlock()
	return s.settings
}

func (s *site) Status() stream.Status      { return s.status }
func (s *site) Source() string             { return "db1:3306" }
func (s *site) Link() fleet.Link           { return fleet.Link{} }
func (s *site) Nodes() []mysqlctl.Node     { return nil }
func (s *site) Variables() variable.Values { return variable.Values{Rejoin: s.mode} }
func (s *site) Ready() error               { return s.noArchive }
func (s *site) HasTestedBackup() bool      { return !s.noBackup }

func (s *site) CatchUp(context.Context) error {
	s.catchUp()
	return nil
}

func (s *site) FindGTID(context.Context, gtid.GTID) (stream.Place, error) {
	return stream.Place{Executed: s.status.Executed}, nil
}

func (s *site) Judge(context.Context, mysqlctl.Server, gtid.Set, []byte) (mysqlctl.RewindPlan, error) {
	return s.rewind.Plan, s.judgement
}

func (s *site) ChangeSettings(_ context.Context, _ uint64, values roster.Change) error {
	s.settingsLock.Lock()
	defer s.settingsLock.Unlock()
	next := roster.Change{}
	maps.Copy(next, s.settings.Values)
	for key, value := range values {
		next[key] = value
		if value == nil {
			delete(next, key)
		}
	}
	s.settings = meta.Settings{Revision: s.settings.Revision + 1, Values: next}
	return nil
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) set(text string) gtid.Set {
	set, err := gtid.ParseAnySet(text)
	s.must(err)
	return set
}

func (s *site) put(key string, value any) {
	s.must(s.ChangeSettings(s.t.Context(), 0, roster.Change{key: meta.Encode(value)}))
}

// conn returns a connection to db2. A server never closes it.
func (s *site) conn() (conn mysqlctl.Conn) {
	s.must(s.fleet.Dial.On(s.t.Context(), s.two.login, func(c mysqlctl.Conn) error {
		conn = c
		return nil
	}))
	return conn
}

func (s *site) state() instance.State {
	st, err := instance.Need(s.t.Context(), s.two, instance.Settings|instance.GTIDs|instance.Channels)
	s.must(err)
	return st
}

// cases has the cause of each refusal, by a part of its text.
type cases map[string]func(*site)

// refuses checks that a request is refused in each case, and that it has changed no server.
func refuses(t *testing.T, request func(*site) error, all cases) {
	for want, cause := range all {
		t.Run(want, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := newSite(t)
				cause(s)
				if err := request(s); err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v", err)
				}
				s.unchanged()
			})
		})
	}
}

func (s *site) unchanged() {
	for _, sql := range s.two.changes {
		if !s.fences || !fencing.MatchString(sql) {
			s.t.Errorf("db2 got %s", sql)
		}
	}
	if len(s.one.changes) > 0 {
		s.t.Errorf("db1 got %q", s.one.changes)
	}
}

// maria makes db2 a MariaDB.
func (s *site) maria() {
	s.two.Server = instancetest.MariaDB("2").Set("read_only=ON rpl_semi_sync_master_enabled=OFF")
	s.two.Executed, s.two.Last, s.status.Executed = "0-1-5", "0-1-5", s.set("0-1-5")
	s.two.login.UUID = instance.MariaUUID("2")
	s.put(roster.ServerPrefix+"db2", s.two.login)
}
