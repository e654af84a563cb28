package install

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/base/machine"
	"kingbus/test/kit/child"
	"kingbus/test/kit/mysqltest"
)

// TestRoom: only a server without tables is stopped for a restore, and only with --restart. `make machines-check`
// moves real files.
func TestRoom(t *testing.T) {
	binary, root := mysqltest.Installed(t, mysqltest.MariaDB118), t.TempDir()
	server := mysqltest.Start(t, mysqltest.Options{Flavour: mysqltest.MariaDB118, Own: true})
	script := fmt.Sprintf(oneUnit, binary+" --defaults-file="+root+"/my.cnf")
	options := fmt.Sprintf("[mysqld]\nsocket=%s\ndatadir=%s\n!includedir %s/d\n", server.Socket, server.DataDir, root)
	for _, err := range []error{
		child.WriteScript(root+"/systemctl", script, 0o755), os.Mkdir(root+"/d", 0o755),
		machine.File{Path: root + "/my.cnf", Text: options, Mode: 0o644}.Write(),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", root+":"+os.Getenv("PATH"))
	for _, c := range []struct {
		sql           string
		restart, want bool
	}{
		{"DO 1", false, false},
		{"DO 1", true, true},
		{"CREATE DATABASE d; CREATE TABLE d.t (n INT)", true, false},
	} {
		if err := server.Exec(t.Context(), c.sql); err != nil {
			t.Fatal(err)
		}
		r, err := Run(t.Context(), Config{
			Root: root, NoHandover: true, BeforeCopy: true, RestartServer: c.restart, DryRun: true,
		})
		stops := slices.ContainsFunc(r.Actions, func(a string) bool { return strings.HasPrefix(a, "stop mysql") })
		if err != nil || stops != c.want {
			t.Errorf("%+v: got %q, %v", c, r.Actions, err)
		}
	}
}
