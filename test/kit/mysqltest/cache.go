package mysqltest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// cacheDir returns the folder for everything that outlives a test run: $KINGBUS_CACHE, else kingbus
// in the user's cache folder, else (no HOME) a folder of this user's in the temporary folder. It
// exists when cacheDir returns.
func cacheDir() (string, error) {
	dir := os.Getenv("KINGBUS_CACHE")
	if dir == "" {
		if base, err := os.UserCacheDir(); err == nil {
			dir = filepath.Join(base, "kingbus")
		} else {
			dir = filepath.Join(os.TempDir(), "kingbus-cache-"+strconv.Itoa(os.Getuid()))
			if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
				return "", fmt.Errorf("mysqltest: make the cache folder: %w", err)
			}
			// kingbus runs programs from this folder. Its name can be guessed, so another user
			// could have made it.
			st, err := os.Lstat(dir)
			if err != nil {
				return "", fmt.Errorf("mysqltest: %w", err)
			}
			if sys, ok := st.Sys().(*syscall.Stat_t); !ok || !st.IsDir() || int(sys.Uid) != os.Getuid() {
				return "", fmt.Errorf("mysqltest: cache folder %s belongs to another user; set KINGBUS_CACHE", dir)
			}
		}
	}
	dir, err := filepath.Abs(filepath.Join(dir, "mysqltest"))
	if err != nil {
		return "", fmt.Errorf("mysqltest: %w", err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", fmt.Errorf("mysqltest: make the cache folder: %w; set KINGBUS_CACHE to one that can be written", err)
	}
	return dir, nil
}

// cached returns a folder of the cache, and calls build to make it if it does not exist. build gets
// an empty folder, which is renamed when build has succeeded. So build must not store paths of it.
// One process at a time builds, and the others wait for it.
func cached(ctx context.Context, name string, progress Progress, build func(dir string) error) (string, error) {
	cache, err := cacheDir()
	if err != nil {
		return "", err
	}
	final := filepath.Join(cache, name)
	if _, err := os.Stat(final); err == nil {
		return final, nil
	}
	unlock, err := lockFile(ctx, final+".lock", progress)
	if err != nil {
		return "", fmt.Errorf("mysqltest: lock %s: %w", name, err)
	}
	defer unlock()
	if _, err := os.Stat(final); err == nil {
		return final, nil
	}
	tmp := final + ".tmp" // left by a killed build; the lock keeps others from using it
	if err := os.RemoveAll(tmp); err != nil {
		return "", fmt.Errorf("mysqltest: %w", err)
	}
	if err := os.Mkdir(tmp, 0o755); err != nil {
		return "", fmt.Errorf("mysqltest: %w", err)
	}
	if err := build(tmp); err != nil {
		return "", errors.Join(err, os.RemoveAll(tmp))
	}
	if err := os.Rename(tmp, final); err != nil {
		return "", fmt.Errorf("mysqltest: %w", err)
	}
	return final, nil
}

// lockFile takes an exclusive flock, which the kernel releases when the process dies. The file is
// never removed. If it were, two processes could hold locks on two files of the same name.
func lockFile(ctx context.Context, path string, progress Progress) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	for said := false; ; {
		err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return func() { _ = f.Close() }, nil
		}
		if !errors.Is(err, unix.EWOULDBLOCK) && !errors.Is(err, unix.EINTR) {
			_ = f.Close()
			return nil, err
		}
		if !said {
			progress.say("waiting for another process that prepares %s", filepath.Base(path))
			said = true
		}
		select {
		case <-ctx.Done():
			_ = f.Close()
			return nil, ctx.Err()
		case <-time.After(100 * time.Millisecond):
		}
	}
}
