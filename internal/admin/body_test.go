package admin

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/wait"
)

func TestLargeBodies(t *testing.T) {
	var s Server
	send := func(ctx context.Context, size int) error {
		ctx = context.WithValue(ctx, callerKey{}, caller{identity: identity{rights: api.MayLook}})
		r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", strings.NewReader(strings.Repeat(" ", size)))
		r.Header.Set("Content-Type", "application/json")
		_, err := s.bodyUpTo(httptest.NewRecorder(), r, maxSetBody)
		return err
	}
	running, end := context.WithCancel(t.Context())
	defer end()
	for i := range maxSearches + 1 {
		if err := send(running, maxBody+1); (err != nil) != (i == maxSearches) {
			t.Fatalf("large request %d: %v", i, err)
		}
	}
	if err := send(running, maxBody); err != nil {
		t.Errorf("a small request: %v", err)
	}
	end()
	wait.For(t, "room for a large request", func() error { return send(t.Context(), maxBody+1) })
}
