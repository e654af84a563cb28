package series

import (
	"os"
	"path/filepath"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
)

// MySQL can leave the last GTID of a file out of the next file's PREVIOUS_GTIDS.
func TestShortPreviousGTIDs(t *testing.T) {
	w := &binlogtest.Writer{UUID: [16]byte{1}, ServerID: 7, Time: 1, Checksum: binlog.ChecksumCRC32}
	one := w.Transaction(w.Begin(nil), 10)
	listed := w.Executed.Clone()
	one = w.Rotate(w.Transaction(one, 10), "binlog.000002")
	last := w.Executed.Last(listed.SIDs()[0])
	w.Executed = listed
	dir, disk := t.TempDir(), &Disk{}
	for i, events := range [][]byte{one, w.Transaction(w.Begin(nil), 10)} {
		disk.Paths = append(disk.Paths, filepath.Join(dir, []string{name, "binlog.000002"}[i]))
		if err := os.WriteFile(disk.Paths[i], append([]byte(binlog.Magic), events...), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s, err := open(t, disk)
	if err != nil {
		t.Fatal(err)
	}
	if place, err := s.Find(t.Context(), stream.Target{GTID: last}); err != nil || place.Position.File != name {
		t.Errorf("%s is at %s: %v", last, place.Position, err)
	}
}
