package restorer

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"kingbus/internal/mysql/optionfile"
	"kingbus/internal/mysql/service"
	"kingbus/internal/recovery/backup/datacopy"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/child"
)

// TestTarget: a restore removes only what an unfinished one has created.
func TestTarget(t *testing.T) {
	dir, self := t.TempDir(), scratch.Owner{UID: os.Getuid(), GID: os.Getgid()}
	first, second := &target{path: dir}, &target{path: dir}
	defer second.close()
	writeFiles(t, dir, "lost+found/1")
	wantError(t, first.guard(self), "")
	wantError(t, second.guard(self), "another restore")
	inherited, err := syscall.Dup(int(first.lock.Fd())) // as a new child has it until its exec
	wantError(t, err, "")
	defer func() { _ = syscall.Close(inherited) }()

	data := filepath.Join(dir, scratch.DirPrefix+"1", "data")
	files := []string{"a/t.ibd", "ibdata1", "mysql/db.frm"}
	writeFiles(t, data, files...)
	writeFiles(t, dir, "mysql/in the way", "dump.sql")
	writeFiles(t, dir, "aria_log_control", "aria_log.00000001", "binlog.index", "db1.err") // of a failed start
	wantError(t, first.fill(data), "move mysql")
	first.close()
	wantError(t, second.guard(self), "is not empty: it has dump.sql.")
	wantError(t, os.Remove(filepath.Join(dir, "dump.sql")), "")
	wantError(t, second.guard(self), "")
	left, _ := filepath.Glob(dir + "/*/*")
	if want := []string{second.file(startGuard, guardNote), second.file("lost+found/1")}; !slices.Equal(left, want) {
		t.Fatalf("got %v, want %v", left, want)
	}

	writeFiles(t, data, files...)
	writeFiles(t, dir, "aria_log.00000001")
	wantError(t, second.fill(data), "")
	wantError(t, second.guard(self), "is not empty: it has a, ibdata1")
	wantError(t, (&target{path: second.file("ibdata1")}).guard(self), "not a directory")
}

// optionsOf returns the options of a command line.
func optionsOf(line string) *service.Options {
	o := &service.Options{Server: &service.Server{}}
	for _, arg := range strings.Split(" "+line, " --")[1:] {
		var l optionfile.Line
		l.Name, l.Value, l.HasValue = strings.Cut(strings.TrimSpace(arg), "=")
		o.All = append(o.All, o.Resolve(l))
	}
	return o
}

// TestUnits: a restore judges the options of the unit that it starts, and a clone may belong to no unit.
func TestUnits(t *testing.T) {
	bin, dir, logs := t.TempDir(), t.TempDir(), t.TempDir()
	writeFiles(t, logs, "old.index")
	systemd := fmt.Sprintf(`#!/bin/sh
unit() { printf 'Id=%%s\nLoadState=loaded\nExecStart={ argv[]=%%s ; ignore_errors=no }' "$@"; }
case "$*" in
list-units*) echo 'mariadb@b.service loaded failed failed MariaDB' ;;
*' mariadb.service') unit mariadb.service %[1]s/mysqld ;;
*' mysql.service') unit mysql.service $OTHER ;;
*' mariadb@b.service') unit mariadb@b.service '%[1]s/mysqld --datadir=%[2]s --log-bin=%[3]s/old' ;;
esac
`, bin, dir, logs)
	wantError(t, errors.Join(child.WriteScript(bin+"/systemctl", systemd, 0o755),
		child.WriteScript(bin+"/mysqld", standIn, 0o755)), "")
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	t.Setenv("OTHER", "/usr/bin/mysqld_safe")
	program := scratch.Program{Path: bin + "/mysqld"}
	for into, want := range map[[2]string]string{
		{"/var/lib/mysql", "mariadb"}:   "mariadb would start on its data directory /var/lib/mariadb",
		{"/var/lib/mariadb", "mariadb"}: "",
		{dir, "mariadb@b"}:              "the old binlog",
		{dir, ""}:                       "the old binlog",
		{dir, "mysql"}:                  "", // only a warning, because the script is unknown
	} {
		s := findTargetServer(t.Context(), Into{Dir: into[0], Unit: into[1]}, program, stream.Status{})
		wantError(t, s.accept(&Plan{}), want)
	}
	wantError(t, datacopy.RefuseMachines(t.Context(), logs, "", program), "names neither mysqld nor mariadbd")
	t.Setenv("OTHER", bin+"/mysqld")
	for clone, want := range map[string]string{dir: "last copy", "/var/lib/mariadb": "last copy", logs: ""} {
		wantError(t, datacopy.RefuseMachines(t.Context(), clone, "", program), want)
	}
	t.Setenv("OTHER", "/nonexistent/mysqld")
	wantError(t, datacopy.RefuseMachines(t.Context(), logs, "", program), "it is unknown whether")
}

func TestTargetServer(t *testing.T) {
	logs := t.TempDir()
	writeFiles(t, logs, "old.index")
	var p Plan
	p.History, p.manifest.Server.Version = 1, "11.8.9-MariaDB"
	p.manifest.Options = map[string]string{"lower_case_table_names": "1", "innodb_page_size": "32768"}
	const fits = "--datadir=/no such/data/ " +
		"--lower-case-table-names --innodb_page_size=32k --read-only --server-id=2 --log-bin "
	for more, want := range map[string]string{
		"":                                   "",
		"--log-bin=" + logs + "/new":         "",
		"--innodb-undo-directory=./":         "",
		"--datadir=/other --read-only=0":     "", // only a warning
		"--log-bin=" + logs + "/old.log":     "the old binlog",
		"--innodb-log-group-home-dir=/other": "innodb_log_group_home_dir",
		"--loose-lower-case-table-names=0":   "needs lower_case_table_names = 1: add that at the end of /etc/",
		"--read_only=off":                    "needs read_only = ON:",
		"--skip-read-only":                   "needs read_only = ON",
		"--server-id=7":                      "`kingbus server install --before-copy`",
	} {
		t.Run(want, func(t *testing.T) {
			s := targetServer{Into: Into{Dir: "/no such/data", Replica: true}}
			s.options = optionsOf(fits + more)
			s.binlog.Source.ServerID = 7
			wantError(t, s.accept(&p), want)
		})
	}
}

// TestEncryptedSystemTablespace: Percona Server starts only with the value of its initialization.
func TestEncryptedSystemTablespace(t *testing.T) {
	const name = "innodb_sys_tablespace_encrypt"
	for _, tc := range [][3]string{
		{"ON", "", name + " = ON"}, {"ON", "1"}, {"OFF", ""}, {"OFF", "on", name + " = OFF"},
	} {
		var p Plan
		p.manifest.Options = scratch.InheritedOf(map[string]string{name: tc[0]})
		s := targetServer{options: optionsOf("--" + name + "=" + tc[1])}
		if got := s.needs(p); strings.Join(got, "") != tc[2] {
			t.Errorf("%q: got %q", tc, got)
		}
	}
}
