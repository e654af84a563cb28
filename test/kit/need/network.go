package need

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// OwnNetwork reports whether the test runs in a network namespace of its own. If not, it runs the test in one, and
// the caller has nothing more to do.
func OwnNetwork(t *testing.T) bool {
	t.Helper()
	const inside = "KINGBUS_TEST_ISOLATED"
	Root(t)
	ip := Program(t, "ip")
	if os.Getenv(inside) != "" {
		if out, err := exec.Command(ip, "link", "set", "lo", "up").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return true
	}
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), inside+"=1")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()+" ") {
		t.Fatalf("in a network namespace: %v\n%s", err, out)
	}
	return false
}
