package archived

import (
	"strings"
	"testing"
)

// wantError checks that an error has a text, or is nil for "".
func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want %q", err, text)
	}
}
