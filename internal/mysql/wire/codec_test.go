package wire

import (
	"runtime"
	"testing"
	"time"
)

// TestProcessorStaysFree: while all processors but one compress long packs, another long pack waits, and a
// short one does not.
func TestProcessorStaysFree(t *testing.T) {
	busy := max(1, runtime.GOMAXPROCS(0)-1)
	if cap(compressing) != busy {
		t.Fatalf("%d of %d processors may compress", cap(compressing), runtime.GOMAXPROCS(0))
	}
	for _, how := range packings[:2] {
		for range busy {
			compressing <- struct{}{}
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			appendCompressed(nil, make([]byte, longPack), how)
		}()
		appendCompressed(nil, make([]byte, longPack-1), how)
		select {
		case <-done:
			t.Errorf("%v: a long pack was compressed on the last processor", how)
		case <-time.After(100 * time.Millisecond):
		}
		for range busy {
			<-compressing
		}
		<-done
	}
}
