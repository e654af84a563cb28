package standalone

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/disaster"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/archive/upload"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/child"
	"kingbus/test/kit/historytest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/streamtest"
	"kingbus/test/kit/wait"
)

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// original is an archive that a leader has written, and what its stream had.
type original struct {
	dir    string
	status stream.Status
	files  map[string][]byte
}

// writeOriginal archives two histories with two files each. The last file has several parts.
func writeOriginal(t *testing.T, dir string) original {
	t.Helper()
	s, w := historytest.Empty(t), historytest.NewWriter(t)
	u := upload.New(upload.Config{
		Archive: archive.New(archive.Config{Store: store.Folder(dir), Compression: archive.Zstd}), Stream: s,
		Node: "n1", Lag: time.Second, Log: slog.New(slog.DiscardHandler),
		Retention: func() archive.Retention { return archive.Retention{} },
	})
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	running.Go(func() { u.Run(ctx) })
	historytest.Write(t, s, historytest.SourceUUID, "binlog.000001", w)
	base := w.Executed.Clone()
	historytest.Write(t, s, historytest.SourceUUID, "binlog.000002", w)
	next := historytest.MySQLSource(gtid.UUID{7}.String())
	ok(t, s.BeginHistory(ctx, next, history.History{
		Number: 2, Server: next.UUID, End: s.End(), Before: w.Executed, Base: base,
		Abandoned: w.Executed.Subtract(base),
	}))
	w.UUID, w.GNO, w.Executed = gtid.UUID{7}, 0, base.Clone()
	historytest.Write(t, s, next.UUID, "binlog.100002", w)
	link, err := s.StartLink(ctx, next)
	ok(t, err)
	feed, err := streamtest.NewFeed(link)
	ok(t, err)
	ok(t, feed.Rotate(ctx, "binlog.100003"))
	events := w.Begin(make([]byte, stream.RunHeader))
	for _, size := range []int{20_000, 2000, 10} { // falling sizes are not merged
		ok(t, feed.Append(ctx, w.Transaction(events, size)))
		events = make([]byte, stream.RunHeader)
		wait.For(t, "a state with the end", func() error {
			state, err := u.Archive.State(ctx)
			return errors.Join(err, wait.That(s.Executed().Equal(w.Executed) && len(state.Ends) == 2 &&
				state.Ends[1] == s.End() && state.Oldest != "", "%+v", state))
		})
	}
	o := original{dir, s.Status(), map[string][]byte{}}
	for _, f := range o.status.Files {
		o.files[f.Name] = historytest.Exported(t, s, f.Name)
	}
	return o
}

// replay reads what a server with only the first transaction would get for `--to latest`. It fails the test
// if that is wrong.
func (o original) replay(t *testing.T, dir, end string) (restore.Plan, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	b, err := OpenBinlog(ctx, Config{
		End: end, Progress: func(string, uint64, uint64) {},
		Archive: func(_ context.Context, wrap func(store.Store) store.Store) (*archive.Archive, error) {
			return archive.New(archive.Config{Store: wrap(store.Folder(dir))}), nil
		},
	})
	if err != nil {
		return restore.Plan{}, err
	}
	defer func() { ok(t, b.Close()) }()
	goal, err := b.Restorer().Locate(ctx, restore.Moment{Latest: true})
	if err != nil {
		return restore.Plan{}, err
	}
	backup, err := gtid.ParseSet(historytest.SourceUUID + ":1")
	ok(t, err)
	p, err := goal.From(ctx, backup, 1)
	if err != nil {
		return p, err
	}
	in, err := b.Catalogue.SeekPosition("binlog.000001", binlog.MagicSize)
	ok(t, err)
	defer func() { ok(t, in.Close()) }()
	for at := (binlog.Position{}); at != p.End; {
		c, err := catalogue.Await(ctx, in.Next)
		if err != nil {
			return p, err
		}
		skips := c.File != at.File && at.Pos != uint64(len(o.files[at.File]))
		if skips || !bytes.HasPrefix(o.files[c.File][c.Pos:], c.Data) {
			t.Fatalf("wrong bytes at %s:%d, after %s", c.File, c.Pos, at)
		}
		at = binlog.Position{File: c.File, Pos: c.Pos + uint64(len(c.Data))}
	}
	got, want := b.Catalogue.Status().Histories, o.status.Histories.UpTo(o.status.Histories.Of(p.End.File))
	if !got.AbandonedAfter(1).Equal(want.AbandonedAfter(1)) {
		t.Errorf("the replay leaves out %q, want %q", got.AbandonedAfter(1), want.AbandonedAfter(1))
	}
	return p, nil
}

var wayOn = regexp.MustCompile(`--archive-end (binlog\.\d+)`)

// judge checks a copy of the archive. whole says that it has lost nothing.
func (o original) judge(t *testing.T, dir string, whole bool) {
	t.Helper()
	open := func() *archive.Archive { return archive.New(archive.Config{Store: store.Folder(dir)}) }
	v, err := inspect.Verify(t.Context(), open(), nil, func(_, _ uint64) {})
	if err != nil || (len(v.Damaged)+len(v.Missing) == 0) != whole {
		t.Errorf("verify: %+v, %v", v, err)
	}
	found, err := (&disaster.Recovery{Archive: open()}).Look(t.Context())
	histories, _ := found.State.Histories()
	if err == nil && (found.End != o.status.End && len(found.Lacks) == 0 ||
		histories.Current() != o.status.Histories.Of(found.End.File)) {
		t.Errorf("a recovery ends at %s in history %d, and lacks %v", found.End, histories.Current(), found.Lacks)
	}
	p, err := o.replay(t, dir, "")
	if err == nil || whole {
		if err != nil || p.End != o.status.End || p.Left != o.status.Executed.Count()-1 {
			t.Errorf("the restore has the plan %+v, %v", p, err)
		}
		return
	}
	text := err.Error()
	if why, refused := errors.AsType[*restore.Refusal](err); refused {
		text += ": " + why.Next
	}
	t.Log(text)
	if end := wayOn.FindStringSubmatch(text); end != nil {
		p, err := o.replay(t, dir, end[1])
		if err != nil || p.End.File != end[1] || !strings.Contains(fmt.Sprint(p.Warnings), p.End.String()) {
			t.Errorf("with %s: %+v, %v", end[0], p, err)
		}
	}
}

func flipBit(file string) error {
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	b[len(b)/2] ^= 0x40
	return os.WriteFile(file, b, 0o600)
}

// TestEachObjectLost removes, truncates and corrupts each object of an archive in turn. verify notices it,
// and a restore is right, or refused. The way on from a refusal says where the restore ends.
func TestEachObjectLost(t *testing.T) {
	need.RaceInSoak(t)
	var o original
	dir := t.TempDir()
	historytest.InBubble(t, func(t *testing.T) { o = writeOriginal(t, dir) })
	try := func(how string, whole bool, harm func(string) error, objects ...string) {
		name, _, _ := strings.Cut(strings.Join(objects, ","), "-n1-") // the rest is random
		historytest.RunBubble(t, how+" "+name, func(t *testing.T) {
			copied := t.TempDir()
			ok(t, os.CopyFS(copied, os.DirFS(o.dir)))
			for _, object := range objects {
				ok(t, harm(filepath.Join(copied, object)))
			}
			o.judge(t, copied, whole)
		})
	}
	try("intact", true, nil)
	try("remove", false, os.RemoveAll, "parts")
	try("remove", false, os.RemoveAll, "state", "histories")
	historytest.RunBubble(t, "a copy that has ended after binlog/", func(t *testing.T) {
		copied := t.TempDir()
		ok(t, os.CopyFS(filepath.Join(copied, "binlog"), os.DirFS(filepath.Join(dir, "binlog"))))
		if _, err := o.replay(t, copied, ""); !wayOn.MatchString(fmt.Sprint(err)) {
			t.Errorf("without --archive-end: %v", err)
		}
		p, err := o.replay(t, copied, "binlog.000002")
		if err != nil || p.Left != 9 || !strings.Contains(fmt.Sprint(p.Doubts), "lacks its objects in cluster/") {
			t.Errorf("with --archive-end: %+v, %v", p, err)
		}
	})
	objects := 0
	for object, err := range store.Folder(dir).List(t.Context(), "", "") {
		ok(t, err)
		objects++
		// The state has a copy of the owner, and only the name of the minimum format counts.
		owner, minimum := object.Name == "cluster/0000000001.json", strings.HasPrefix(object.Name, "cluster/2")
		try("remove", owner, os.Remove, object.Name)
		try("truncate", minimum, func(file string) error { return os.Truncate(file, object.Size/2) }, object.Name)
		if !owner && !minimum { // they have no checksums
			try("corrupt", false, flipBit, object.Name)
		}
	}
	if objects != 13 {
		t.Errorf("the archive has %d objects", objects)
	}
}

// TestArchiveOf040: this archive has neither a recorded end nor a copy of its history.
func TestArchiveOf040(t *testing.T) {
	for lost, want := range map[string]string{
		"nothing": "", "parts": "had begun binlog.100005", "state": "--archive-end binlog.000004",
	} {
		dir := t.TempDir()
		ok(t, child.Unpack("../../../storage/stream/testdata/format6/mysql-history.tar.zst", dir))
		dir = filepath.Join(dir, "mysql-history", "archive")
		ok(t, os.RemoveAll(filepath.Join(dir, lost)))
		found, err := archive.New(archive.Config{Store: store.Folder(dir)}).Audit(t.Context())
		ok(t, err)
		e, err := ending(found, "")
		if got := fmt.Sprint(e.Warnings, err); !strings.Contains(got, want) || (got == "[] <nil>") != (want == "") {
			t.Errorf("without %s: %s", lost, got)
		}
	}
}
