package stream

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/segment"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/need"
)

// TestStateModel applies random logs to a state, and compares the state with a simple model: a list
// of files with the bytes that count. The logs contain links that start and break inside
// transactions, dropped proposals, late proposals of old epochs, repeated runs, rotations, purges
// and invalid runs. A second node sometimes restarts from a checkpoint. After every step both nodes
// must have the same state.
func TestStateModel(t *testing.T) {
	need.NoRace(t)
	for seed := range seeds(t, need.More(t, 10, 40)) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			h := stateHistory{
				t:    t,
				rng:  rand.New(rand.NewPCG(seed, 3)),
				one:  &state{},
				two:  &state{},
				live: map[uint64]bool{},
				// Version 1 has no summaries.
				version: uint8(1 + seed%2),
			}
			h.source = binlogtest.Writer{UUID: testUUID, ServerID: 7, Checksum: binlog.ChecksumCRC32}
			h.safe = clone(h.source) // the first proposal may be dropped
			h.start()
			for range 600 {
				h.step()
			}
		})
	}
}

// stateHistory is the log that the test generates, and the model.
type stateHistory struct {
	t        *testing.T
	rng      *rand.Rand
	one, two *state
	index    uint64

	version uint8 // of events entries
	walk    Walk  // to make summaries

	files  []modelFile // files that the stream keeps
	number uint32      // number of the last file
	purged gtid.Set
	live   map[uint64]bool // whether an events entry counts; entries of an open transaction may still be aborted
	open   []uint64        // entries of the open transaction

	// What the link knows: its epoch, where it proposes next, and the source.
	epoch   uint64
	at      uint64
	source  binlogtest.Writer // after everything that was proposed
	safe    binlogtest.Writer // at the last boundary that counts
	pending []byte            // the rest of a transaction whose beginning was proposed
	inside  []byte            // the events of the open transaction that count
	late    [][]byte          // proposals that may arrive again
	broken  bool              // a proposal was dropped, so nothing of this epoch counts any more
}

type modelFile struct {
	name  string
	data  []byte // with the magic number, up to the last boundary
	gtids []gtid.GTID
}

func clone(w binlogtest.Writer) binlogtest.Writer {
	w.Executed = w.Executed.Clone()
	return w
}

func (h *stateHistory) current() *modelFile { return &h.files[len(h.files)-1] }

// put appends an entry to the log of both nodes.
func (h *stateHistory) put(payload []byte) effect {
	h.t.Helper()
	h.index++
	e, err := h.one.apply(h.index, payload)
	if err != nil {
		h.t.Fatal(err)
	}
	e.ended = slices.Clone(e.ended)
	if h.rng.IntN(10) == 0 { // the second node restarts from a checkpoint
		b, err := h.two.encode()
		if err != nil {
			h.t.Fatal(err)
		}
		if h.two, err = decodeState(b); err != nil {
			h.t.Fatal(err)
		}
	}
	if _, err := h.two.apply(h.index, payload); err != nil {
		h.t.Fatal(err)
	}
	return e
}

func (h *stateHistory) command(k kind, c any) effect {
	h.t.Helper()
	b, err := encodeCommand(k, 1, c)
	if err != nil {
		h.t.Fatal(err)
	}
	return h.put(b)
}

// start starts a link, which drops the open transaction.
func (h *stateHistory) start() {
	h.t.Helper()
	h.command(kindLink, linkCommand{Source: Source{UUID: testUUID.String()}})
	h.abort()
	h.epoch, h.broken = h.index, false
	if len(h.files) > 0 {
		h.at = uint64(len(h.current().data))
		h.source = clone(h.safe)
		if h.at == binlog.MagicSize {
			h.events(h.source.Begin(nil), true)
		}
	}
}

func (h *stateHistory) abort() {
	for _, i := range h.open {
		h.live[i] = false
	}
	h.open, h.inside, h.pending = nil, nil, nil
	h.walk.abort()
}

func (h *stateHistory) rotate() {
	h.t.Helper()
	name := fmt.Sprintf("binlog.%06d", h.number+1)
	e := h.command(kindRotate, rotateCommand{Epoch: h.epoch, File: h.number, Pos: h.at, Name: name, SourceName: name})
	if e.void != h.broken {
		h.t.Fatalf("rotate: void is %v, want %v", e.void, h.broken)
	}
	if e.void {
		return
	}
	h.abort()
	if len(h.files) > 0 {
		h.source = clone(h.safe)
	}
	h.number++
	h.files = append(h.files, modelFile{name: name, data: []byte(binlog.Magic)})
	h.at = binlog.MagicSize
	h.walk.newFile()
	h.events(h.source.Begin(nil), true)
}

// events proposes a run. boundary tells whether it ends at one.
func (h *stateHistory) events(b []byte, boundary bool) {
	h.t.Helper()
	run := append(make([]byte, RunHeader), b...)
	h.at += uint64(len(b))
	eventsHeader{
		version: h.version, file: h.number, epoch: h.epoch, pos: h.at - uint64(len(b)), sourceEnd: h.at,
	}.put(run)
	if h.version == summaryVersion {
		var sum Summary
		if at, err := h.walk.Next(binlog.Types{}, b, &sum); err != nil {
			h.t.Fatalf("the run after entry %d, byte %d: %v", h.index, at, err)
		}
		run = sum.encode(run)
	}
	h.late = append(h.late, run)
	if h.rng.IntN(60) == 0 {
		h.broken = true // dropped; a later proposal may still be accepted
		return
	}
	e := h.put(run)
	if e.void != h.broken {
		h.t.Fatalf("entry %d: void is %v, want %v: %v", h.index, e.void, h.broken, e.err)
	}
	h.live[h.index] = !e.void
	if e.void {
		return
	}
	if e.moved != boundary || e.start != (len(h.open) == 0) {
		h.t.Fatalf("entry %d: boundary is %v, want %v; start is %v with %d entries open", h.index, e.moved,
			boundary, e.start, len(h.open))
	}
	h.open = append(h.open, h.index)
	h.inside = append(h.inside, b...)
	if boundary {
		f := h.current()
		f.data = append(f.data, h.inside...)
		f.gtids = append(f.gtids, e.ended...)
		h.open, h.inside = nil, nil
		h.safe = clone(h.source)
	}
}

func (h *stateHistory) step() {
	h.t.Helper()
	switch n := h.rng.IntN(40); {
	case len(h.files) == 0 && !h.broken:
		h.rotate()
	case h.broken && n < 12 || n == 0:
		h.start()
	case n == 1:
		h.rotate()
	case n == 2 && len(h.late) > 0: // late, or repeated
		before := h.one.boundary
		if e := h.put(h.late[h.rng.IntN(len(h.late))]); !e.void || h.one.boundary != before {
			h.t.Fatalf("entry %d came late and counts", h.index)
		}
	case n == 3 && h.one.walk.rest == 0 && h.version == entryVersion: // invalid bytes where an event must begin
		run := append(make([]byte, RunHeader), make([]byte, 1+h.rng.IntN(100))...)
		eventsHeader{
			version: h.version, file: h.number, epoch: h.epoch, pos: h.at, sourceEnd: h.at + uint64(len(run)-RunHeader),
		}.put(run)
		if e := h.put(run); !e.void {
			h.t.Fatalf("entry %d is invalid, but counts", h.index)
		}
	case n == 4:
		h.command(kindIdentity, identityCommand{Identity{ServerID: uint32(h.index)}})
	case n == 5 && len(h.files) > 1:
		h.purge()
	case n == 7 && h.rng.IntN(4) == 0:
		revision := h.one.settings.Revision - uint64(h.rng.IntN(5)/4)
		h.command(kindSettings,
			change(revision, h.rng.Uint64(), map[string]json.RawMessage{fmt.Sprint(h.rng.IntN(9)): value(h.index)}))
	case len(h.files) == 0:
		h.start()
	case h.pending != nil:
		n := len(h.pending)
		if n > MaxRun {
			n = MaxRun
		}
		b := h.pending[:n]
		if h.pending = h.pending[n:]; len(h.pending) == 0 {
			h.pending = nil
		}
		h.events(b, h.pending == nil)
	case n == 6: // larger than a run, so it is proposed in pieces
		var b []byte
		size := MaxRun + h.rng.IntN(MaxRun)
		if h.rng.IntN(2) == 0 {
			b = h.source.Transaction(nil, size)
		} else {
			b = compressed(&h.source, size)
		}
		h.pending = b[MaxRun:]
		h.events(b[:MaxRun], false)
	case n < 12: // two entries, cut between two events
		other := clone(h.source)
		cut := len(other.Transaction(nil, 10)) - xidSize // this transaction has the same beginning
		b := h.source.TransactionOf(nil, 10, h.rng.IntN(500))
		h.pending = b[cut:]
		h.events(b[:cut], false)
	default:
		var b []byte
		for range 1 + h.rng.IntN(4) {
			b = h.source.Transaction(b, h.rng.IntN(300))
		}
		h.events(b, true)
	}
	h.check()
}

// compressed returns a transaction whose last event is large.
func compressed(w *binlogtest.Writer, size int) []byte {
	b := w.Transaction(nil, 10)
	first, err := binlog.ParseHeader(b)
	if err != nil {
		panic(err)
	}
	b = b[:first.Length]
	h := binlog.Header{Type: binlog.TypeTransactionPayload, ServerID: w.ServerID, Length: uint32(size)}
	event := make([]byte, size)
	h.Put(event)
	binlog.UpdateChecksum(event)
	return append(b, event...)
}

// xidSize is the length of the event that ends a transaction.
const xidSize = binlog.HeaderSize + 8 + 4

func (h *stateHistory) purge() {
	h.t.Helper()
	n := h.rng.IntN(len(h.files))
	h.command(kindPurge, purgeCommand{Before: h.files[n].name})
	for _, f := range h.files[:n] {
		for _, g := range f.gtids {
			h.purged.Add(g)
		}
	}
	h.files = h.files[n:]
}

func (h *stateHistory) check() {
	h.t.Helper()
	s := h.one
	a, err := s.encode()
	if err != nil {
		h.t.Fatal(err)
	}
	if b, err := h.two.encode(); err != nil || !bytes.Equal(a, b) {
		h.t.Fatalf("after entry %d two nodes differ: %v\n%s\n%s", h.index, err, a, b)
	}
	if len(s.files) != len(h.files) {
		h.t.Fatalf("%d files, want %d", len(s.files), len(h.files))
	}
	executed := h.purged.Clone()
	for i, f := range h.files {
		got := s.files[i]
		if got.name != f.name || got.size != uint64(len(f.data)) {
			h.t.Fatalf("file %s of %d bytes, want %s of %d", got.name, got.size, f.name, len(f.data))
		}
		for _, g := range f.gtids {
			executed.Add(g)
		}
	}
	if !s.purged.Equal(h.purged) || !s.executed.Equal(executed) {
		h.t.Fatalf("purged %v, executed %v; want %v, %v", s.purged, s.executed, h.purged, executed)
	}
	if len(h.files) == 0 {
		return
	}
	want := binlog.Position{File: h.current().name, Pos: uint64(len(h.current().data))}
	if got := (binlog.Position{File: s.current().name, Pos: s.boundary.pos}); got != want {
		h.t.Fatalf("ends at %v, want %v", got, want)
	}
	for i := s.files[0].first; i <= h.index; i++ {
		if counts, ok := h.live[i]; ok && counts != (s.skipDead(i) == i) {
			h.t.Fatalf("after entry %d: entry %d counts: %v, want %v", h.index, i, !counts, counts)
		}
	}
}

// TestTailAndDead checks that the tail is bounded, and that ranges of dead entries are skipped.
func TestTailAndDead(t *testing.T) {
	tl := tail{limit: 10 * (entryCost + 100)}
	for i := uint64(5); i < 100; i++ {
		tl.add(cluster.Entry{Index: i, Payload: make([]byte, 100), At: segment.Location{Segment: i}})
		if tl.bytes > tl.limit {
			t.Fatalf("%d bytes, the limit is %d", tl.bytes, tl.limit)
		}
		for j := uint64(1); j < 105; j++ {
			e, ok := tl.get(j)
			if want := j <= i && j+10 > i && j >= 5; ok != want || ok && e.Index != j {
				t.Fatalf("after %d: entry %d: %v, want %v", i, j, ok, want)
			}
		}
	}
	tl.add(cluster.Entry{Index: 100, Payload: make([]byte, 1<<20)})
	if _, ok := tl.get(100); !ok || len(tl.entries) != 1 {
		t.Errorf("the newest entry must stay, but the tail has %d entries", len(tl.entries))
	}
	var s state
	dead := map[uint64]bool{}
	for _, r := range [][2]uint64{{3, 3}, {4, 6}, {10, 12}, {8, 14}, {20, 20}} {
		s.markDead(r[0], r[1])
		for i := r[0]; i <= r[1]; i++ {
			dead[i] = true
		}
		for i := uint64(1); i < 30; i++ {
			want := i
			for dead[want] {
				want++
			}
			if got := s.skipDead(i); got != want {
				t.Fatalf("dead %v: the first live entry from %d on is %d, want %d", s.dead, i, got, want)
			}
		}
	}
}
