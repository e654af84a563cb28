package upload

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"kingbus/internal/storage/archive"
)

// TestFinal: the archive ends on purpose only if it has the whole binlog, and only until kingbus follows again.
func TestFinal(t *testing.T) { inBubble(t, testFinal) }

func testFinal(t *testing.T) {
	s, in := newSource(t), newStore(t)
	n := s.node("a", archive.Config{Store: in})
	want := func(when string, final bool) {
		t.Helper()
		time.Sleep(2 * time.Minute)
		state, err := n.Archive.State(t.Context())
		if err != nil || state.Final != final || n.Status().Final != final {
			t.Fatalf("%s: the state is %+v, and the status %+v: %v", when, state, n.Status(), err)
		}
	}
	s.file(3)
	want("before leaving", false)
	in.set(func(_ context.Context, _, name string) error {
		if strings.HasPrefix(name, "parts/") {
			return errors.New("no space")
		}
		return nil
	})
	s.transactions(1)
	s.left.Store(true)
	want("without the last transaction", false)
	in.set(func(context.Context, string, string) error { return nil })
	want("with everything", true)
	n.kill()
	n = s.node("b", archive.Config{Store: in})
	want("under another leader", true)
	s.left.Store(false)
	want("after a start", false)
}
