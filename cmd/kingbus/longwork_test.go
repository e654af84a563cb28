package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

// TestLongWorkEnds: a command returns only when the node can take the next one, after a result and after a failure.
func TestLongWorkEnds(t *testing.T) {
	t.Parallel()
	for last, fails := range map[string]bool{`{"result":{}}`: false, `{"failure":{"error":"no archive"}}`: true} {
		var free atomic.Bool
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, last+"\n")
			_ = http.NewResponseController(w).Flush()
			time.Sleep(100 * time.Millisecond) // as on a busy machine
			free.Store(true)
		}))
		t.Cleanup(node.Close)
		_, err := newClient(node.URL, "", nil).verifyArchive(t.Context(), func(_, _ uint64) {
			t.Errorf("%s counts as progress", last)
		})
		if (err != nil) != fails || !free.Load() {
			t.Errorf("%s: got %v; the node is free: %v", last, err, free.Load())
		}
	}
}
