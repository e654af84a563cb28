package mysqltest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
)

// condaVersions has exact versions, so that all machines test with the same servers.
var condaVersions = map[Flavour]string{MySQL57: "5.7.20", MySQL80: "8.0.33", MySQL84: "8.4.2"}

// findConda returns a flavour from the cache, or from the channel conda-forge, as this machine is
// configured for it.
func findConda(ctx context.Context, flavour Flavour, progress Progress) (*Server, error) {
	version := condaVersions[flavour]
	dir, err := cached(ctx, "mysql-"+version+"-"+runtime.GOARCH, progress, func(dir string) error {
		progress.say("fetching MySQL %s from conda-forge (70 MB)", version)
		specs := []string{"mysql-server=" + version, "mysql-client=" + version}
		if flavour == MySQL57 {
			specs = []string{"mysql=" + version}
		}
		if err := fetchConda(ctx, dir, specs...); err != nil {
			return fmt.Errorf("mysqltest: %s: %w: %w", flavour, ErrUnavailable, err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	root := filepath.Join(dir, "root")
	share := filepath.Join(root, "share/mysql")
	plugins := filepath.Join(root, "lib/plugin")
	s := &Server{
		Flavour: flavour,
		mysqld:  filepath.Join(root, "bin/mysqld"),
		args: []string{"--basedir=" + root, "--lc-messages-dir=" + share,
			"--character-sets-dir=" + filepath.Join(share, "charsets"), "--plugin-dir=" + plugins},
		plugins: plugins,
		tools:   &clientSet{dirs: []string{filepath.Join(root, "bin")}, plugins: plugins},
	}
	if err := s.readVersion(ctx); err != nil {
		return nil, fmt.Errorf("mysqltest: %w; remove %s to fetch it again", err, dir)
	}
	return s, nil
}

// fetchConda installs packages with their libraries into dir/root. Nothing else on the machine changes.
func fetchConda(ctx context.Context, dir string, specs ...string) (err error) {
	program := ""
	for _, name := range []string{"micromamba", "mamba", "conda"} {
		if program, err = exec.LookPath(name); err == nil {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("%w micromamba, mamba or conda", errNoTool)
	}
	packages := filepath.Join(dir, "packages") // the downloads
	defer func() { err = errors.Join(err, os.RemoveAll(packages)) }()
	args := append([]string{"create", "--yes", "--quiet", "--prefix", filepath.Join(dir, "root"),
		"--override-channels", "--channel", "conda-forge"}, specs...)
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "LC_ALL=C", "CONDA_PKGS_DIRS="+packages)
	return runLines(cmd, func(string) {})
}

// formerWords has statements of today with the words that MySQL knew before 8.2.
var formerWords = strings.NewReplacer(
	"SHOW BINARY LOG STATUS", "SHOW MASTER STATUS",
	"RESET BINARY LOGS AND GTIDS", "RESET MASTER",
	"DISABLE ON REPLICA", "DISABLE ON SLAVE",
	"SET_ANY_DEFINER", "SET_USER_ID",
)
