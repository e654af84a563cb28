package instance

import (
	"context"
	"strings"
	"testing"

	"kingbus/internal/mysql/wire"
)

// withEvent is a server with one disabled event. It records whether it has got ALTER EVENT.
type withEvent struct{ altered bool }

func (*withEvent) MariaDB() bool { return true }

func (w *withEvent) Query(_ context.Context, sql string) (*wire.Result, error) {
	w.altered = w.altered || strings.HasPrefix(sql, "ALTER")
	return &wire.Result{Rows: [][][]byte{{[]byte("app@%")}}}, nil
}

// TestDefiners: the test statement goes to no server that would replicate it, or at which it would wait.
func TestDefiners(t *testing.T) {
	for name, s := range map[string]State{
		"replica": {},
		"Galera":  {Variables: map[string]string{"wsrep_on": "ON"}},
		"backup":  {ApplierLock: "backup lock"},
	} {
		server, want := &withEvent{}, name == "replica"
		err := s.Add(t.Context(), server, Definers)
		if err != nil || server.altered != want || s.Knows(Definers) != want {
			t.Errorf("%s: altered %v, known %v: %v", name, server.altered, s.Knows(Definers), err)
		}
	}
}
