package admin

import (
	"net/http"
	"testing"
	"time"
)

// TestSeparateLoginLimits: logins with the read-only token displace only each other.
func TestSeparateLoginLimits(t *testing.T) {
	now := time.Unix(2000, 0)
	s := newConsole(t, sample(), &now)
	administrator, reader := enter(t, s, code(t, s, testToken)), enter(t, s, code(t, s, readToken))
	unused := code(t, s, testToken)
	for range maxSessions {
		s.sessions.code(mayLook)
		s.sessions.begin(mayLook)
	}
	if w := browse(s, "GET", "/api/v1/status", "", administrator); w.Code != http.StatusOK {
		t.Errorf("the session of the administrator: %d", w.Code)
	}
	if w := browse(s, "GET", "/api/v1/status", "", reader); w.Code != http.StatusUnauthorized {
		t.Errorf("the oldest session of the read-only token: %d", w.Code)
	}
	enter(t, s, unused)
}
