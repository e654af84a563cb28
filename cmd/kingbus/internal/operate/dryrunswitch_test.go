package operate

import (
	"strings"
	"testing"

	"kingbus/internal/failover/roster"
)

func TestRefusalComesFirst(t *testing.T) {
	var out strings.Builder
	err := writeDryRun(&out, roster.Switch{To: "r1", Warnings: []string{"a hint", roster.Conditional + "refused"}})
	const want = "the switchover is refused\notherwise, r1 can become the source; nothing was changed\nbut: a hint\n"
	if err != nil || out.String() != want {
		t.Errorf("got %q, %v", &out, err)
	}
}
