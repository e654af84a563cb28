package mysqltest

import (
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

// MariaBackup copies a running MariaDB with mariadb-backup, and prepares the copy. It returns the
// directory.
func MariaBackup(t testing.TB, inst *Instance) string {
	t.Helper()
	tools, target := inst.Server.tools, filepath.Join(t.TempDir(), "backup")
	command := slices.Concat(
		tools.loader,
		[]string{tools.find("mariadb-backup"), "--no-defaults", "--target-dir=" + target},
	)
	for _, step := range [][]string{{"--backup", "--user=root", "--socket=" + inst.Socket}, {"--prepare"}} {
		cmd := exec.CommandContext(t.Context(), command[0], slices.Concat(command[1:], step)...)
		cmd.Env = cleanEnv()
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("mariadb-backup %s: %v\n%s", step[0], err, lastLines(string(out), 20))
		}
	}
	return target
}
