package install

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/base/machine"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
)

// oneUnit stands for a systemd with one running server, which cannot be restarted. The checks of the manual and of
// the playbook have real restarts.
const oneUnit = `#!/bin/sh
case "$*" in
show*' mysql.service')
	printf 'Id=mysql.service\nLoadState=loaded\nActiveState=active\nExecStart={ argv[]=%s ; ignore_errors=no }' ;;
is-* | restart*) exit 1 ;;
esac
`

// TestRun has real binaries and servers. The MariaDB has the collation of ERPNext.
func TestRun(t *testing.T) {
	for flavour, args := range map[mysqltest.Flavour][]string{
		mysqltest.MySQL84: nil,
		mysqltest.MariaDB118: {
			"--character-set-client-handshake=FALSE", "--character-set-server=utf8mb4",
			"--collation-server=utf8mb4_unicode_ci",
		},
	} {
		t.Run(string(flavour), func(t *testing.T) {
			binary, root := mysqltest.Installed(t, flavour), t.TempDir()
			server := mysqltest.Start(t, mysqltest.Options{Flavour: flavour, Args: args, Own: true})
			script := fmt.Sprintf(oneUnit, binary+" --defaults-file="+root+"/my.cnf")
			if err := child.WriteScript(root+"/systemctl", script, 0o755); err != nil {
				t.Fatal(err)
			}
			t.Setenv("PATH", root+":"+os.Getenv("PATH"))
			cfg := Config{Root: root, NoHandover: true, Say: func(string) {}}
			configure := func(last string) {
				text := fmt.Sprintf("[mysqld]\nsocket=%s\ndatadir=%s\n%s\n", server.Socket, server.DataDir, last)
				if err := (machine.File{Path: root + "/my.cnf", Text: text, Mode: 0o644}).Write(); err != nil {
					t.Fatal(err)
				}
			}
			fails := func(cfg Config, want string) {
				t.Helper()
				_, err := Run(t.Context(), cfg)
				left, _ := filepath.Glob(root + "/d/*kingbus*")
				left = slices.DeleteFunc(left, func(path string) bool { return filepath.Ext(path) == ".pem" })
				if err == nil || !strings.Contains(err.Error(), want) || len(left) > 0 {
					t.Fatalf("got %v with the files %v, want %q", err, left, want)
				}
			}
			configure("")
			fails(cfg, "!includedir")

			cfg.Options = "[mysqld]\nloose_wait_timeout = 77\n"
			configure("!includedir " + root + "/d\nwait-timeout=1")
			if err := os.Mkdir(root+"/d", 0o755); err != nil {
				t.Fatal(err)
			}
			fails(cfg, root+`/my.cnf:5 contradicts the source, which has wait_timeout = "77"`)

			configure("!includedir " + root + "/d")
			if !flavour.MariaDB() {
				execute(t, server, "SET PERSIST wait_timeout = 1")
				fails(cfg, `mysqld-auto.cnf contradicts the source, which has wait_timeout = "77": run RESET PERSIST`)
				execute(t, server, "RESET PERSIST wait_timeout")
			}
			restarting := cfg
			restarting.RestartServer = true
			if flavour.MariaDB() { // without a handover, a commit that begins in the shutdown would wait forever
				execute(t, server, "SET GLOBAL rpl_semi_sync_master_enabled = ON")
			}
			fails(restarting, "runs again with its earlier option files")
			closed, err := server.QueryValue(t.Context(), "SELECT @@GLOBAL.read_only")
			if err != nil || (closed == "1") != flavour.MariaDB() {
				t.Errorf("read_only was %s at the restart, %v", closed, err)
			}

			for _, changes := range []bool{true, false} {
				r, err := Run(t.Context(), cfg)
				if err != nil || r.Changed != changes || r.ServerRestart != RestartNeeded ||
					r.Pending != flavour.MariaDB() {
					t.Fatalf("got %+v, %v", r, err)
				}
			}
			f, err := machine.ReadFile(root + "/d/" + includedFile)
			if err != nil || f.Mode != 0o640 || !strings.HasSuffix(f.Text, cfg.Options) {
				t.Errorf("the source's options are %+v, %v", f, err)
			}
			restarting.Options = "" // the files are those of an earlier run
			fails(restarting, "runs again with its earlier option files")
			if text, err := os.ReadFile(root + "/my.cnf"); err != nil || strings.Contains(string(text), includedFile) {
				t.Errorf("my.cnf is %q, %v", text, err)
			}
			size, err := server.QueryValue(t.Context(), "SELECT @@GLOBAL."+relayLog)
			if err != nil || size != relaySize {
				t.Errorf("%s is %s, %v", relayLog, size, err)
			}
		})
	}
}

func execute(t *testing.T, server *mysqltest.Instance, statement string) {
	t.Helper()
	if err := server.Exec(t.Context(), statement); err != nil {
		t.Fatal(err)
	}
}
