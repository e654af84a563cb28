package failover

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// renewWithCA gives the pinned source db1 a new key, which only its CA vouches for. The next link must work.
func renewWithCA(t *testing.T, n *rig.Node, db1 *mysqltest.Instance) {
	t.Helper()
	_, install := newKey(t, db1)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	text, err := os.ReadFile(filepath.Join(db1.Dir, "renewed.pem"))
	if err == nil {
		err = os.WriteFile(ca, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	install()
	n.Insist("server", "change", "db1", "--ssl-ca", ca)
	n.Stop()
	n.Start()
	n.Await("the link with the new key", func(st api.Status) bool { return st.Source.Connected })
	wait.For(t, "the warning for a certificate of one hour", func() error {
		out, _ := n.Run("check", "--all") // other goals are not reached
		return wait.That(strings.Contains(out, "[certificate_expires]"), "%s", out)
	})
}
