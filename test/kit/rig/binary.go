package rig

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"kingbus/internal/base/keys"
	"kingbus/test/kit/child"
	"kingbus/test/kit/launch"
	"kingbus/test/kit/need"
	"kingbus/test/kit/product"
	"kingbus/test/kit/wait"
)

// binaryVariable is the environment variable that names a kingbus to test instead of a new build.
const binaryVariable = "KINGBUS_TEST_BINARY"

// built has what all tests of a package share. The directory has the binaries, and keys for all nodes,
// because generating keys takes a third of a second of CPU time.
var built struct {
	once   sync.Once
	dir    *child.Folder
	binary string
	err    error
}

// Command returns a command that runs the kingbus binary under test.
func Command(ctx context.Context, t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	return launch.Command(ctx, program(t), args...)
}

// program returns the path of the kingbus binary under test.
func program(t *testing.T) string {
	t.Helper()
	built.once.Do(func() {
		product.TrackCode(t)
		built.err = prepare(product.Root(t))
	})
	if built.err != nil {
		t.Fatal(built.err)
	}
	return built.binary
}

// prepare fills built.
func prepare(root string) (err error) {
	if built.dir, err = child.NewFolder("", "kingbus-e2e-"); err != nil {
		return err
	}
	if _, err := keys.Ensure(built.dir.File("keys"), []string{"127.0.0.1"}, time.Now()); err != nil {
		return err
	}
	if built.binary = os.Getenv(binaryVariable); built.binary != "" {
		return wait.That(filepath.IsAbs(built.binary), "%s=%q: use an absolute path", binaryVariable, built.binary)
	}
	built.binary = built.dir.File("kingbus")
	return build(root, built.binary)
}

// build writes the kingbus binary of a source tree to a file. Unlike `go build`, `go run` keeps the
// binary in Go's build cache. So it is linked once for all packages and runs.
func build(tree, file string, flags ...string) error {
	cmd := exec.Command("go", "run", "-buildvcs=false", `-exec=sh -c 'cp "$0" "$KINGBUS_COPY"'`)
	cmd.Dir = tree
	cmd.Env = append(cmd.Environ(), "KINGBUS_COPY="+file, "CGO_ENABLED=0")
	if *raceBuild {
		cmd.Args, cmd.Env = append(cmd.Args, "-race"), append(cmd.Env, "CGO_ENABLED=1")
	}
	cmd.Args = append(append(cmd.Args, flags...), "./cmd/kingbus")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build kingbus in %s: %w: %s", tree, err, out)
	}
	return nil
}

// releases has a function for each commit that builds its binary once.
var releases sync.Map

// BuildRelease returns the path of the kingbus binary of a commit. Its source comes from the history of
// this repository, which a shallow clone lacks.
func BuildRelease(t *testing.T, commit string) string {
	t.Helper()
	git, root := need.Program(t, "git"), product.Root(t)
	if out, err := exec.Command(git, "-C", root, "cat-file", "-e", commit+"^{commit}").CombinedOutput(); err != nil {
		need.Lacks(t, fmt.Sprintf("the commit %s in its clone, run `git fetch --unshallow`: %s", commit, out))
	}
	program(t) // creates the directory
	file := built.dir.File("kingbus-" + commit)
	once, _ := releases.LoadOrStore(commit, sync.OnceValue(func() error {
		tree := file + ".src"
		const unpack = `mkdir "$2" && git -C "$0" archive "$1" | tar -x -C "$2"`
		if out, err := exec.Command("sh", "-c", unpack, root, commit, tree).CombinedOutput(); err != nil {
			return fmt.Errorf("unpack %s: %w: %s", commit, err, out)
		}
		return build(tree, file, "-trimpath") // otherwise, the build cache depends on the temporary directory
	}))
	if err := once.(func() error)(); err != nil {
		t.Fatal(err)
	}
	return file
}
