package verdict

import (
	"strings"
	"testing"
)

// TestStartingSource: while a port waits for a restarted source, the status neither says that applications can
// write, nor advises a statement that kingbus is about to run.
func TestStartingSource(t *testing.T) {
	for _, closedBy := range []string{"", "read_only"} {
		f := Facts{Managed: true, Linked: true, ClosedBy: closedBy, Paths: []Path{{Node: "k1", Starting: true}}}
		if w := Summarize(f, Situation{}).Writes; w.Code != WritesBlocked || !strings.HasPrefix(w.Next, "wait") {
			t.Errorf("closed by %q: %+v", closedBy, w)
		}
	}
}
