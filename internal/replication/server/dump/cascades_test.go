package dump

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"

	"kingbus/internal/base/budget"
	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
)

const marked, uncheckedToo = rows.FlagSQLForeignKeys, rows.FlagSQLForeignKeys | rows.FlagNoForeignKeyChecks

// receiver is the client of a dump, and one of its observers.
type receiver struct {
	sink
	hook.NoTransmission
	*testing.T
	d        *Dump
	packets  bytes.Buffer
	sendings []hook.Sending
}

func (r *receiver) Write(p []byte) (int, error) { return r.packets.Write(p) }

func (r *receiver) AfterSend(_ *hook.Dump, e *hook.Sending) error {
	r.sendings = append(r.sendings, *e)
	return nil
}

// newReceiver returns a client that has got the beginning of a file, and the writer of that file.
func newReceiver(t *testing.T, c binlog.Checksum, change func(*Dump)) (*receiver, *binlogtest.Writer) {
	r := &receiver{T: t, d: sinkSender(Request{ServerID: 1, GTID: true})}
	r.d.client.Conn = &wire.Session{Conn: wire.NewConn(r, 0, 0)}
	r.d.req.isServer, r.d.at.pos = true, binlog.MagicSize
	r.d.observed.Store(&observation{by: []hook.Transmission{r}, head: []byte{0}, parts: [][]byte{nil}})
	change(r.d)
	t.Cleanup(r.d.endUnpacking)
	w := &binlogtest.Writer{ServerID: 7, Checksum: c}
	r.send(w.Begin(nil))
	return r, w
}

func asReplica(*Dump) {}

// send sends chunks that end at the cuts, and returns the events that the client gets. The chunks must not change.
func (r *receiver) send(data []byte, cuts ...int) [][]byte {
	r.Helper()
	r.sendings = nil
	shared, from := bytes.Clone(data), 0
	for _, to := range append(cuts, len(data)) {
		c := stream.Chunk{File: onlyFile, Pos: r.d.at.pos, Data: shared[from:to], More: to < len(data)}
		if err := r.d.chunk(c); err != nil {
			r.Fatal(err)
		}
		from = to
	}
	if !bytes.Equal(shared, data) {
		r.Fatal("the dump has changed a chunk")
	}
	return r.received()
}

func (r *receiver) received() (events [][]byte) {
	if err := r.d.client.Conn.Flush(); err != nil {
		r.Fatal(err)
	}
	for r.packets.Len() > 0 {
		h := r.packets.Next(4)
		events = append(events, bytes.Clone(r.packets.Next(int(h[0]) | int(h[1])<<8 | int(h[2])<<16)[1:]))
	}
	return events
}

func split(data []byte) (events [][]byte) {
	for len(data) > 0 {
		h, _ := binlog.ParseHeader(data)
		events, data = append(events, data[:h.Length]), data[h.Length:]
	}
	return events
}

// withFlags returns a copy of some events, whose rows events have further flags.
func withFlags(data []byte, flags byte, c binlog.Checksum) []byte {
	data = bytes.Clone(data)
	for _, ev := range split(data) {
		if h, _ := binlog.ParseHeader(ev); rows.ChangeOf(h.Type) != "" {
			ev[rows.FlagsAt] |= flags
		}
		if c == binlog.ChecksumCRC32 {
			binlog.UpdateChecksum(ev)
		}
	}
	return data
}

func noise(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // it never fails
	return b
}

// compress appends a transaction with a row of some size, and returns the events of its payload, too.
func compress(t *testing.T, w *binlogtest.Writer, size int, flags byte) (data []byte, inner [][]byte) {
	plain := new(binlogtest.Writer).Change(nil, "t", binlog.TypeDeleteRows, noise(size))
	inner = split(withFlags(plain, flags, binlog.ChecksumNone))[1:]
	z, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	events := slices.Concat(inner...)
	return w.Compressed(nil, z.EncodeAll(events, nil), len(events)), inner
}

// TestUnchecked: only servers get other flags, and only in marked events.
func TestUnchecked(t *testing.T) {
	for name, c := range map[string]struct {
		client     func(*Dump)
		flags, got byte
	}{
		"a replica":   {asReplica, marked, uncheckedToo},
		"by position": {func(d *Dump) { d.req.GTID = false }, marked, uncheckedToo},
		"table grants": {func(d *Dump) {
			d.client.Tables = []lexer.TableName{{Schema: "d", Table: "t"}}
			d.partial = newPartial(d)
		}, marked, uncheckedToo},
		"a program":  {func(d *Dump) { d.req.isServer = false }, marked, marked},
		"not marked": {asReplica, 0, 0},
		"a cascade":  {asReplica, uncheckedToo, uncheckedToo},
	} {
		for _, sum := range []binlog.Checksum{binlog.ChecksumCRC32, binlog.ChecksumNone} {
			r, w := newReceiver(t, sum, c.client)
			data := w.Update(w.Replace(nil, "t", 0), "t", noise(5), noise(9))
			got := r.send(withFlags(data, c.flags, sum))
			if want := withFlags(data, c.got, sum); !bytes.Equal(slices.Concat(got...), want) {
				t.Errorf("%s, %s: got\n%x, want\n%x", name, sum, got, split(want))
			}
		}
	}
}

// TestUncheckedInPieces: a chunk can end anywhere in a large event, also in its checksum.
func TestUncheckedInPieces(t *testing.T) {
	const sum = binlog.ChecksumCRC32
	r, w := newReceiver(t, sum, asReplica)
	for back := range 7 {
		data := w.Change(nil, "t", binlog.TypeDeleteRows, noise(3*binlog.MaxWhole))
		end := len(data) - len(split(data)[4])
		got := r.send(withFlags(data, marked, sum), 2*binlog.MaxWhole, end-back-1, end-back)
		if !bytes.Equal(slices.Concat(got...), withFlags(data, uncheckedToo, sum)) || len(r.sendings) != 5 {
			t.Errorf("cut %d bytes before the end: wrong events, of which %d were observed", back, len(r.sendings))
		}
	}
}

// TestUnpacked: a replica gets the events of a marked payload. Only the last one ends the transaction, and each
// observer learns the position that the replica has counted.
func TestUnpacked(t *testing.T) {
	r, w := newReceiver(t, binlog.ChecksumCRC32, asReplica)
	counted := r.d.at.pos
	for _, size := range []int{10, 3 * binlog.MaxWhole, 10} {
		data, inner := compress(t, w, size, marked)
		var cuts []int
		if size > binlog.MaxWhole {
			cuts = []int{2 * binlog.MaxWhole, len(data) - 2}
		}
		got := r.send(data, cuts...)
		if len(got) != 1+len(inner) || len(r.sendings) != len(got) {
			t.Fatalf("got %d events, and observed %d", len(got), len(r.sendings))
		}
		counted += uint64(len(slices.Concat(got...)))
		for i, ev := range got[1:] {
			want := withFlags(inner[i], uncheckedToo, binlog.ChecksumNone)[binlog.HeaderSize:]
			h, _ := binlog.ParseHeader(ev)
			if !binlog.VerifyChecksum(ev) || !bytes.Equal(ev[binlog.HeaderSize:len(ev)-4], want) ||
				uint64(h.LogPos) != w.Pos {
				t.Errorf("size %d: the event %s is wrong", size, h.Type)
			}
			if ends := r.sendings[1+i].At.Pos == w.Pos; ends != (h.Type == binlog.TypeXID) {
				t.Errorf("size %d: %s ends the transaction: %t", size, h.Type, ends)
			}
		}
		if last := r.sendings[len(inner)]; last.At.Pos+uint64(last.Ahead) != counted {
			t.Errorf("size %d: the replica has counted %d, but the observer gets %+v", size, counted, last)
		}
	}
}

// TestStaysPacked: some clients and payloads need no unpacking, or do not allow it.
func TestStaysPacked(t *testing.T) {
	for name, c := range map[string]struct {
		client func(*Dump)
		flags  byte
	}{
		"by position": {func(d *Dump) { d.req.GTID = false }, marked},
		"a program":   {func(d *Dump) { d.req.isServer = false }, marked},
		"not marked":  {asReplica, 0},
	} {
		r, w := newReceiver(t, binlog.ChecksumCRC32, c.client)
		data, _ := compress(t, w, 10, c.flags)
		if got := r.send(data); !bytes.Equal(slices.Concat(got...), data) || r.d.at.ahead != 0 {
			t.Errorf("%s: got %x", name, got)
		}
	}
}

// TestHeartbeatAfterUnpacking: a replica stops at a heartbeat before the position that it has counted.
func TestHeartbeatAfterUnpacking(t *testing.T) {
	const typeAt = 4
	r, w := newReceiver(t, binlog.ChecksumCRC32, asReplica)
	plain := new(binlogtest.Writer).Change(nil, "t", binlog.TypeDeleteRows, make([]byte, 999))
	events := slices.Concat(split(withFlags(plain, marked, binlog.ChecksumNone))[1:]...)
	z, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	counted := w.Pos
	counted += uint64(len(slices.Concat(r.send(w.Compressed(nil, z.EncodeAll(events, nil), len(events)))...)))
	if err := errors.Join(r.d.heartbeat(w.Pos), r.d.tellPosition(w.Pos), r.d.tellPosition(w.Pos)); err != nil {
		t.Fatal(err)
	}
	got := r.received()
	if len(got) != 4 || binlog.EventType(got[1][typeAt]) != binlog.TypeRotate {
		t.Fatalf("want a heartbeat, a ROTATE, and two more heartbeats, got %x", got)
	}
	for i, want := range map[int]uint64{0: counted, 2: w.Pos, 3: w.Pos} {
		if h, _ := binlog.ParseHeader(got[i]); uint64(h.LogPos) != want {
			t.Errorf("event %d is at %d, want %d", i, h.LogPos, want)
		}
	}
}

// TestUnpackingWithoutMemory: the replica gets an error after which it tries again, and never the payload as it is.
func TestUnpackingWithoutMemory(t *testing.T) {
	memory := budget.New(budget.Minimum).Client()
	r, w := newReceiver(t, binlog.ChecksumCRC32, func(d *Dump) { d.client.Memory = memory })
	if err := memory.Take(budget.Dumps, memory.Available(budget.Dumps)); err != nil {
		t.Fatal(err)
	}
	data, _ := compress(t, w, 10, marked)
	if err := r.d.chunk(stream.Chunk{File: onlyFile, Pos: r.d.at.pos, Data: data}); !errors.Is(err, errUnpackFull) {
		t.Errorf("got %v", err)
	}
}
