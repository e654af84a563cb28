package detect

import (
	"errors"
	"testing"

	"kingbus/internal/raftlog/vfs"
)

// TestPauseRecordStays: a node that catches up while it stops keeps its record.
func TestPauseRecordStays(t *testing.T) {
	p := pauseRecord{fs: vfs.OS{}, dir: t.TempDir()}
	if err := errors.Join(p.write(), p.remove()); err != nil || !p.exists() {
		t.Errorf("the record is gone: %v", err)
	}
}
