package admin

import (
	"net/http"
	"testing"

	"kingbus/internal/admin/api"
)

// TestSeparateLoginLimits: logins with the read-only token displace only each other.
func TestSeparateLoginLimits(t *testing.T) {
	s := newServerWith(t, func(cfg *Config) { cfg.ReadToken = func() string { return readToken } })
	administrator, reader := enter(t, s, code(t, s, testToken)), enter(t, s, code(t, s, readToken))
	unused := code(t, s, testToken)
	for range maxSessions {
		s.sessions.code(identity{rights: api.MayLook})
		s.sessions.begin(identity{rights: api.MayLook})
	}
	if w := browse(s, "GET", "/api/v1/status", "", administrator); w.Code != http.StatusOK {
		t.Errorf("the session of the administrator: %d", w.Code)
	}
	if w := browse(s, "GET", "/api/v1/status", "", reader); w.Code != http.StatusUnauthorized {
		t.Errorf("the oldest session of the read-only token: %d", w.Code)
	}
	enter(t, s, unused)
}
