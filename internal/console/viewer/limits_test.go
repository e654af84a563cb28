package viewer

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"

	"kingbus/internal/mysql/binlog"
	"kingbus/test/kit/binlogtest"
)

// repeat returns a binlog whose third transaction of the recorded one, an insert, is there n times. change
// gets each event of each copy.
func repeat(t *testing.T, n int) []byte {
	t.Helper()
	whole := recorded(t, "maria118")
	list, _, err := List(t.Context(), file{data: whole}, binlog.Position{File: "b.000001", Pos: 4}, 3)
	if err != nil {
		t.Fatal(err)
	}
	return append(bytes.Clone(whole[:list[2].Position.Pos]),
		bytes.Repeat(whole[list[2].Position.Pos:list[2].End.Pos], n)...)
}

// TestStops: reading ends with the request, also if everything is in memory.
func TestStops(t *testing.T) {
	f := file{data: repeat(t, 10)}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	start := binlog.Position{File: "b.000001", Pos: 4}
	if list, _, err := List(ctx, f, start, 100); !errors.Is(err, context.Canceled) {
		t.Errorf("List: %d transactions, %v", len(list), err)
	}
	if list, _, err := Events(ctx, f, start); !errors.Is(err, context.Canceled) {
		t.Errorf("Events: %d events, %v", len(list), err)
	}
}

// TestManyTables: the description of a transaction stays short, however many tables it changes.
func TestManyTables(t *testing.T) {
	whole := repeat(t, 1)
	list, _, err := List(t.Context(), file{data: whole}, binlog.Position{File: "b.000001", Pos: 4}, 3)
	if err != nil {
		t.Fatal(err)
	}
	at := list[2].Position.Pos
	data := bytes.Clone(whole[:at])
	var pair, last []byte // the events with the table and its rows, and the end
	for rest := whole[at:]; len(rest) > 0; {
		h, err := binlog.ParseHeader(rest)
		if err != nil {
			t.Fatal(err)
		}
		switch ev := rest[:h.Length]; h.Type {
		case binlog.TypeTableMap, binlog.TypeWriteRowsV1:
			pair = append(pair, ev...)
		case binlog.TypeXID:
			last = ev
		default:
			data = append(data, ev...)
		}
		rest = rest[h.Length:]
	}
	const n = 5000
	var known tables
	// The schema "d" is 4 letters longer in each copy, and another one.
	name := binlog.HeaderSize + 6 + 2 + 1
	for i := range n {
		m, _ := binlog.ParseHeader(pair)
		m.Length += 4
		ev := append(bytes.Clone(pair[:name]), fmt.Sprintf("%05d", i)...)
		ev = append(ev, pair[name+1:m.Length-4]...)
		ev[name-1] = 5
		m.Put(ev)
		other := bytes.Clone(ev)
		binary.LittleEndian.PutUint32(other[binlog.HeaderSize:], uint32(i)) // its id
		known.note(event{header: m, data: other, checksum: binlog.ChecksumCRC32})
		data = append(append(data, ev...), pair[m.Length-4:]...)
	}
	columns := 0
	for _, table := range known.known {
		columns += len(table.Columns)
	}
	if columns == 0 || columns > maxColumns {
		t.Errorf("the tables in memory have %d columns", columns)
	}
	f := file{data: append(data, last...)}
	list, next, err := List(t.Context(), f, binlog.Position{File: "b.000001", Pos: at}, 10)
	if err != nil || len(list) != 1 || next.Pos != uint64(len(f.data)) {
		t.Fatalf("%d transactions until %s, %v", len(list), next, err)
	}
	if got := list[0]; len(got.Tables) < 50 || len(got.Tables) > 1000 || !got.Partial || got.Tables[0].Inserted != 1 {
		t.Errorf("%d tables, partial: %v, first: %+v", len(got.Tables), got.Partial, got.Tables[0])
	}
}

// TestLongPayload: a compressed transaction does not look complete if only a part of it was read.
func TestLongPayload(t *testing.T) {
	z, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	for _, tc := range []struct {
		events, size int
		list, one    bool // List and Events leave out something
	}{{3, 100, false, false}, {2 * maxEvents, 100, false, true}, {200, 100 << 10, true, true}} {
		var inner, w binlogtest.Writer
		events := inner.TransactionOf(nil, slices.Repeat([]int{tc.size}, tc.events)...)
		f := file{data: w.Compressed(w.Begin([]byte("\xfebin")), z.EncodeAll(events, nil), len(events))}
		start := binlog.Position{File: "b.000001", Pos: 4}
		if list, _, err := List(t.Context(), f, start, 1); err != nil || len(list) != 1 || list[0].Partial != tc.list {
			t.Errorf("%+v: List returns %+v, %v", tc, list, err)
		}
		if list, partial, err := Events(t.Context(), f, start); err != nil || partial != tc.one {
			t.Errorf("%+v: Events returns %d events, partial: %v, %v", tc, len(list), partial, err)
		}
	}
}
