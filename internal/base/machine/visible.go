package machine

import (
	"fmt"
	"path/filepath"
	"strings"
)

// CheckVisible refuses a directory that the units of the package would not see, because ProtectHome or PrivateTmp
// hides it. ReadWritePaths overrides neither. flag names the directory in the error.
func CheckVisible(flag, dir string) error {
	for _, path := range []string{dir, Resolve(dir)} {
		for _, hidden := range []string{"/home", "/root", "/run/user", "/tmp", "/var/tmp"} {
			if strings.HasPrefix(filepath.Clean(path)+"/", hidden+"/") {
				return fmt.Errorf("%s: systemd hides %s from the service: choose another directory, "+
					"or bind-mount this one below /srv", flag, hidden)
			}
		}
	}
	return nil
}

// Resolve returns a path without symbolic links. Its end need not exist.
func Resolve(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(Resolve(parent), filepath.Base(path))
	}
	return path
}
