// Package historytest writes a short binlog with known times into a stream and an archive. The
// tests of point-in-time recovery and of the recovery of a cluster begin with it.
package historytest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"filippo.io/age"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/archivetest"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/streamtest"
	"kingbus/test/kit/wait"
)

const (
	// SourceUUID is the current source, and the UUID in all GTIDs.
	SourceUUID = "aaaaaaaa-1111-2222-3333-444444444444"
	// FormerUUID is the source before it.
	FormerUUID = "bbbbbbbb-1111-2222-3333-444444444444"
	// Began is the second of the first transaction.
	Began = 1700000000
)

// InBubble runs a test in virtual time. The clock is set to a year after Began.
func InBubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Unix(Began, 0).AddDate(1, 0, 0)))
		test(t)
	})
}

// RunBubble runs a subtest in virtual time.
func RunBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { InBubble(t, test) })
}

// Empty returns the stream of a cluster of one node, in memory and without binlog.
func Empty(t *testing.T) *stream.Stream {
	t.Helper()
	return EmptyAt(t, formats.Newest)
}

// EmptyAt is Empty for a cluster with a data format.
func EmptyAt(t *testing.T, format uint16) *stream.Stream {
	t.Helper()
	peering := cluster.Peering{Heartbeat: 10 * time.Millisecond, MaxFormat: format}
	s, err := stream.Open(stream.Config{
		FS: memfs.New(1), Dir: "data", Cluster: cluster.Config{SegmentBytes: 4 << 20, Peering: peering},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	if _, err := s.Lead(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s
}

// WriteTen writes ten transactions in two files, one each second. The source changes between them.
func WriteTen(t *testing.T, s *stream.Stream) {
	t.Helper()
	w := NewWriter(t)
	for i, uuid := range []string{FormerUUID, SourceUUID} {
		Write(t, s, uuid, fmt.Sprintf("binlog.%06d", i+1), w)
	}
}

// NewWriter returns a writer for the transactions of SourceUUID, from Began on.
func NewWriter(t *testing.T) *binlogtest.Writer {
	t.Helper()
	u, err := gtid.ParseUUID(SourceUUID)
	if err != nil {
		t.Fatal(err)
	}
	return &binlogtest.Writer{UUID: u, ServerID: 7, Time: Began, Checksum: binlog.ChecksumCRC32}
}

// MySQLSource returns a source with GTIDs.
func MySQLSource(uuid string) stream.Source {
	return stream.Source{UUID: uuid, ServerID: 7, Version: "9.7.4", Variables: map[string]string{"gtid_mode": "ON"}}
}

// FiveTransactions returns the events of a file with five transactions.
func FiveTransactions(w *binlogtest.Writer) []byte {
	b := w.Begin(nil)
	for range 5 {
		b = w.Transaction(b, 10)
		w.Time++
	}
	return b
}

// WithoutGTIDs is FiveTransactions for gtid_mode=OFF.
func WithoutGTIDs(t *testing.T, w *binlogtest.Writer) []byte {
	t.Helper()
	gno, executed := w.GNO, w.Executed.Clone()
	events := FiveTransactions(w)
	w.GNO, w.Executed = gno, executed
	for b := events; len(b) > 0; {
		h, err := binlog.ParseHeader(b)
		if err != nil {
			t.Fatal(err)
		}
		if h.Type == binlog.TypeGTID {
			h.Type = binlog.TypeAnonymousGTID
			h.Put(b)
			clear(b[binlog.HeaderSize+1:][:16+8]) // UUID and number
			binlog.UpdateChecksum(b[:h.Length])
		}
		b = b[h.Length:]
	}
	return events
}

// MariaFile lets a stream follow a MariaDB, which writes a file with one transaction.
func MariaFile(t *testing.T, s *stream.Stream) {
	t.Helper()
	m := binlogtest.Maria{Writer: binlogtest.Writer{ServerID: 7, Time: Began, Checksum: binlog.ChecksumCRC32}}
	events := m.Transaction(m.Begin(nil, "binlog.000001"), gtid.GTID{SID: gtid.MariaSID(0, 7), GNO: 1}, 10)
	Follow(t, s, stream.Source{ServerID: 7, Version: binlogtest.MariaVersion}, "binlog.000001", events)
}

// Write follows a source that writes a file with five transactions.
func Write(t *testing.T, s *stream.Stream, uuid, file string, w *binlogtest.Writer) {
	t.Helper()
	Follow(t, s, MySQLSource(uuid), file, FiveTransactions(w))
}

// Follow follows a source that writes a file.
func Follow(t *testing.T, s *stream.Stream, source stream.Source, file string, events []byte) {
	t.Helper()
	l, err := s.StartLink(t.Context(), source)
	if err != nil {
		t.Fatal(err)
	}
	f, err := streamtest.NewFeed(l)
	if err == nil {
		err = f.Rotate(t.Context(), file)
	}
	if err == nil {
		err = f.Append(t.Context(), append(make([]byte, stream.RunHeader), events...))
	}
	if err != nil {
		t.Fatal(err)
	}
	want := binlog.Position{File: file, Pos: binlog.MagicSize + uint64(len(events))}
	wait.For(t, "the end of "+file, func() error {
		return wait.That(s.End() == want, "the stream ends at %v, want %v", s.End(), want)
	})
}

// Exported returns a file of a stream.
func Exported(t *testing.T, s *stream.Stream, name string) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := s.Export(t.Context(), name, &b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// Archived stores the binlog of a stream, the last file as a part, and settings. It leaves out the
// missing files.
func Archived(t *testing.T, s *stream.Stream, missing ...string) (a *archive.Archive, owner archive.Owner) {
	t.Helper()
	key, err := age.GenerateHybridIdentity()
	if err != nil {
		t.Fatal(err)
	}
	in := store.Folder(t.TempDir())
	a = archive.New(archive.Config{
		Store: in, Recipients: []age.Recipient{key.Recipient()}, Identities: []age.Identity{key}, Compression: "zstd",
	})
	id := s.Status().Identity
	owner, err = a.Claim(t.Context(), archive.Owner{ClusterID: 7, ServerID: id.ServerID, ServerUUID: id.ServerUUID})
	if err != nil {
		t.Fatal(err)
	}
	w := archive.Writer{Generation: owner.Generation, Term: 1, Node: "n1"}
	files := s.Status().Files
	for i, f := range files {
		if slices.Contains(missing, f.Name) {
			continue
		}
		body := bytes.NewReader(Exported(t, s, f.Name))
		if i < len(files)-1 {
			_, err = archivetest.PutFile(
				t.Context(), a, w, f.Name, time.Now(), archive.Source{UUID: FormerUUID, ServerID: 7}, body,
			)
		} else {
			err = a.PutPart(t.Context(), w, f.Name, archive.Span{To: f.Size}, body)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := s.ChangeSettings(
		meta.Verbatim(t.Context()),
		0,
		map[string]json.RawMessage{"x": []byte(`{"a":1}`)},
	); err != nil {
		t.Fatal(err)
	}
	if err := a.Save(t.Context(), w, archive.Saved{Settings: s.Settings()}); err != nil {
		t.Fatal(err)
	}
	if err := (&archive.StateWriter{Archive: a, Writer: w}).Put(t.Context(), archive.State{}); err != nil {
		t.Fatal(err)
	}
	return a, owner
}
