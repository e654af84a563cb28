package source

import (
	"errors"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/stream"
)

func TestShortBinlog(t *testing.T) {
	restarted := []logFile{{"binlog.000002", 500}, {"binlog.000003", 198}}
	for name, tt := range map[string]struct {
		files                  []logFile
		executed, purged, sync string
		short                  bool
	}{
		"InnoDB has all rows":       {restarted, "1-20", "11-20", "0", true},
		"it has unconfirmed rows":   {restarted, "1-22", "11-22", "0", true},
		"it has lost rows":          {restarted, "1-15", "1", "0", true},
		"SET GLOBAL was not seen":   {restarted, "1-15", "1", "1", true},
		"it has lost the last file": {restarted[:1], "1-15", "1", "100", true},
		"reset":                     {[]logFile{{"binlog.000001", 198}}, "1", "1", "1", false},
		"purged":                    {restarted[1:], "1-30", "1-30", "0", false},
	} {
		f := sane()
		f.files, f.executed, f.purged = tt.files, mustSet(fakeUUID+":"+tt.executed), mustSet(fakeUUID+":"+tt.purged)
		here := standing{
			at: binlog.Position{File: "binlog.000002", Pos: 900}, executed: mustSet(fakeUUID + ":1-20"),
			source: stream.Source{UUID: fakeUUID, Variables: map[string]string{"sync_binlog": tt.sync}},
		}
		_, err := makePlan(f, here, follow.Start{}, 1<<32-1)
		var p *Problem
		if !errors.As(err, &p) || !p.Diverged {
			t.Fatalf("%s: got %v, want a refusal", name, err)
		}
		cause, command := strings.Contains(p.Reason, "sync_binlog"), strings.Contains(p.Action, "failover --force")
		if cause != tt.short || command != tt.short || !strings.Contains(p.Action, "new-history") {
			t.Errorf("%s: got %v", name, p)
		}
		var want uint64
		if len(tt.files) == len(restarted) {
			want = 400
		}
		if p.Cut != want {
			t.Errorf("%s: the source has lost %d bytes, want %d", name, p.Cut, want)
		}
	}
}

// TestShortMariaBinlog has the lists of peekFiles.
func TestShortMariaBinlog(t *testing.T) {
	here := standing{at: binlog.Position{File: "binlog.000002", Pos: 900}}
	for oldest, want := range map[string]bool{"binlog.000001": true, "binlog.000003": false} {
		f := sane()
		f.maria, f.files = true, []logFile{{oldest, unknownSize}, {"binlog.000004", unknownSize}}
		if got := lostEnd(f, here); got != want {
			t.Errorf("with the oldest file %s, lostEnd is %v", oldest, got)
		}
	}
}
