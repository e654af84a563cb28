package source

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/stream"
)

// replies answers each statement that contains a key. A value is an error, or rows of words; the first row
// has the names of the columns.
type replies map[string]any

func (r replies) Query(_ context.Context, sql string) (*wire.Result, error) {
	res := &wire.Result{}
	for key, reply := range r {
		if !strings.Contains(sql, key) {
			continue
		}
		if err, ok := reply.(error); ok {
			return nil, err
		}
		for i, line := range strings.Split(reply.(string), "\n") {
			var row [][]byte
			for word := range strings.SplitSeq(line, ",") {
				row = append(row, []byte(word))
				if i == 0 {
					res.Columns = append(res.Columns, wire.Column{Name: word})
				}
			}
			if i > 0 {
				res.Rows = append(res.Rows, row)
			}
		}
	}
	return res, nil
}

// repliesOf gives replies the dialect of a server.
type repliesOf struct {
	replies
	maria bool
}

func (r repliesOf) MariaDB() bool { return r.maria }

func TestUpstream(t *testing.T) {
	const (
		mysql, maria = "8.4.2", "11.8.9-MariaDB"
		modern       = "Source_Host,Source_Port,Source_Server_Id,Replica_IO_Running,Replica_SQL_Running," +
			"Seconds_Behind_Source,Channel_Name\n"
		former = "Master_Host,Master_Port,Master_Server_Id,Slave_IO_Running,Slave_SQL_Running," +
			"Seconds_Behind_Master,Connection_name\n"
		group  = "n,v\ngroup_replication_group_name,g"
		galera = "n,v\nwsrep_on,ON\nwsrep_provider,/g.so"
	)
	channels := func(rows string) replies { return replies{"SHOW REPLICA STATUS": modern + rows} }
	member := func(place string, lag any) replies {
		return replies{"VARIABLES": group, "group_members": "state,minority\n" + place, "by_worker": lag}
	}
	denied := wire.Errorf(wire.ErTableAccessDenied, "no")
	node := func(status, state string) replies {
		return replies{"VARIABLES": galera, "GLOBAL STATUS": "n,v\nwsrep_cluster_status," + status +
			"\nwsrep_local_state_comment," + state}
	}
	for name, c := range map[string]struct {
		version string
		replies replies
		stopped bool
		lag     time.Duration
		text    string // in what the sight says; "" if it must say nothing
	}{
		"primary":      {mysql, nil, false, 0, ""},
		"current":      {mysql, channels("db0,3306,1,Yes,Yes,5,"), false, 0, ""},
		"lags":         {mysql, channels("a,1,1,Yes,Yes,90,a\nb,1,2,Yes,Yes,6,b"), false, 90 * time.Second, "a:1"},
		"stopped":      {mysql, channels("a,1,1,Yes,Yes,0,a\nb,1,2,Yes,No,,b"), true, 0, "ALL FOR CHANNEL 'b'"},
		"connecting":   {mysql, channels("db0,3306,1,Connecting,Yes,,"), true, 0, "has no connection"},
		"from kingbus": {mysql, channels("k1,3307,77,No,No,,"), false, 0, ""},
		"5.6": {
			"5.6.51", replies{"SHOW SLAVE STATUS": former + "a,1,1,No,No,,"}, true, 0, "STOP SLAVE; RESET",
		},
		"5.7":     {"5.7.44", replies{"SHOW SLAVE STATUS": former + "a,1,1,No,No,,"}, true, 0, "SLAVE ALL FOR CH"},
		"MariaDB": {maria, replies{"ALL SLAVES": former + "a,1,1,No,Yes,,x"}, true, 0, "RESET SLAVE 'x' ALL"},
		"MariaDB, no grant": {
			maria, replies{"ALL SLAVES": wire.Errorf(wire.ErSpecificAccessDenied, "no")}, false, 0, "SLAVE MONITOR",
		},
		"member":           {mysql, member("ONLINE,0", "age\n"), false, 0, ""},
		"member that lags": {mysql, member("ONLINE,0", "age\n20"), false, 20 * time.Second, "behind its group"},
		"member that left": {mysql, member("ERROR,0", denied), true, 0, "not an online member"},
		"minority":         {mysql, member("ONLINE,1", denied), true, 0, "majority"},
		"member, no grant": {mysql, replies{"VARIABLES": group, "group_members": denied}, false, 0, "GRANT SELECT"},
		"lag, no grant":    {mysql, member("ONLINE,0", denied), false, 0, "GRANT SELECT"},
		"synced":           {maria, node("Primary", "Synced"), false, 0, ""},
		"desynced":         {maria, node("Primary", "Donor/Desynced"), true, 0, "Donor/Desynced"},
		"not primary":      {maria, node("non-Primary", "Initialized"), true, 0, "primary component"},
		"no provider":      {maria, replies{"VARIABLES": "n,v\nwsrep_on,ON\nwsrep_provider,none"}, false, 0, ""},
	} {
		talk := upstreamTalk{c: repliesOf{c.replies, c.version == maria}, version: c.version, user: "repl", own: 77}
		err := talk.ask(t.Context())
		said := talk.reason + talk.action + talk.unknown + talk.grant
		if err != nil || talk.stopped != c.stopped || talk.lag != c.lag || !strings.Contains(said, c.text) ||
			(said == "") != (c.text == "") {
			t.Errorf("%s: got %+v, %v", name, talk.sight, err)
		}
	}
}

// timedStream has one transaction, which was committed at the time last.
type timedStream struct {
	settings  meta.Settings
	last, now time.Time
}

func (s *timedStream) Settings() meta.Settings { return s.settings }

func (s *timedStream) ChangeSettings(_ context.Context, _ uint64, values map[string]json.RawMessage) error {
	s.settings.Revision++
	s.settings.Values = maps.Clone(values)
	return nil
}

func (s *timedStream) Timestamp(w stream.When) (t, now time.Time) {
	for t = s.now; stream.At(t) != w && t.Unix() > 0; { // When does not show its time
		t = t.Add(-time.Second)
	}
	return t, s.now
}

func (s *timedStream) Find(context.Context, stream.Target) (stream.Place, error) {
	return stream.Place{Time: s.last}, nil
}

func second(n int64) time.Time { return time.Unix(n, 0).UTC() }

// TestCertainTime: the last certain time stays where the source was last seen current. Without such a look,
// it is right after the last transaction.
func TestCertainTime(t *testing.T) {
	s := &timedStream{last: second(50)}
	w := NewWitness(s, slog.New(slog.DiscardHandler), nil)
	stopped, lags := sight{stopped: true, reason: "stopped"}, sight{lag: 30 * time.Second, reason: "lags"}
	var u Upstream
	for i, c := range []struct {
		now     int64
		seen    sight
		certain time.Time
	}{
		{100, stopped, second(50).Add(time.Microsecond)},
		{110, lags, second(80)},
		{120, stopped, second(80)},
		{130, sight{}, second(130)},
		{140, stopped, second(130)},
		{150, stopped, second(130)},
		{160, sight{unknown: "no grant"}, time.Time{}},
	} {
		if u = w.conclude(t.Context(), u, c.seen, second(c.now)); !u.Certain.Equal(c.certain) {
			t.Errorf("look %d: got %+v, want %v", i, u, c.certain)
		}
	}
}

// TestCurrentUntil: a source that replicates counts as current only until the last look.
func TestCurrentUntil(t *testing.T) {
	w := NewWitness(&timedStream{}, slog.New(slog.DiscardHandler), nil)
	for _, c := range []struct {
		last *witnessed
		want time.Time
	}{
		{nil, time.Time{}},
		{&witnessed{upstream: Upstream{Certain: second(90)}}, second(100)},
		{&witnessed{replicates: true, upstream: Upstream{Certain: second(90)}}, second(90)},
		{&witnessed{replicates: true, upstream: Upstream{Certain: second(110)}}, second(100)},
	} {
		w.worked.Store(c.last)
		if got := w.CurrentUntil(second(100)); !got.Equal(c.want) {
			t.Errorf("after %+v: got %v, want %v", c.last, got, c.want)
		}
	}
}

// TestRecordOfLag: a delayed replica does not change the settings at each look.
func TestRecordOfLag(t *testing.T) {
	s := &timedStream{}
	w := NewWitness(s, slog.New(slog.DiscardHandler), nil)
	for now := int64(3600); now < 7200; now += 10 {
		if err := w.record(t.Context(), Upstream{Stale: "lags", Certain: second(now - 3600)}, second(now)); err != nil {
			t.Fatal(err)
		}
	}
	if s.settings.Revision != 10 {
		t.Errorf("%d changes in an hour, want 10", s.settings.Revision)
	}
	if err := w.record(t.Context(), Upstream{}, second(7200)); err != nil || w.Upstream() != (Upstream{}) {
		t.Errorf("after the repair: %+v, %v", w.Upstream(), err)
	}
}

func TestVouch(t *testing.T) {
	stale := Upstream{Stale: "stopped", Certain: second(500)}
	for name, c := range map[string]struct {
		stored   Upstream
		present  *Upstream // nil: the source does not answer
		at       int64
		original int64 // of the next transaction; 0: none
		refused  bool
	}{
		"current":              {Upstream{}, &Upstream{}, 990, 0, false},
		"before the stop":      {stale, &stale, 500, 0, false},
		"after the stop":       {stale, &stale, 501, 0, true},
		"has just stopped":     {Upstream{}, &stale, 990, 0, true},
		"was just repaired":    {stale, &Upstream{}, 600, 0, false},
		"stale, and then lost": {stale, nil, 600, 0, true},
		"lagged then":          {Upstream{}, &Upstream{}, 600, 594, true},
		"lagged a little":      {Upstream{}, &Upstream{}, 600, 595, false},
	} {
		s := &timedStream{now: second(1000)}
		s.settings.Values = map[string]json.RawMessage{UpstreamKey: meta.Encode(c.stored)}
		w := NewWitness(s, slog.New(slog.DiscardHandler), func(context.Context) (Upstream, error) {
			if c.present == nil {
				return Upstream{}, ErrNotFollowed
			}
			return *c.present, nil
		})
		var place stream.Place
		if c.original != 0 {
			place.Next.Original = second(c.original)
		}
		if err := w.Vouch(t.Context(), stream.At(second(c.at)), place); errors.Is(err, ErrStale) != c.refused {
			t.Errorf("%s: got %v, want refused = %v", name, err, c.refused)
		}
	}
}

// lookAt returns the state of a source after a look at it, at the time now.
func lookAt(t *testing.T, w *Witness, was Upstream, version string, r replies, now int64) Upstream {
	t.Helper()
	talk := upstreamTalk{c: repliesOf{r, strings.Contains(version, "MariaDB")}, version: version, user: "repl"}
	if err := talk.ask(t.Context()); err != nil {
		t.Fatal(err)
	}
	return w.conclude(t.Context(), was, talk.sight, second(now))
}

// TestSilentBreak: a replica notices a broken network only after its timeout, and reports no lag until then.
func TestSilentBreak(t *testing.T) {
	const columns = "Source_Host,Source_Port,Source_Server_Id,Replica_IO_Running,Replica_SQL_Running," +
		"Seconds_Behind_Source\n"
	for name, c := range map[string]struct {
		variable, state string
		certain         int64
	}{
		"disconnected":         {"replica_net_timeout,60", "Connecting,Yes,", 940},
		"with the former name": {"slave_net_timeout,5", "Connecting,Yes,", 995},
		"stopped by hand":      {"replica_net_timeout,60", "No,No,", 1000},
	} {
		w := NewWitness(&timedStream{last: second(900)}, slog.New(slog.DiscardHandler), nil)
		var u Upstream
		for i, state := range []string{"Yes,Yes,0", c.state, c.state} {
			r := replies{"VARIABLES": "n,v\n" + c.variable, "SHOW REPLICA STATUS": columns + "db0,3306,1," + state}
			u = lookAt(t, w, u, "8.4.2", r, int64(1000+10*i))
		}
		if !u.Certain.Equal(second(c.certain)) {
			t.Errorf("%s: certain until %d, want %d", name, u.Certain.Unix(), c.certain)
		}
	}
}

// TestVouchWithoutPrivilege: if kingbus may not see whether a replica or a member still gets transactions, only a later
// transaction proves a time. A primary needs no proof.
func TestVouchWithoutPrivilege(t *testing.T) {
	const mysql, maria = "8.4.2", "11.8.9-MariaDB"
	denied := wire.Errorf(wire.ErSpecificAccessDenied, "no")
	hidden := func(variables string) replies { return replies{"ALL SLAVES": denied, "VARIABLES": "n,v\n" + variables} }
	group := replies{"VARIABLES": "n,v\ngroup_replication_group_name,g", "group_members": denied}
	for name, c := range map[string]struct {
		version string
		replies replies
		refused bool
	}{
		"member":              {mysql, group, true},
		"revoked at MySQL":    {mysql, replies{"REPLICA STATUS": denied}, true},
		"replica":             {maria, hidden("gtid_slave_pos,0-1-5\ngtid_binlog_pos,0-1-5\nread_only,OFF"), true},
		"replica with writes": {maria, hidden("gtid_slave_pos,0-1-5\ngtid_binlog_pos,0-2-6\nread_only,ON"), true},
		"writable replica":    {maria, replies{"ALL SLAVES": denied, "GLOBAL STATUS": "n,v\nSlaves_running,1"}, true},
		"promoted replica":    {maria, hidden("gtid_slave_pos,0-1-5\ngtid_binlog_pos,0-2-6\nread_only,OFF"), false},
		"restored primary":    {maria, hidden("gtid_slave_pos,0-1-5\ngtid_binlog_pos,\nread_only,OFF"), false},
		"read-only primary":   {maria, hidden("gtid_slave_pos,\ngtid_binlog_pos,0-2-6\nread_only,ON"), false},
	} {
		s := &timedStream{now: second(1000)}
		w := NewWitness(s, slog.New(slog.DiscardHandler), func(context.Context) (Upstream, error) {
			return Upstream{}, ErrNotFollowed
		})
		var u Upstream
		for now := int64(100); now < 200; now += 10 {
			u = lookAt(t, w, u, c.version, c.replies, now)
			if err := w.record(t.Context(), u, second(now)); err != nil || s.settings.Revision != 1 {
				t.Fatalf("%s: %d changes of the settings, %v", name, s.settings.Revision, err)
			}
		}
		var place stream.Place
		err := w.Vouch(t.Context(), stream.At(second(600)), place)
		if errors.Is(err, ErrStale) != c.refused || c.refused && !strings.Contains(err.Error(), "GRANT") {
			t.Errorf("%s: got %v, want refused = %v", name, err, c.refused)
		}
		place.Next.GTID = gtid.GTID{SID: gtid.MariaSID(0, 1), GNO: 5}
		if err := w.Vouch(t.Context(), stream.At(second(600)), place); err != nil {
			t.Errorf("%s, before a transaction: %v", name, err)
		}
	}
}
