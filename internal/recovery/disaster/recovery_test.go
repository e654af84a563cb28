package disaster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"filippo.io/age"
	"go.uber.org/goleak"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/archivetest"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/historytest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const serverUUID = "dddddddd-1111-2222-3333-444444444444"

// TestRecover begins a new cluster with what the archive has of a lost one.
func TestRecover(t *testing.T) { historytest.InBubble(t, testRecover) }

func testRecover(t *testing.T) {
	old := historytest.Empty(t)
	historytest.WriteTen(t, old)
	a, owner := historytest.Archived(t, old)
	dir := t.TempDir()
	recovery := Recovery{Archive: a, Dir: dir, Progress: func(uint64, uint64) {}}
	found, err := recovery.Look(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	was := old.Status()
	if found.End != was.End || found.Oldest != "binlog.000001" || found.NoSettings != nil {
		t.Errorf("found %+v, want the end %v", found, was.End)
	}
	if err := os.MkdirAll(filepath.Join(dir, half, "log"), 0o750); err != nil { // an interrupted recovery
		t.Fatal(err)
	}
	begun, err := recovery.Begin(t.Context(), found)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := recovery.Begin(t.Context(), found); err == nil {
		t.Error("a second recovery began in the same directory")
	}
	s, err := stream.Open(stream.Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	now := s.Status()
	if now.Identity != was.Identity || now.Node.ClusterID != begun.ClusterID ||
		begun.ClusterID == was.Node.ClusterID || now.End != was.End ||
		!now.Executed.Equal(was.Executed) {
		t.Errorf("the new cluster has %+v, the old one had %+v", now, was)
	}
	if begun.End != was.End || begun.Written.Unix() != int64(was.LastEventTime) {
		t.Errorf("the binlog ends at %v (%v)", begun.End, begun.Written)
	}
	if now.SourceEnd != (binlog.Position{Pos: now.End.Pos}) {
		t.Errorf("the source would be asked from %v, and not by GTID", now.SourceEnd)
	}
	if sum := now.Source.Variables["binlog_checksum"]; sum != "CRC32" {
		t.Errorf("replicas that connect at once would get the checksum %q", sum)
	}
	for _, f := range was.Files {
		if !bytes.Equal(historytest.Exported(t, s, f.Name), historytest.Exported(t, old, f.Name)) {
			t.Errorf("%s differs", f.Name)
		}
	}
	if string(s.Settings().Values["x"]) != `{"a":1}` {
		t.Errorf("settings: %v", s.Settings())
	}
	if had, _ := stream.Recovered(s.Settings()); !had.Equal(was.Executed) {
		t.Errorf("the recovery has recorded %q", had)
	}
	var foreign *archive.ForeignError
	if _, err := a.Claim(t.Context(), owner); !errors.As(err, &foreign) {
		t.Errorf("the old cluster may still write: %v", err)
	}
}

// TestRecoverFirstFile: the archive has only a part of the first file. Another source may have a file of the
// same name, so it must be asked by GTID.
func TestRecoverFirstFile(t *testing.T) { historytest.InBubble(t, testRecoverFirstFile) }

func testRecoverFirstFile(t *testing.T) {
	old := historytest.Empty(t)
	historytest.WriteTen(t, old)
	in := store.Folder(t.TempDir())
	a, st := archive.New(archive.Config{Store: in}), old.Status()
	owner, err := a.Claim(t.Context(), archive.Owner{
		ClusterID: 7, ServerID: st.Identity.ServerID, ServerUUID: st.Identity.ServerUUID,
	})
	if err != nil {
		t.Fatal(err)
	}
	w, f := archive.Writer{Generation: owner.Generation, Term: 1, Node: "n1"}, st.Files[0]
	body := bytes.NewReader(historytest.Exported(t, old, f.Name))
	if err := a.PutPart(t.Context(), w, f.Name, archive.Span{To: f.Size}, body); err != nil {
		t.Fatal(err)
	}
	recovery := Recovery{Archive: a, Dir: t.TempDir(), Progress: func(uint64, uint64) {}}
	found, err := recovery.Look(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := recovery.Begin(t.Context(), found); err != nil {
		t.Fatal(err)
	}
	s, err := stream.Open(stream.Config{Dir: recovery.Dir})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	if now := s.Status(); now.SourceEnd.File != "" || now.Source.Variables["gtid_mode"] != "ON" {
		t.Errorf("the source would be asked from %v, with %v", now.SourceEnd, now.Source.Variables)
	}
}

// TestNothingToRecover: without an archive or an empty folder, nothing changes.
func TestNothingToRecover(t *testing.T) { historytest.InBubble(t, testNothingToRecover) }

func testNothingToRecover(t *testing.T) {
	in := store.Folder(t.TempDir())
	r := Recovery{Archive: archive.New(archive.Config{Store: in}), Dir: t.TempDir()}
	if _, err := r.Look(t.Context()); !errors.Is(err, archive.ErrNoOwner) {
		t.Errorf("an empty archive: %v", err)
	}
	if err := os.WriteFile(filepath.Join(r.Dir, "node"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Begin(t.Context(), Archived{}); err == nil {
		t.Error("a recovery began in a directory with files")
	}
}

// TestRecoverAfterGap: the archive has only the beginning of the first file. A new cluster begins after it.
func TestRecoverAfterGap(t *testing.T) { historytest.InBubble(t, testRecoverAfterGap) }

func testRecoverAfterGap(t *testing.T) {
	old := historytest.Empty(t)
	historytest.WriteTen(t, old)
	in := store.Folder(t.TempDir())
	a := archive.New(archive.Config{Store: in})
	if _, err := a.Claim(t.Context(), archive.Owner{ClusterID: 7, ServerUUID: serverUUID}); err != nil {
		t.Fatal(err)
	}
	w := archive.Writer{Generation: 1, Term: 1, Node: "n1"}
	one := historytest.Exported(t, old, "binlog.000001")[:200]
	err := a.PutPart(t.Context(), w, "binlog.000001", archive.Span{To: 200}, bytes.NewReader(one))
	if err != nil {
		t.Fatal(err)
	}
	two := bytes.NewReader(historytest.Exported(t, old, "binlog.000002"))
	if _, err = archivetest.PutFile(t.Context(), a, w, "binlog.000002", time.Now(), archive.Source{}, two); err != nil {
		t.Fatal(err)
	}
	found, err := (&Recovery{Archive: a}).Look(t.Context())
	if err != nil || len(found.Files) != 1 || found.Files[0].Name != "binlog.000002" {
		t.Errorf("a new cluster would get %d files: %v", len(found.Files), err)
	}
}

// lost is the archive of a lost cluster, neither compressed nor encrypted.
type lost struct {
	*archive.Archive
	t *testing.T
}

func newLost(t *testing.T) lost {
	t.Helper()
	in := store.Folder(t.TempDir())
	a := archive.New(archive.Config{Store: in})
	if _, err := a.Claim(t.Context(), archive.Owner{ClusterID: 7, ServerID: 9, ServerUUID: serverUUID}); err != nil {
		t.Fatal(err)
	}
	return lost{a, t}
}

// put stores the events of a file, as a whole or as a part.
func (l lost) put(name string, whole bool, events []byte) {
	l.t.Helper()
	w, body := archive.Writer{Generation: 1, Term: 1, Node: "n1"}, bytes.NewBufferString(binlog.Magic+string(events))
	var err error
	if whole {
		_, err = archivetest.PutFile(
			l.t.Context(), l.Archive, w, name, time.Now(), archive.Source{UUID: historytest.SourceUUID}, body,
		)
	} else {
		err = l.PutPart(l.t.Context(), w, name, archive.Span{To: uint64(body.Len())}, body)
	}
	if err != nil {
		l.t.Fatal(err)
	}
}

// begin recovers a cluster, and returns its status.
func (l lost) begin() (stream.Status, error) {
	r := Recovery{Archive: l.Archive, Dir: l.t.TempDir(), Progress: func(uint64, uint64) {}}
	found, err := r.Look(l.t.Context())
	if err == nil {
		_, err = r.Begin(l.t.Context(), found)
	}
	if err != nil {
		return stream.Status{}, errors.Join(err, CheckEmpty(r.Dir))
	}
	s, err := stream.Open(stream.Config{Dir: r.Dir})
	if err != nil {
		return stream.Status{}, err
	}
	return s.Status(), s.Close()
}

// TestRecoverDamaged: a file cannot be read as it was stored. No cluster begins with a part of it.
func TestRecoverDamaged(t *testing.T) {
	for name, change := range map[string]func([]byte) io.Reader{
		"truncated": func(b []byte) io.Reader { return bytes.NewReader(b[:len(b)-2]) },
		"a broken connection": func(b []byte) io.Reader {
			return io.MultiReader(bytes.NewReader(b[:len(b)-2]), iotest.ErrReader(io.ErrUnexpectedEOF))
		},
		"another byte": func(b []byte) io.Reader {
			b[len(b)-1]++
			return bytes.NewReader(b)
		},
	} {
		historytest.RunBubble(t, name, func(t *testing.T) {
			l, w := newLost(t), historytest.NewWriter(t)
			w.Checksum = binlog.ChecksumNone
			l.put("binlog.000001", true, historytest.FiveTransactions(w))
			l.put("binlog.000002", false, historytest.FiveTransactions(w))
			l.Store = archivetest.Changing(l.Store, l.Files()[0].Object, change)
			if st, err := l.begin(); err == nil {
				t.Errorf("a cluster began with %v; it lacks %q", st.Files, st.Purged)
			}
			if owner, err := l.Owner(t.Context()); err != nil || owner.Generation != 1 {
				t.Errorf("the archive has another owner: %+v, %v", owner, err)
			}
		})
	}
}

// TestRecoverTwoOpenFiles: the archive has two files in parts. A new cluster gets the first one
// only if its end is there.
func TestRecoverTwoOpenFiles(t *testing.T) {
	for name, tc := range map[string]struct {
		first func(*testing.T, *binlogtest.Writer) []byte
		want  int // files
	}{
		"the source has changed": {func(_ *testing.T, w *binlogtest.Writer) []byte {
			return historytest.FiveTransactions(w)
		}, 2},
		"it ends with ROTATE": {func(t *testing.T, w *binlogtest.Writer) []byte {
			return w.Rotate(historytest.WithoutGTIDs(t, w), "binlog.000002")
		}, 2},
		"a transaction is missing": {func(_ *testing.T, w *binlogtest.Writer) []byte {
			events := historytest.FiveTransactions(w)
			w.Transaction(nil, 10)
			return events
		}, 1},
		"nothing shows its end": {historytest.WithoutGTIDs, 1},
	} {
		historytest.RunBubble(t, name, func(t *testing.T) {
			l, w := newLost(t), historytest.NewWriter(t)
			l.put("binlog.000001", false, tc.first(t, w))
			l.put("binlog.000002", false, historytest.FiveTransactions(w))
			if st, err := l.begin(); err != nil || len(st.Files) != tc.want || !st.Executed.Equal(w.Executed) {
				t.Errorf("files %v with %v, want %d: %v", st.Files, st.Executed, tc.want, err)
			}
		})
	}
}

// TestRecoverMariaDB: the archive has only a part of the first file of a MariaDB.
func TestRecoverMariaDB(t *testing.T) { historytest.InBubble(t, testRecoverMariaDB) }

func testRecoverMariaDB(t *testing.T) {
	old, l := historytest.Empty(t), newLost(t)
	historytest.MariaFile(t, old)
	l.put("binlog.000001", false, historytest.Exported(t, old, "binlog.000001")[binlog.MagicSize:])
	st, err := l.begin()
	if err != nil || !st.Executed.Equal(old.Executed()) || st.Source.Version != binlogtest.MariaVersion ||
		st.SourceEnd.File != "" {
		t.Errorf("%v of %+v, which would be asked from %v: %v", st.Executed, st.Source, st.SourceEnd, err)
	}
}

// TestRecoverWithoutGTIDs: the source's gtid_mode was ON before. Now it can only be asked by
// position.
func TestRecoverWithoutGTIDs(t *testing.T) { historytest.InBubble(t, testRecoverWithoutGTIDs) }

func testRecoverWithoutGTIDs(t *testing.T) {
	l, w := newLost(t), historytest.NewWriter(t)
	l.put("binlog.000001", true, historytest.FiveTransactions(w))
	l.put("binlog.000002", true, historytest.WithoutGTIDs(t, w))
	l.put("binlog.000003", false, w.Begin(nil))
	if st, err := l.begin(); err != nil || st.SourceEnd != st.End || st.Source.Variables["gtid_mode"] == "ON" {
		t.Errorf("the source would be asked from %v, with %v: %v", st.SourceEnd, st.Source.Variables, err)
	}
}

// TestSourceOf: only MySQL has a gtid_mode.
func TestSourceOf(t *testing.T) {
	for version, want := range map[string]string{"8.4.2": "ON", "11.8.3-MariaDB-log": ""} {
		src := Archived{gtids: true}.sourceOf(archive.File{Source: archive.Source{Version: version}})
		if got := src.Variables["gtid_mode"]; got != want {
			t.Errorf("%s: gtid_mode is %q, want %q", version, got, want)
		}
	}
}

// TestRecoverWithoutDescription: the description of the newest file is damaged. The new cluster
// gets the file from its object, if the object has checksums and they are correct.
func TestRecoverWithoutDescription(t *testing.T) {
	const description = "binlog/0000000002-binlog.000002.g1.json"
	for name, tc := range map[string]struct {
		compression       string
		checksum          binlog.Checksum
		encrypted, intact bool
		want              string // in the error
	}{
		"checksums of events": {"", binlog.ChecksumCRC32, false, true, ""},
		"compressed":          {archive.Zstd, binlog.ChecksumNone, false, true, ""},
		"encrypted":           {"", binlog.ChecksumNone, true, true, ""},
		"both":                {archive.Zstd, binlog.ChecksumCRC32, true, true, ""},
		"no checksums":        {"", binlog.ChecksumNone, false, true, "has no checksums"},
		"a wrong event":       {"", binlog.ChecksumCRC32, false, false, "checksum"},
		"a wrong frame":       {archive.Zstd, binlog.ChecksumNone, false, false, "CRC"},
		"a wrong chunk":       {"", binlog.ChecksumNone, true, false, "authenticate"},
	} {
		historytest.RunBubble(t, name, func(t *testing.T) {
			l, w := newLost(t), historytest.NewWriter(t)
			l.Compression, w.Checksum = tc.compression, tc.checksum
			if tc.encrypted {
				key, err := age.GenerateX25519Identity()
				if err != nil {
					t.Fatal(err)
				}
				l.Recipients, l.Identities = []age.Recipient{key.Recipient()}, []age.Identity{key}
			}
			l.put("binlog.000001", true, historytest.FiveTransactions(w))
			l.put("binlog.000002", true, historytest.FiveTransactions(w))
			c := l.Config
			c.Store = archivetest.Changing(
				c.Store,
				description,
				func(b []byte) io.Reader { return bytes.NewReader(b[:20]) },
			)
			if !tc.intact {
				c.Store = archivetest.Changing(c.Store, l.Files()[1].Object, func(b []byte) io.Reader {
					b[len(b)-1]++
					return bytes.NewReader(b)
				})
			}
			l.Archive = archive.New(c)
			st, err := l.begin()
			if tc.want == "" && (err != nil || len(st.Files) != 2 || !st.Executed.Equal(w.Executed)) {
				t.Errorf("files %v with %v: %v", st.Files, st.Executed, err)
			}
			if text := fmt.Sprint(err); tc.want != "" &&
				(!strings.Contains(text, description) || !strings.Contains(text, tc.want)) {
				t.Errorf("got %v, want %q", err, tc.want)
			}
		})
	}
}
