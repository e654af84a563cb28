package series

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/scantest"
)

const smallFiles = 30

// smallServer returns files of 500 kB, with one transaction each. File i begins 10*i seconds after a time.
func smallServer(from uint32) (s *server, size int) {
	s = new(server)
	w := binlogtest.Writer{UUID: writer, ServerID: 1, Checksum: binlog.ChecksumCRC32}
	for i := range smallFiles {
		w.Time = from + uint32(10*i)
		data := w.Transaction(w.Begin([]byte(binlog.Magic)), 500_000)
		if i < smallFiles-1 {
			data = w.Rotate(data, scantest.Name(i+1))
		}
		s.files, size = append(s.files, data), size+len(data)
	}
	return s, size
}

// readBackwards verifies the files as a search does.
func readBackwards(s *Series, oldest int) (err error) {
	for i := len(s.files) - 1; i >= oldest && err == nil; i-- {
		err = s.verify(i)
	}
	return err
}

// A server sends ahead in each dump, so small files must share few dumps.
func TestRuns(t *testing.T) {
	find := func(target stream.Target) func(*Series) error {
		return func(s *Series) error {
			_, err := s.Find(t.Context(), target)
			return err
		}
	}
	for name, first := range map[string]func(*Series) error{
		"backwards": func(s *Series) error { return readBackwards(s, 0) },
		"time":      find(stream.Target{Time: stream.At(time.Unix(began+5, 0))}),
		"GTID":      find(stream.Target{GTID: gtid.GTID{SID: gtid.SID{UUID: writer}, GNO: 1}}),
		"position":  find(stream.Target{Position: start(scantest.Name(0))}),
	} {
		from, size := smallServer(began)
		s := openSpooled(t, from, maxSpool)
		if newest := len(from.files[smallFiles-1]); from.sent > newest {
			t.Errorf("Open has fetched %d bytes for a file of %d", from.sent, newest)
		}
		if err := first(s); err != nil {
			t.Fatal(name, err)
		}
		checkBytes(t, s, from, start(scantest.Name(0)), func() {})
		const dumps = 1 + 2*2 // the newest file, and two runs with their marks
		if from.sent > size+2*markSize || from.dumps > dumps {
			t.Errorf("%s: %d dumps have sent %d bytes for files of %d", name, from.dumps, from.sent, size)
		}
	}
}

// A fault in a run stops the readers of that file, and only those.
func TestFaultInRun(t *testing.T) {
	const bad = smallFiles - 4
	for want, change := range map[string]func(*server){
		" is corrupted": func(s *server) { s.files[bad][50_000] ^= 1 },
		" is cut off":   func(s *server) { s.files[bad] = s.files[bad][:50_000] },
		" was purged":   func(s *server) { s.purged = bad + 1 },
	} {
		from, _ := smallServer(began)
		s := openSpooled(t, from, maxSpool)
		change(from)
		if err := readBackwards(s, bad+1); err != nil {
			t.Errorf("the later files: %v", err)
		}
		if err := s.verify(bad); err == nil || !strings.Contains(err.Error(), scantest.Name(bad)+want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// After a reset, the files have the same names, sizes and GTIDs again.
func TestReset(t *testing.T) {
	for name, read := range map[string]func(*Series) error{
		"an older file": func(s *Series) error { return s.verify(0) },
		"a new file":    (*Series).Refresh,
		"a part that the spool lacks": func(s *Series) error {
			_, err := s.reader(smallFiles-2, binlog.MagicSize).Next()
			return err
		},
	} {
		from, _ := smallServer(began)
		from.files = from.files[:smallFiles-1]
		s := openSpooled(t, from, 100_000)
		other, _ := smallServer(began + 1000)
		from.files = other.files
		for range 2 { // a caller may ignore the first error
			if err := read(s); !errors.Is(err, errReset) {
				t.Errorf("%s: got %v", name, err)
			}
		}
	}
}

func TestSpoolLeavesReserve(t *testing.T) {
	const gib = 1 << 30
	for _, c := range []struct{ free, want uint64 }{
		{0, 0}, {gib, 0}, {gib + minSpool, minSpool / 4}, {5 * gib, gib}, {100 * gib, maxSpool},
	} {
		if got := spoolSize(c.free, gib); got != int64(c.want) {
			t.Errorf("with %d free bytes, the spool takes %d instead of %d", c.free, got, c.want)
		}
	}
	if _, err := NewSpool(t.TempDir(), math.MaxUint64); err == nil || !strings.Contains(err.Error(), "too little") {
		t.Errorf("with a reserve above the free space: %v", err)
	}
}
