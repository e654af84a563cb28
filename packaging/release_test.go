package packaging

import (
	"os"
	"path/filepath"
	"testing"

	"kingbus/test/kit/need"
	"kingbus/test/kit/product"
)

// fakeGo builds programs that do nothing. Its GOROOT is the working directory, which has a licence.
const fakeGo = `#!/bin/sh
[ "$1" != env ] || pwd
while [ $# -gt 0 ] && [ "$1" != -o ]; do shift; done
[ $# = 0 ] || echo '#!/bin/sh' | install -D /dev/stdin "$2"
`

// TestRelease: the archive, the chart and the collection of a release need no file of the repository.
func TestRelease(t *testing.T) {
	need.NoRace(t)
	need.Servers(t) // bash and GNU tar
	inputs := []string{
		"README.md", "CHANGELOG.md", "SECURITY.md", "LICENSE", "go.mod", "docs", "monitoring", "packaging",
		"ARCHITECTURE.md", "CONTRIBUTING.md", "test/cdc/README.md", "test/e2e/failover/testdata/read-only.md",
		"internal/admin/webhook/testdata/message.json",
	}
	product.Track(t, inputs...)
	clone, user := t.TempDir(), t.TempDir()
	run := func(env []string, name string, args ...string) {
		t.Helper()
		if out, err := command(t, env, name, args...); err != nil {
			t.Fatalf("%s %v: %v\n%s", name, args, err, out)
		}
	}
	run(nil, "cp", append(append([]string{"-R", "--parents"}, inputs...), clone)...)
	goCommand := filepath.Join(clone, "go")
	if err := os.WriteFile(goCommand, []byte(fakeGo), 0o755); err != nil {
		t.Fatal(err)
	}
	run(nil, goCommand, "build", "-o", clone+"/bin/kingbus")
	run([]string{"GO=" + goCommand, "LDFLAGS=", "SOURCE_DATE_EPOCH=1"},
		clone+"/packaging/release.sh", "1.2.3", "linux/arm64")

	run(nil, "sh", "-ec", `for file in "$0"/bin/release/*gz; do tar -xf "$file" -C "$1"; done`, clone, user)
	run(nil, "diff", "--recursive", "packaging/chart", user+"/kingbus")
	run(nil, "diff", "--recursive", "--exclude=__pycache__", "packaging/ansible/playbooks", user+"/playbooks")
	run([]string{"PREFIX=/usr", "DESTDIR=" + user + "/root"},
		user+"/kingbus_1.2.3_linux_arm64/packaging/install.sh", "install")
	if _, err := os.Stat(user + "/root/usr/share/doc/kingbus/LICENSES-THIRD-PARTY"); err != nil {
		t.Error(err)
	}
}
