package mysqlctl

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestRemoveLeftovers runs the printed command.
func TestRemoveLeftovers(t *testing.T) {
	root := t.TempDir()
	stays := map[string]bool{
		"my data/mysql.ibd": true, "my data/#clone/#view_status": true, "other/a.#clone": true, "undo/undo_001": true,
		"my data/mysql.ibd.#clone": false, "my data/sys/sys_config.ibd.#clone": false, "undo/undo_001.#clone": false,
		"redo/#innodb_redo.#clone/#ib_redo0": false,
	}
	for name := range stays {
		file := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	command := removeLeftovers(map[string]string{
		"datadir": root + "/my data/", "innodb_undo_directory": root + "/undo",
		"innodb_directories": root + "/undo/;./", "innodb_log_group_home_dir": "../redo",
	})
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", command).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
	for name, want := range stays {
		if _, err := os.Stat(filepath.Join(root, name)); (err == nil) != want {
			t.Errorf("%s after %s: %v", name, command, err)
		}
	}
}
