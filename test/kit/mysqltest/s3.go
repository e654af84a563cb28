package mysqltest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
)

// Exact versions of S3 servers, so that all machines test with the same ones.
const (
	versityVersion = "v1.8.0"
	seaweedVersion = "4.18"
)

// FindVersityGW returns the path of versitygw, an S3 server over a folder. Go builds it once. The error
// wraps ErrUnavailable if it cannot be had.
func FindVersityGW(ctx context.Context, progress Progress) (string, error) {
	dir, err := cached(ctx, "versitygw-"+versityVersion+"-"+runtime.GOARCH, progress, func(dir string) error {
		progress.say("building versitygw %s", versityVersion)
		cmd := exec.CommandContext(ctx, "go", "install", "github.com/versity/versitygw/cmd/versitygw@"+versityVersion)
		cmd.Env = append(os.Environ(), "GOBIN="+dir, "CGO_ENABLED=0")
		if err := runLines(cmd, func(string) {}); err != nil {
			return fmt.Errorf("mysqltest: versitygw: %w: %w", ErrUnavailable, err)
		}
		return nil
	})
	return filepath.Join(dir, "versitygw"), err
}

// FindSeaweedFS returns the path of SeaweedFS's program, weed, from the cache or from conda-forge. The error
// wraps ErrUnavailable if it cannot be had.
func FindSeaweedFS(ctx context.Context, progress Progress) (string, error) {
	dir, err := cached(ctx, "seaweedfs-"+seaweedVersion+"-"+runtime.GOARCH, progress, func(dir string) error {
		progress.say("fetching SeaweedFS %s from conda-forge", seaweedVersion)
		if err := fetchConda(ctx, dir, "seaweedfs="+seaweedVersion); err != nil {
			return fmt.Errorf("mysqltest: SeaweedFS: %w: %w", ErrUnavailable, err)
		}
		return nil
	})
	return filepath.Join(dir, "root/bin/weed"), err
}
