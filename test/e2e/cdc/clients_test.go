package cdc

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"kingbus/test/kit/cdctest"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// withSettings adds settings (NAME=VALUE) to the environment of a client.
func withSettings(to target, cmd *exec.Cmd, settings ...string) *exec.Cmd {
	cmd.Env = append(
		os.Environ(), fmt.Sprintf("CDC_PORT=%d", to.port), fmt.Sprintf("CDC_SERVER_ID=%d", to.serverID),
		"CDC_USER="+cdcUser, "CDC_PASSWORD="+rig.Password, "PYTHONHASHSEED=0",
	)
	cmd.Env = append(cmd.Env, settings...)
	return cmd
}

// position returns the end of the source's binlog, in the form that the clients read.
func (r *cdcRig) position() string {
	r.t.Helper()
	show := "SHOW BINARY LOG STATUS"
	if r.src.Server.Flavour == mysqltest.MySQL56 {
		show = "SHOW MASTER STATUS"
	}
	rows, err := r.src.Query(context.Background(), show)
	if err != nil {
		r.t.Fatal(err)
	}
	return rows[0][0] + ":" + rows[0][1]
}

// TestCDCPython: python-mysql-replication reads the same from kingbus as from the source, by
// position and by GTID, while tables change.
func TestCDCPython(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	cdctest.PythonClient.Build(t)
	r := newCDCRig(t, mysqltest.Options{Name: "source", Args: []string{"--binlog-row-metadata=FULL"}}, 1)
	python := func(setting string) func(target) *exec.Cmd {
		return func(to target) *exec.Cmd {
			program := exec.Command(filepath.Join(cdctest.Programs, "python/bin/python"), "../../cdc/python/follow.py")
			return withSettings(to, program, setting)
		}
	}
	b := r.start("python-position", python("CDC_POSITION=binlog.000001:4"))
	for _, sql := range changes[:3] {
		b.step(sql)
	}
	b.stop(nil)
	gtids, err := r.src.QueryValue(context.Background(), "SELECT @@gtid_executed")
	if err != nil {
		t.Fatal(err)
	}
	b = r.start("python-gtid", python("CDC_GTIDS="+gtids))
	for _, sql := range changes[3:] {
		b.step(sql)
	}
	b.stop(nil)
}

// TestCDCZongJi: both packages of ZongJi read the same from kingbus as from the source. With
// minimal metadata, they read the columns of each table.
func TestCDCZongJi(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	cdctest.ZongJiClient.Build(t)
	r := newCDCRig(t, mysqltest.Options{Name: "source", Args: []string{"--binlog-row-metadata=MINIMAL"}}, 1)
	for _, name := range []string{"@vlasky/zongji", "@powersync/mysql-zongji"} {
		t.Run(filepath.Base(filepath.Dir(name)), func(t *testing.T) {
			r := r.in(t)
			from := r.position()
			b := r.start(filepath.Base(filepath.Dir(name)), func(to target) *exec.Cmd {
				return withSettings(to, exec.Command("node", filepath.Join(cdctest.Programs, "zongji/follow.js"), name),
					"CDC_POSITION="+from)
			})
			for _, sql := range changes {
				b.step(sql)
			}
			b.stop(nil)
			r.exec(undo)
		})
	}
}

// TestCDCGoMySQL: go-mysql's canal reads the same from kingbus as from the source, with and without
// a dump before.
func TestCDCGoMySQL(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	cdctest.GoClient.Build(t)
	r := newCDCRig(t, mysqltest.Options{Name: "source"}, 1)
	for _, name := range []string{"binlog", "dump"} {
		t.Run(name, func(t *testing.T) {
			r := r.in(t)
			// The client reads the present definitions of tables, so it must not read older changes.
			settings := []string{"CDC_POSITION=" + r.position()}
			if name == "dump" {
				settings = []string{"CDC_MYSQLDUMP=" + r.mysqldump(), "CDC_DATABASES=shop"}
			}
			b := r.start(name, func(to target) *exec.Cmd {
				return withSettings(to, exec.Command(filepath.Join(cdctest.Programs, "gomysql/gomysql")), settings...)
			})
			if name == "dump" {
				b.await(lastRow)
			}
			for _, sql := range changes {
				b.step(sql)
			}
			b.stop(nil)
			r.exec(undo)
		})
	}
}
