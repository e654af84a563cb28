package rig

import (
	"os"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestTempDirOutlivesProcesses: a node may get an archive in t.TempDir after its first start. The removal of that
// directory fails if the node still writes.
func TestTempDirOutlivesProcesses(t *testing.T) {
	Dir(t)
	var archive string
	t.Cleanup(func() { // in place of the one that kills a process
		if _, err := os.Stat(archive); err != nil {
			t.Error(err)
		}
	})
	archive = t.TempDir()
}
