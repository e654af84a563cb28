package archive

import (
	"bytes"
	"runtime"
	"strings"
	"testing"
)

// TestLargeManifest: a manifest that does not fit into the memory limit is not decoded. It does not
// count as corrupt, because a node with more memory may read it.
func TestLargeManifest(t *testing.T) {
	const limit = 16 << 20
	c := Config{Store: openStore(t, t.TempDir()), MemoryLimit: limit}
	text := []byte(`{"version": 1, "frames": [{}` + strings.Repeat(",{}", limit/8/3) + "]}")
	if err := c.Store.Put(t.Context(), described{"binlog.000001", 1}.object(), bytes.NewReader(text)); err != nil {
		t.Fatal(err)
	}
	a := New(c)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	err := a.Refresh(t.Context())
	runtime.ReadMemStats(&after)
	if err == nil || !strings.Contains(err.Error(), "increase --memory-limit") || len(a.Damaged()) > 0 {
		t.Errorf("Refresh returns %v; corrupt: %v", err, a.Damaged())
	}
	if used := after.TotalAlloc - before.TotalAlloc; used > limit/2 {
		t.Errorf("%d bytes were allocated for a manifest of %d bytes", used, len(text))
	}
}
