package dump

import (
	"errors"
	"log/slog"
	"net"
	"testing"
	"time"

	"kingbus/internal/base/budget"
	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
)

const sourceUUID = "11111111-2222-3333-4444-555555555555"

func mustSet(t testing.TB, text string) gtid.Set {
	t.Helper()
	s, err := gtid.ParseSet(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// tally counts what is sent.
type tally struct {
	hook.NoTransmission
	events, stored int
}

func (y *tally) AfterSend(_ *hook.Dump, e *hook.Sending) error {
	y.events++
	if e.Stored {
		y.stored++
	}
	return nil
}

// sink is a connection that accepts everything.
type sink struct{ net.Conn }

func (sink) Write(p []byte) (int, error)      { return len(p), nil }
func (sink) SetWriteDeadline(time.Time) error { return nil }
func (sink) Close() error                     { return nil }

// madeChunk returns a chunk from the middle of a file: n transactions of the given size each.
func madeChunk(t testing.TB, n, size int) stream.Chunk {
	t.Helper()
	u, err := gtid.ParseUUID(sourceUUID)
	if err != nil {
		t.Fatal(err)
	}
	w := &binlogtest.Writer{UUID: u, ServerID: 7, Time: 1700000000, Checksum: binlog.ChecksumCRC32}
	pos := uint64(binlog.MagicSize + len(w.Begin(nil)))
	var data []byte
	for range n {
		data = w.Transaction(data, size)
	}
	return stream.Chunk{File: "binlog.000001", Pos: pos, Data: data, More: true}
}

// counting is a connection that counts what reaches the client.
type counting struct {
	sink
	bytes *int
}

func (c counting) Write(p []byte) (int, error) { *c.bytes += len(p); return len(p), nil }

// TestSentBeforeSkipped: a replica lacks one old transaction, and has all later ones. It gets that
// transaction at once, not after kingbus has skipped the rest of the binlog.
func TestSentBeforeSkipped(t *testing.T) {
	all, one := madeChunk(t, 1000, 300), madeChunk(t, 1, 300)
	got := 0
	d := sinkSender(Request{ServerID: 1, GTID: true, Have: mustSet(t, sourceUUID+":2-1000")})
	d.client.Conn = &wire.Session{Conn: wire.NewConn(counting{bytes: &got}, 0, 0)}
	d.at.pos = one.Pos
	if err := d.chunk(one); err != nil {
		t.Fatal(err)
	}
	rest := all
	rest.Pos, rest.Data = one.Pos+uint64(len(one.Data)), all.Data[len(one.Data):]
	if err := d.chunk(rest); err != nil {
		t.Fatal(err)
	}
	if got < len(one.Data) {
		t.Errorf("the client has %d bytes after the first skipped chunk, want the %d of its transaction",
			got, len(one.Data))
	}
}

func sinkSender(r Request) *Dump {
	return &Dump{
		server: &Server{},
		binlog: &oneFile{},
		client: Client{
			Conn:   &wire.Session{Conn: wire.NewConn(sink{}, 0, 0)},
			Memory: budget.New(0).Client(),
			Log:    slog.New(slog.DiscardHandler),
		},
		req:      request{Request: r, period: time.Hour},
		serverID: 1,
		header:   []byte{0},
		at:       place{file: "binlog.000001", checksum: binlog.ChecksumCRC32, types: 42},
		sentAt:   time.Now(),
	}
}

// TestSenderAllocates: sending an event allocates nothing.
func TestSenderAllocates(t *testing.T) {
	c := madeChunk(t, 100, 300)
	c.Data = withFlags(c.Data, marked, binlog.ChecksumCRC32)
	have := mustSet(t, sourceUUID+":1-50") // with one heartbeat in between
	for name, req := range map[string]Request{
		"position": {ServerID: 1},
		"gtid":     {ServerID: 1, GTID: true, Have: have},
	} {
		t.Run(name, func(t *testing.T) {
			d := sinkSender(req)
			d.at.marks = req.GTID
			got := testing.AllocsPerRun(20, func() {
				d.at.pos = c.Pos
				if err := d.chunk(c); err != nil {
					t.Fatal(err)
				}
			})
			if got > 2 { // of 400 events
				t.Errorf("%.0f allocations for a chunk of 400 events", got)
			}
		})
	}
}

func BenchmarkSender(b *testing.B) {
	for name, flags := range map[string]byte{"plain": 0, "marked": marked} {
		b.Run(name, func(b *testing.B) {
			c := madeChunk(b, 300, 300)
			c.Data = withFlags(c.Data, flags, binlog.ChecksumCRC32)
			d := sinkSender(Request{ServerID: 1, GTID: true})
			d.at.marks = true
			b.SetBytes(int64(len(c.Data)))
			for b.Loop() {
				d.at.pos = c.Pos
				if err := d.chunk(c); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// TestSkippedHeartbeats: if all events belong to transactions that the replica has, it gets one
// heartbeat in each period.
func TestSkippedHeartbeats(t *testing.T) {
	c := madeChunk(t, 10, 300)
	var seen tally
	d := sinkSender(Request{ServerID: 1, GTID: true, Have: mustSet(t, sourceUUID+":1-10")})
	d.observed.Store(&observation{by: []hook.Transmission{&seen}, head: []byte{0}, parts: [][]byte{nil}})
	d.at.pos, d.req.period = c.Pos, time.Nanosecond
	if err := d.chunk(c); err != nil {
		t.Fatal(err)
	}
	if n := seen.events; n != 40 || seen.stored != 0 ||
		d.skip.owed != 0 { // one for each event, because the period has passed each time
		t.Errorf("%d heartbeats, %d events, the last one still owed: %d", n, seen.stored, d.skip.owed)
	}
	var none tally
	d = sinkSender(Request{ServerID: 1, GTID: true, Have: mustSet(t, sourceUUID+":1-10")})
	d.observed.Store(&observation{by: []hook.Transmission{&none}, head: []byte{0}, parts: [][]byte{nil}})
	d.at.pos = c.Pos
	if err := d.chunk(c); err != nil {
		t.Fatal(err)
	}
	if want := c.Pos + uint64(len(c.Data)); none.events != 0 || d.skip.owed != want {
		t.Errorf("%d heartbeats, owed %d, want 0 and %d", none.events, d.skip.owed, want)
	}
}

// TestAnonymous: a replica that requested the binlog by GTID cannot get an anonymous transaction.
func TestAnonymous(t *testing.T) {
	c := madeChunk(t, 1, 100)
	c.Data[4] = byte(binlog.TypeAnonymousGTID)
	d := sinkSender(Request{ServerID: 1, GTID: true})
	d.at.pos = c.Pos
	var f *fatalError
	if err := d.chunk(c); !errors.As(err, &f) {
		t.Errorf("got %v, want a fatal error", err)
	}
}
