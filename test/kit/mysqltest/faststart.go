package mysqltest

import (
	"context"
	_ "embed"
	"fmt"
	"hash/crc32"
	"os/exec"
	"path/filepath"
	"strings"
)

//go:embed testdata/faststart.c
var fastStartSource string

// fastStart returns the path of the library in testdata/faststart.c. It compiles the library once per
// machine.
func fastStart(ctx context.Context, progress Progress) (string, error) {
	const name = "faststart.so"
	version := crc32.ChecksumIEEE([]byte(fastStartSource))
	dir, err := cached(ctx, fmt.Sprintf("faststart-%08x", version), progress, func(dir string) error {
		cmd := exec.CommandContext(ctx, "cc", "-O1", "-shared", "-fPIC", "-nostdlib", "-o", filepath.Join(dir, name),
			"-x", "c", "-")
		cmd.Stdin = strings.NewReader(fastStartSource)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("mysqltest: compile %s: %w: %s", name, err, lastLines(string(out), 5))
		}
		return nil
	})
	return filepath.Join(dir, name), err
}
