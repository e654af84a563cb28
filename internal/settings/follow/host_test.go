package follow

import (
	"strings"
	"testing"
)

// TestHostWithLogin: the status and the log show the host, so it must not be a DSN.
func TestHostWithLogin(t *testing.T) {
	host := "user:secret@tcp(db1)/"
	_, err := Change{Host: &host}.apply(Setting{})
	if err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v", err)
	}
}
