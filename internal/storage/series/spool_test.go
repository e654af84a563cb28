package series

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/scantest"
)

// server is an Origin that counts the bytes that it sends. As from a real one, a read returns only a few.
type server struct {
	files       [][]byte
	purged      int // files
	sent, dumps int
}

func (s *server) List(context.Context) (list stream.Files, _ error) {
	for i, data := range s.files {
		list = append(list, stream.File{Name: scantest.Name(i), Size: uint64(len(data))})
	}
	return list[s.purged:], nil
}

func (s *server) Open(ctx context.Context, name string, pos uint32) (io.ReadCloser, error) {
	list, _ := s.List(ctx)
	s.dumps++
	if list.Index(name) < 0 {
		return io.NopCloser(iotest.ErrReader(errors.New("error 1236"))), nil
	}
	i := s.purged + list.Index(name)
	return &dump{s, i, bytes.NewReader(s.files[i][pos:])}, nil
}

type dump struct {
	*server
	file int
	in   *bytes.Reader
}

func (d *dump) Close() error { return nil }

func (d *dump) Continue(name string) bool {
	if d.in.Len() > 0 || name != scantest.Name(d.file+1) {
		return false
	}
	d.file++
	d.in.Reset(d.files[d.file][binlog.MagicSize:])
	return true
}

func (d *dump) Read(p []byte) (int, error) {
	n, err := d.in.Read(p[:min(len(p), 1000)])
	d.sent += n
	return n, err
}

const (
	began   = 1_800_000_000
	perFile = 200
)

var writer = gtid.UUID{1}

// newServer returns two files of 4 MB, with a transaction in each second. In each file, one transaction has an
// event that exceeds the buffer, and one has a time in the future.
func newServer() (s *server, size int) {
	s = new(server)
	w := binlogtest.Writer{UUID: writer, ServerID: 1, Checksum: binlog.ChecksumCRC32, Time: began}
	for i := range 2 {
		data := w.Begin([]byte(binlog.Magic))
		for k := range perFile {
			w.Time = uint32(began + 1 + i*perFile + k)
			switch k {
			case 120:
				data = w.Transaction(data, bufferSize+5000)
			case 60:
				w.Time += 3600
				fallthrough
			default:
				data = w.Transaction(data, 15_000)
			}
		}
		if i == 0 {
			data = w.Rotate(data, scantest.Name(1))
		}
		s.files, size = append(s.files, data), size+len(data)
	}
	return s, size
}

func openSpooled(t *testing.T, from Origin, size int64, first ...stream.Target) *Series {
	dir := t.TempDir()
	spool, err := newSpool(dir, size)
	if left, _ := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Fatalf("the directory has %v: %v", left, err)
	}
	t.Cleanup(func() { _ = spool.Close() })
	s, err := Open(t.Context(), Config{
		Origin: from, Spool: spool, First: first, Now: time.Now, Warn: func(string) {},
		Progress: func(string, uint64, uint64) {},
	})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// checkBytes reads from a position to the end, and calls between after each chunk.
func checkBytes(t *testing.T, s *Series, from *server, at binlog.Position, between func()) {
	t.Helper()
	r, err := s.SeekPosition(at.File, at.Pos)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Close() }()
	for {
		c, err := r.Next()
		if errors.Is(err, stream.ErrEnd) && at == s.Brief().End {
			return
		}
		if err != nil {
			t.Fatalf("at %s: %v", at, err)
		}
		i, _ := s.index(c.File)
		if c.File == at.File && c.Pos != at.Pos || !bytes.HasPrefix(from.files[i][c.Pos:], c.Data) {
			t.Fatalf("after %s, the chunk at %d has other bytes", at, c.Pos)
		}
		at = binlog.Position{File: c.File, Pos: c.Pos + uint64(len(c.Data))}
		between()
	}
}

func TestSendsOnce(t *testing.T) {
	const mistake = 100 // in the middle of the older file
	plain, _ := newServer()
	whole, _ := open(t, plain)
	all, err := transactions(t, whole)
	if err != nil {
		t.Fatal(err)
	}
	for name, target := range map[string]stream.Target{
		"time":     {Time: stream.At(time.Unix(began+mistake+1, 0))},
		"GTID":     {GTID: all[mistake].GTID},
		"position": {Position: all[mistake].Position},
	} {
		for _, first := range [][]stream.Target{nil, {target}} {
			t.Run(fmt.Sprint(name, len(first)), func(t *testing.T) {
				from, size := newServer()
				s := openSpooled(t, from, maxSpool, first...)
				for range 2 {
					place, err := s.Find(t.Context(), target)
					if err != nil || place.Position != all[mistake].Position {
						t.Fatalf("found %s, want %s: %v", place.Position, all[mistake].Position, err)
					}
					checkBytes(t, s, from, place.Position, func() {})
				}
				if heads := 2 * 1000; from.sent > size+heads {
					t.Errorf("the server has sent %d bytes for files of %d", from.sent, size)
				}
				if skipped := s.cfg.Spool.written < int64(size-pointDistance); skipped != (first != nil) {
					t.Errorf("the spool has %d of %d bytes", s.cfg.Spool.written, size)
				}
				checkBytes(t, s, from, start(scantest.Name(0)), func() {})
			})
		}
	}
}

// Whatever the spool loses, a reader gets from the server.
func TestSpoolLoses(t *testing.T) {
	for _, size := range []int64{100_001, 3 << 20, 5 << 20} {
		from, _ := newServer()
		s := openSpooled(t, from, size)
		// The older file replaces bytes that the open reader still needs.
		checkBytes(t, s, from, start(scantest.Name(1)), func() { _ = s.verify(0) })
		checkBytes(t, s, from, start(scantest.Name(0)), func() {})
	}
	from, _ := newServer()
	s := openSpooled(t, from, maxSpool)
	checkBytes(t, s, from, start(scantest.Name(1)), func() {
		_ = s.cfg.Spool.Close() // writes fail, as on a full disk
		_ = s.verify(0)
	})
	checkBytes(t, s, from, start(scantest.Name(0)), func() {})
}

func TestSpoolOfGrowingFile(t *testing.T) {
	from, _ := newServer()
	data := from.files[0]
	from.files = [][]byte{data[:100_000]}
	s := openSpooled(t, from, maxSpool)
	for _, size := range []int{100_001, 900_000, 2_000_000, len(data)} {
		from.files[0] = data[:size]
		if err := s.Refresh(); err != nil {
			t.Fatal(err)
		}
		sent := from.sent
		checkBytes(t, s, from, start(name), func() {})
		if from.sent != sent {
			t.Errorf("with %d bytes, a reader has fetched %d again", size, from.sent-sent)
		}
	}
}

// A part that the caller does not need is still verified.
func TestCorruptionBeforeFirst(t *testing.T) {
	from, _ := newServer()
	s := openSpooled(t, from, maxSpool, stream.Target{Time: stream.At(time.Unix(began+perFile-1, 0))})
	from.files[0][50_000] ^= 1
	_, err := s.Find(t.Context(), s.cfg.First[0])
	if err == nil || !strings.Contains(err.Error(), "binlog.000001 is corrupted") {
		t.Errorf("got %v", err)
	}
}

// The points lead to the same places as a search that reads the whole file.
func TestFindSkips(t *testing.T) {
	from, _ := newServer()
	from.files = from.files[:1]
	s := openSpooled(t, from, maxSpool)
	for second := int64(began + 2); second < began+perFile+3; second++ {
		at := time.Unix(second, 0)
		r := s.reader(0, binlog.MagicSize)
		want, err := stream.SearchTime(t.Context(), r, gtid.Set{}, at, s.Brief().End)
		r.release()
		got, failed := s.Find(t.Context(), stream.Target{Time: stream.At(at)})
		same := got.Executed.Equal(want.Executed)
		got.Executed, want.Executed = gtid.Set{}, gtid.Set{}
		if err = errors.Join(err, failed); err != nil || !same || !reflect.DeepEqual(got, want) {
			t.Fatalf("second %d: got %+v, want %+v: %v", second-began, got, want, err)
		}
	}
	checkFind(t, s)
}

// MariaDB's numbers may be out of order, and a set then contains those below its highest.
func TestFindOutOfOrder(t *testing.T) {
	w := binlogtest.Maria{Writer: binlogtest.Writer{ServerID: 1, Checksum: binlog.ChecksumCRC32}}
	data := w.Begin([]byte(binlog.Magic), name)
	for _, number := range []int{5, 90, 6, 7, 3, 91} {
		g, err := gtid.ParseAnyGTID(fmt.Sprint("0-1-", number))
		if err != nil {
			t.Fatal(err)
		}
		data = w.Transaction(data, g, pointDistance)
	}
	s := openSpooled(t, &memory{data}, maxSpool)
	checkFind(t, s)
}
