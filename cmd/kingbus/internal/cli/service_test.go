package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/base/machine"
	"kingbus/internal/settings/config"
	"kingbus/test/kit/need"
)

func TestWritableDirectories(t *testing.T) {
	need.NoRace(t)
	cfg := &config.Config{DataDir: "/data/king bus", Archive: config.Archive{URL: "file:///srv/100%25"}}
	cfg.TLS.Cert = "/etc/kingbus/keys/tls/node.pem"
	const want = `[Service]
ReadWritePaths="-/data/king bus"
ReadWritePaths="-/etc/kingbus/keys/tls"
# With ReadWritePaths for the archive, a failed mount would keep the node from starting.
ProtectSystem=full
# For a directory that the nodes share through a group.
RestrictSUIDSGID=no
SystemCallFilter=@chown
`
	if got := string(writableDirectories(cfg)); !strings.HasSuffix(got, want) {
		t.Errorf("got\n%s", got)
	}
	cfg.Archive.URL = "file:///usr/100%25"
	if got := string(writableDirectories(cfg)); !strings.Contains(got, `ReadWritePaths="-/usr/100%%"`) {
		t.Errorf("with a directory of the system, got\n%s", got)
	}
	cfg.Archive.URL = "s3://bucket/k"
	if got := string(writableDirectories(cfg)); !strings.HasSuffix(got, "/keys/tls\"\n") {
		t.Errorf("with a bucket, got\n%s", got)
	}
}

// TestHiddenFromService: the unit has ProtectHome and PrivateTmp. In a private /tmp, a node would lose its data
// at each stop.
func TestHiddenFromService(t *testing.T) {
	need.NoRace(t)
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink("/usr", link); err != nil {
		t.Fatal(err)
	}
	if got := machine.Resolve(link + "/no/such"); got != "/usr/no/such" {
		t.Errorf("the link is resolved to %s", got)
	}
	for dir, hidden := range map[string]bool{
		"/home/mysql/kingbus": true, "/root": true, "/tmp/archive": true, "/var/tmp/k": true, "/run/user/0/k": true,
		"/var/lib/kingbus": false, "/homes/k": false, "/srv/tmp": false, "": false,
	} {
		if err := machine.CheckVisible("--data-dir", dir); (err != nil) != hidden {
			t.Errorf("%q: %v", dir, err)
		}
	}
}
