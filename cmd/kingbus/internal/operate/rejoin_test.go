package operate

import (
	"bytes"
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/failover/rejoin"
)

// TestRebuildDeclined: "yes" is no confirmation, and the command says so.
func TestRebuildDeclined(t *testing.T) {
	var out bytes.Buffer
	p := cli.Process{Stdin: strings.NewReader("yes\n"), Stderr: &out}
	if confirmRebuild(p, "db1", rejoin.Rebuild{}) || !strings.Contains(out.String(), "not confirmed") {
		t.Error(&out)
	}
}
