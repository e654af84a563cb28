package restorer

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/integrity"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/stream"
)

// TestNotCompared: a result names each table that it leaves out.
func TestNotCompared(t *testing.T) {
	var got Tested
	got.Ignored = "tmp.*,`d`.`a.b`"
	ignore, err := ParseIgnored(got.Ignored)
	wantError(t, err, "")
	got.ignore = ignore
	got.judge(map[string]string{
		"`d`.`a.b`": integrity.NotRead, "`d`.`old`": integrity.ByColumns + "1",
		"`d`.`new`": integrity.ByColumns + "1", "`d`.`t`": "1",
	}, map[string]string{
		"`d`.`a.b`": "2", "`d`.`old`": "2", "`d`.`new`": integrity.ByColumns + "2", "`d`.`t`": "1", "`tmp`.`t`": "1",
	})
	if text := fmt.Sprintf("%v %.11v", got.Differences, got.NotCompared); text != "[{`d`.`new` different rows}] "+
		"[{`d`.`a.b` --ignore-ta} {`d`.`old` it has a mu} {`tmp`.`t` --ignore-ta}]" {
		t.Error(text)
	}
	if scope := got.Scope(); scope.Names() != "d.new" {
		t.Errorf("the result names %s", scope.Names())
	}
	if text := got.Outcome(); !strings.Contains(text, `1 of 2 tables equal, 3 left out (--ignore-table "tmp.*,`) {
		t.Error(text)
	}
}

// TestOrderStarts has a letter for each earlier backup: t for a tested one, m for one with a missing object, n for
// a test without a result, and upper case for a blocked one.
func TestOrderStarts(t *testing.T) {
	for earlier, want := range map[string]string{
		"": "", "tt": "10", "ttu": "120", "tutuu": "23410", "uuu": "012", "UUuu": "2310", "Tu": "10", "TU": "10",
		"muu": "120", "m": "0", "tn": "01", "tnn": "210", "unun": "3210", "tnnn": "2310", "ntn": "120",
	} {
		all, blocked := make([]backups.Backup, len(earlier)), map[string]bool{}
		for i, letter := range earlier {
			all[i].ID = fmt.Sprint(i)
			blocked[all[i].ID] = letter < 'a'
			all[i].Tried = letter == 'n' || letter == 't'
			if letter == 'm' {
				all[i].Missing = []string{"000001.tar.zst"}
			}
			if letter == 't' || letter == 'T' {
				all[i].Tests = []backups.Result{{Failure: "a failed test is completed too"}}
			}
		}
		tried := ""
		for _, b := range orderStarts(all, func(b backups.Backup) bool { return blocked[b.ID] }) {
			tried = b.ID + tried
		}
		if tried != want {
			t.Errorf("%s: got %s, want %s", earlier, tried, want)
		}
	}
}

// TestStartNeedsSpace: a range that is too large for the disk does not prevent the tests of later ones.
func TestStartNeedsSpace(t *testing.T) {
	a := archive.New(archive.Config{Store: store.Folder(t.TempDir())})
	start := func(sizes ...uint64) (Plan, error) {
		all := make([]backups.Backup, len(sizes))
		for i, size := range sizes {
			all[i].ID, all[i].Size, all[i].History = fmt.Sprint(i), size, 1
			all[i].Position = binlog.Position{File: fmt.Sprintf("binlog.%06d", i+1), Pos: binlog.MagicSize}
		}
		from := &archived.Archive{Backups: backups.New(a), State: a.State}
		j := restoreJob{Request: Request{Dir: t.TempDir()}, from: from}
		j.left = orderStarts(all, func(backups.Backup) bool { return false })
		return j.nextStart(t.Context())
	}
	p, err := start(1<<62, 1, 1)
	if err != nil || p.Backup != "1" || !strings.Contains(fmt.Sprint(p.Warnings), "backup 0 cannot be used") {
		t.Errorf("got %s with %v: %v", p.Backup, p.Warnings, err)
	}
	_, err = start(1<<62, 1<<62)
	wantError(t, err, "MiB are needed")
	if errors.As(err, new(noBackupError)) {
		t.Errorf("the test would go on without a replay: %v", err)
	}
}

func TestWithImports(t *testing.T) {
	const own, dump = "3e11fa47-71ca-11e1-9e33-c80aa9429562:1", "11111111-1111-1111-1111-111111111111:1-3"
	all := make([]backups.Backup, 4)
	for i, has := range []string{own, own, own + "," + dump, own + "," + dump} {
		all[i].GTIDs = setOf(t, has)
	}
	for i, want := range []int{0, 1, 0, 1} {
		if got := withImports(all[:i], all[i], stream.Imports{{GTIDs: setOf(t, dump)}}); len(got) != want {
			t.Errorf("backup %d: got %d earlier ones, want %d", i, len(got), want)
		}
	}
}
