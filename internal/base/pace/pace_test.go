package pace

import (
	"bytes"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestStreamsShareTheLimit: an idle hour before them gives them no credit.
func TestStreamsShareTheLimit(t *testing.T) {
	for rate, want := range map[uint64]time.Duration{0: 0, 100_000: 20 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			limit := New(rate)
			time.Sleep(time.Hour)
			began := time.Now()
			var streams sync.WaitGroup
			for range 2 {
				streams.Go(func() {
					n, err := io.Copy(io.Discard, limit.Reader(t.Context(), bytes.NewReader(make([]byte, 1e6))))
					if n != 1e6 || err != nil {
						t.Errorf("got %d, %v", n, err)
					}
				})
			}
			streams.Wait()
			if took := time.Since(began); took > want || took < want-2*burst {
				t.Errorf("took %s, want %s", took, want)
			}
		})
	}
}
