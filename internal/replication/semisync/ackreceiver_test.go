package semisync

import (
	"encoding/binary"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/settings/acking"
	kitwait "kingbus/test/kit/wait"
)

// files is a Binlog with files but without transactions.
type files map[string]uint32

func (f files) FileNumber(name string) (uint32, bool) { n, ok := f[name]; return n, ok }
func (files) Executed() gtid.Set                      { return gtid.Set{} }
func (files) Ends() (last, end binlog.Position)       { return last, end }

func ackPacket(file string, pos uint64) []byte {
	return append(binary.LittleEndian.AppendUint64([]byte{magic}, pos), file...)
}

// newDump begins a dump of a semi-sync replica.
func newDump(t *testing.T, s *AckReceiver, uuid string, from binlog.Position) *hook.Dump {
	t.Helper()
	d := &hook.Dump{
		Session:  7,
		ServerID: 9,
		UUID:     uuid,
		Address:  "1.2.3.4:5",
		From:     from,
		Variable: func(name string) string {
			return map[string]string{"rpl_semi_sync_replica": "1"}[name]
		},
		Acknowledged: func(binlog.Position) {},
	}
	observe, err := s.Start(d)
	if err != nil || observe == nil {
		t.Fatalf("start: %v, %v", observe, err)
	}
	if h := s.Header(d); len(h) != headerSize || h[0] != magic || h[1] != 0 {
		t.Fatalf("header %x", h)
	}
	return d
}

// sent sends an event, and reports whether it asks for an acknowledgement.
func sent(t *testing.T, s *AckReceiver, d *hook.Dump, p binlog.Position) bool {
	t.Helper()
	e := hook.Sending{At: p, Header: []byte{magic, 0}, Stored: true}
	if err := s.BeforeSend(d, &e); err != nil {
		t.Fatal(err)
	}
	if asks := e.Header[1]&flagAsk != 0; asks != e.Restart {
		t.Errorf("the event asks: %v, packets are counted anew: %v", asks, e.Restart)
	}
	if e.Asked != e.Restart {
		t.Error("the event asks, and nobody is told")
	}
	return e.Restart
}

// TestHostileAcks: kingbus refuses acknowledgements for positions that were never sent, and for
// files that do not exist. MySQL accepts them, and its guarantee is then void.
func TestHostileAcks(t *testing.T) {
	s := NewAckReceiver(
		acking.WaitSettings{Enabled: true, Timeout: time.Hour, Replicas: 1, NoReplica: true},
		files{"b.000001": 1, "b.000002": 2},
		slog.New(slog.DiscardHandler),
	)
	defer s.Close()
	d := newDump(t, s, "u", at("b.000001", 4))
	s.AfterCommit(hook.Commit{Count: 1, At: at("b.000001", 300)})
	if sent(t, s, d, at("b.000001", 150)) || !sent(t, s, d, at("b.000001", 300)) {
		t.Error("the event at the end of the transaction asks, and no other")
	}
	s.AfterCommit(hook.Commit{Count: 1, At: at("b.000001", 500)}) // not sent yet
	var told []binlog.Position
	d.Acknowledged = func(at binlog.Position) { told = append(told, at) }
	refused := uint64(0)
	for name, packet := range map[string][]byte{
		"empty":             {},
		"another command":   {3, 'S', 'E', 'L'},
		"only the magic":    {magic},
		"no name":           ackPacket("", 300),
		"ahead":             ackPacket("b.000001", 301),
		"what waits":        ackPacket("b.000001", 500),
		"far ahead":         ackPacket("b.000001", 1<<63),
		"the next file":     ackPacket("b.000002", 4),
		"no such file":      ackPacket("b.999999", 4),
		"with a path":       ackPacket("./b.000001", 300),
		"a very long name":  ackPacket(strings.Repeat("b", 511), 300),
		"a name too long":   ackPacket(strings.Repeat("b", 600), 300),
		"a name with a NUL": ackPacket("b.000001\x00x", 300),
	} {
		s.Received(d, packet)
		refused++
		if s.Status().Refused != refused || s.Status().YesTx != 0 {
			t.Errorf("%s: %+v", name, s.Status())
			refused = s.Status().Refused
		}
	}
	s.Received(d, ackPacket("b.000001", 299))
	if st := s.Status(); st.YesTx != 0 || st.Replies != 1 {
		t.Errorf("one byte short: %+v", st)
	}
	s.Received(d, ackPacket("b.000001\x00", 300))
	if st := s.Status(); st.YesTx != 1 || st.Waiting != 1 || st.Clients != 1 || !st.On {
		t.Errorf("the right one: %+v", st)
	}
	if want := []binlog.Position{at("b.000001", 299), at("b.000001", 300)}; !slices.Equal(told, want) {
		t.Errorf("acknowledged: %v, want %v", told, want)
	}
	// The replica connects again before its old connection has ended, and has more transactions.
	again := newDump(t, s, "u", at("b.000001", 500))
	s.Stop(d)
	if st := s.Status(); st.YesTx != 2 || st.Clients != 1 {
		t.Errorf("what its request contains: %+v", st)
	}
	s.Stop(again)
	if st := s.Status(); st.Clients != 0 {
		t.Errorf("after its end: %+v", st)
	}
	if observe, err := s.Start(&hook.Dump{Variable: func(string) string { return "" }}); observe != nil || err != nil {
		t.Errorf("a replica that does not ask for it is observed: %v, %v", observe, err)
	}
}

// growing is a Binlog with two files, and the ends that it reports.
type growing struct {
	files
	last, end binlog.Position
}

func (g *growing) Ends() (last, end binlog.Position) { return g.last, g.end }

// TestAsks: only the ends of transactions ask for an acknowledgement, also if they are sent before
// AfterCommit is called. Events between files do not ask. After the last transaction, a heartbeat asks
// if the replica was not asked since.
func TestAsks(t *testing.T) {
	for _, chained := range []bool{false, true} {
		b := &growing{files: files{"b.000001": 1, "b.000002": 2}}
		settings := acking.WaitSettings{Enabled: !chained, Timeout: time.Hour, Replicas: 1, NoReplica: true}
		s := NewAckReceiver(settings, b, slog.New(slog.DiscardHandler))
		defer s.Close()
		s.Tell(func(string, binlog.Position) {})
		s.Configure(settings, chained)
		s.Begin(at("b.000001", 100))
		d := newDump(t, s, "u", at("b.000001", 100))
		heartbeat := func(p binlog.Position) bool {
			e := hook.Sending{At: p, Header: []byte{magic, 0}}
			if err := s.BeforeSend(d, &e); err != nil {
				t.Fatal(err)
			}
			return e.Asked
		}
		commit := func(p binlog.Position) { s.AfterCommit(hook.Commit{Count: 1, At: p}) }
		b.last, b.end = at("b.000001", 300), at("b.000001", 340) // a ROTATE event follows the transaction
		for _, step := range []struct {
			what     string
			asks     bool
			expected bool
		}{
			{"a heartbeat at the beginning", heartbeat(at("b.000001", 100)), false},
			{"a GTID event", sent(t, s, d, at("b.000001", 150)), false},
			{"the end of a transaction", sent(t, s, d, at("b.000001", 300)), true},
			{"a ROTATE event", sent(t, s, d, at("b.000001", 340)), false},
			{"the next file", heartbeat(at("b.000002", 4)), false},
			{"its beginning", sent(t, s, d, at("b.000002", 157)), false},
		} {
			if step.asks != step.expected {
				t.Errorf("chained %v: %s asks: %v", chained, step.what, step.asks)
			}
		}
		commit(at("b.000001", 300))
		commit(at("b.000002", 400))
		b.last, b.end = at("b.000002", 600), at("b.000002", 600)
		for _, step := range []struct {
			what     string
			asks     bool
			expected bool
		}{
			{"a GTID event after a commit", sent(t, s, d, at("b.000002", 200)), false},
			{"an end", sent(t, s, d, at("b.000002", 400)), true},
			// The replica has the last transaction already, so it gets only a heartbeat.
			{"a heartbeat for a transaction that was left out", heartbeat(at("b.000002", 600)), true},
			{"the next heartbeat", heartbeat(at("b.000002", 600)), false},
		} {
			if step.asks != step.expected {
				t.Errorf("chained %v: %s asks: %v", chained, step.what, step.asks)
			}
		}
	}
}

// TestHaveAll: a replica that has acknowledged the last transaction has everything up to the end of
// the stream. A leader that has just started may wait for that position.
func TestHaveAll(t *testing.T) {
	b := &growing{files: files{"b.000001": 1, "b.000002": 2}}
	s := NewAckReceiver(acking.WaitSettings{}, b, slog.New(slog.DiscardHandler))
	defer s.Close()
	s.Tell(func(string, binlog.Position) {})
	s.Configure(acking.WaitSettings{}, true)
	newDump(t, s, "all", at("b.000001", 300))
	newDump(t, s, "less", at("b.000001", 299))
	b.last, b.end = at("b.000001", 300), at("b.000002", 157)
	if have := s.Have(); have["all"] != b.end || have["less"] != at("b.000001", 299) {
		t.Errorf("%v", have)
	}
}

// TestPartial: a replica with table grants gets its headers, but not even its request acknowledges anything.
func TestPartial(t *testing.T) {
	s := NewAckReceiver(acking.WaitSettings{}, files{"b.000001": 1}, slog.New(slog.DiscardHandler))
	defer s.Close()
	s.Tell(func(string, binlog.Position) {})
	s.Configure(acking.WaitSettings{}, true)
	d := *newDump(t, s, "whole", at("b.000001", 300))
	d.UUID, d.Partial = "partial", true
	if observer, err := s.Start(&d); observer != nil || err != nil || s.Header(&d) == nil || len(s.Have()) != 1 {
		t.Errorf("observed: %v, %v, header %x, acknowledged: %v", observer != nil, err, s.Header(&d), s.Have())
	}
}

// TestTimeout: the source falls back by itself when the timeout has passed.
func TestTimeout(t *testing.T) { synctest.Test(t, testTimeout) }

func testTimeout(t *testing.T) {
	s := NewAckReceiver(
		acking.WaitSettings{Enabled: true, Timeout: 20 * time.Millisecond, Replicas: 1, NoReplica: true},
		files{"b.000001": 1},
		slog.New(slog.DiscardHandler),
	)
	defer s.Close()
	for range 3 {
		s.AfterCommit(hook.Commit{Count: 2, At: at("b.000001", 300)})
	}
	time.Sleep(19 * time.Millisecond)
	synctest.Wait()
	if st := s.Status(); !st.On {
		t.Fatalf("it has fallen back before the timeout: %+v", st)
	}
	kitwait.For(t, "the fallback", func() error {
		return kitwait.That(!s.Status().On, "it still waits: %+v", s.Status())
	})
	if st := s.Status(); st.NoTx != 6 || st.NoTimes != 1 || st.Waiting != 0 {
		t.Errorf("%+v", st)
	}
	s.Close()
}

func FuzzParseAck(f *testing.F) {
	f.Add(ackPacket("b.000001", 300))
	f.Add([]byte{magic, 1})
	s := &AckReceiver{binlog: files{"b.000001": 1}}
	f.Fuzz(func(t *testing.T, b []byte) {
		_, p, err := s.parseAck(b)
		if err == nil && (b[0] != magic || p.file != 1 || p.pos != binary.LittleEndian.Uint64(b[1:])) {
			t.Errorf("%x became %v", b, p)
		}
	})
}

// TestNames: a client can send any name. Only a limited part of it is kept, and the case of a uuid
// does not matter.
func TestNames(t *testing.T) {
	s := NewAckReceiver(acking.WaitSettings{}, files{"b.000001": 1}, slog.New(slog.DiscardHandler))
	defer s.Close()
	s.Tell(func(string, binlog.Position) {})
	s.Configure(acking.WaitSettings{}, true)
	const uuid = "aaaaaaaa-1111-2222-3333-444444444444"
	begin := at("b.000001", 4)
	for _, name := range []string{"", strings.Repeat("u", 1<<20), strings.ToUpper(uuid), uuid} {
		newDump(t, s, name, begin)
	}
	if have := s.Have(); len(have) != 2 || have["server id 9"] != begin || have[uuid] != begin {
		t.Errorf("%v", have)
	}
}

// stored is a Binlog with transactions.
type stored struct {
	growing
	executed gtid.Set
}

func (s *stored) Executed() gtid.Set { return s.executed }

// TestRequestAcknowledges: a replica's request says what the replica has. With GTIDs, that is the last
// transaction, or only what is before the requested position.
func TestRequestAcknowledges(t *testing.T) {
	const uuid = "aaaaaaaa-1111-2222-3333-444444444444"
	set := func(text string) gtid.Set {
		s, err := gtid.ParseSet(text)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	last, from := at("b.000001", 300), at("b.000001", 4)
	type has = map[string]binlog.Position
	for name, tc := range map[string]struct {
		dump hook.Dump
		want has
	}{
		"by position":          {hook.Dump{From: from}, has{"server id 9": from}},
		"in a purged file":     {hook.Dump{From: at("b.000000", 4)}, has{}},
		"with everything":      {hook.Dump{GTID: true, Have: set(uuid + ":1-3"), From: from}, has{"server id 9": last}},
		"without the last one": {hook.Dump{GTID: true, Have: set(uuid + ":1-2"), From: from}, has{"server id 9": from}},
	} {
		b := &stored{growing{files{"b.000001": 1}, last, last}, set(uuid + ":1-3")}
		a := NewAckReceiver(acking.WaitSettings{}, b, slog.New(slog.DiscardHandler))
		defer a.Close()
		told := has{}
		a.Tell(func(name string, at binlog.Position) { told[name] = at })
		a.Configure(acking.WaitSettings{}, true)
		a.Begin(last)
		tc.dump.ServerID = 9
		tc.dump.Variable = func(string) string { return "1" }
		if _, err := a.Start(&tc.dump); err != nil {
			t.Fatal(err)
		}
		if have := a.Have(); !maps.Equal(have, tc.want) || !maps.Equal(told, tc.want) {
			t.Errorf("%s: it has %v, and %v was told; want %v", name, have, told, tc.want)
		}
	}
}
