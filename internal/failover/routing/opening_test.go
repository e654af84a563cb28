package routing

import (
	"context"
	"io"
	"syscall"
	"testing"

	"kingbus/internal/mysql/wire"
)

// TestUnanswered: only a refusal by the source opens the port.
func TestUnanswered(t *testing.T) {
	for _, c := range []struct {
		failure      error
		wait, refuse bool
	}{
		{syscall.ECONNREFUSED, false, true},
		{context.DeadlineExceeded, true, true},
		{io.ErrUnexpectedEOF, true, true},
		{wire.Errorf(wire.ErServerShutdown, "shutdown"), true, true},
		{wire.Errorf(3024, "maximum statement execution time exceeded"), true, true},
		{wire.Errorf(wire.ErAccessDenied, "access denied"), false, false},
	} {
		if wait, err := Unanswered(t.Context(), c.failure); wait != c.wait || (err != nil) != c.refuse {
			t.Errorf("%v: got %t, %v", c.failure, wait, err)
		}
	}
}
