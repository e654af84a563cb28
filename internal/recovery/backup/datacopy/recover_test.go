package datacopy

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/test/kit/child"
)

// TestMemoryOfRecovery: the buffer pool has room for the files and for the binlog that follows.
func TestMemoryOfRecovery(t *testing.T) {
	top := t.TempDir()
	dir, server := filepath.Join(top, "data"), filepath.Join(top, "mariadbd")
	owner, err := scratch.FindOwner("", "")
	wantError(t, errors.Join(err, os.Chmod(filepath.Dir(top), 0o755), os.Chmod(top, 0o755)), "")
	writeFiles(t, dir, "ibdata1")
	wantError(t, os.Truncate(filepath.Join(dir, "ibdata1"), 128<<20), "")
	script := "#!/bin/sh\necho 'plugin-dir  /nonexistent'\necho \"$@\" > '" + dir + "/arguments'\n"
	wantError(t, child.WriteScript(server, script, 0o755), "")
	c := &Copy{Config: Config{Progress: func(string, string, uint64, uint64) {}}}
	c.ToReplay = 128 << 20
	err = c.recoverOnce(t.Context(), scratch.Config{
		Program: scratch.Program{Path: server, Version: "11.8.9-MariaDB"}, DataDir: dir, Owner: owner,
	}, nil)
	wantError(t, err, "start the scratch server")
	got, _ := os.ReadFile(filepath.Join(dir, "arguments"))
	if !strings.Contains(string(got), "--innodb-buffer-pool-size=268435456") {
		t.Errorf("the server has got %q, and ended with %v", got, err)
	}
}

// noRows is a server whose queries have empty results.
type noRows struct{ mysqlctl.Client }

func (noRows) Query(context.Context, string) (*wire.Result, error) { return &wire.Result{}, nil }

// TestNoPosition: without InnoDB's last position, nothing shows that the binlog fits the rows.
func TestNoPosition(t *testing.T) {
	dir := copyWithBinlog(t, "\x01", "11.8.9-MariaDB")
	f, err := ReadFiles(dir)
	wantError(t, err, "")
	c := &Copy{}
	c.Server = scratch.Config{DataDir: dir, Owner: scratch.Owner{UID: os.Getuid(), GID: os.Getgid()}}
	wantError(t, c.judgeMariaDB(t.Context(), recoveryLog{}, mysqlctl.Conn{Client: noRows{}}, f), "")
	stored, _ := os.ReadFile(filepath.Join(dir, doubtFile))
	if c.Manifest.Doubt != unplaced || string(stored) != unplaced {
		t.Errorf("got the doubt %q, and %q in the copy", c.Manifest.Doubt, stored)
	}
}
