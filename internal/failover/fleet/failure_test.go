package fleet

import (
	"syscall"
	"testing"

	"kingbus/internal/mysql/wire"
)

// TestListedFailure: a server that refuses a login, or shows another key, has answered.
func TestListedFailure(t *testing.T) {
	for err, want := range map[error]string{
		syscall.ECONNREFUSED:                       "does not answer",
		wire.ErrUntrusted:                          "answers, but cannot be read",
		wire.Errorf(wire.ErAccessDenied, "denied"): "answers, but cannot be read",
	} {
		if got := (Listed{err: err}).Failure(); got != want {
			t.Errorf("%v: got %q, want %q", err, got, want)
		}
	}
}
