package replication

import (
	"fmt"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// TestIgnoreServerIDs: a replica ignores the source's own events, but not the events that the
// source has replicated from other servers. Behind kingbus it gets the same data as behind the
// source. The files have different checksums, so the replica needs the format description of each
// file.
func TestIgnoreServerIDs(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	off := []string{"--gtid-mode=OFF", "--enforce-gtid-consistency=OFF"}
	d := newPair(t, off...)
	d.args, d.how = off, fmt.Sprintf(
		"SOURCE_AUTO_POSITION=0, SOURCE_LOG_FILE='binlog.000001', SOURCE_LOG_POS=4, IGNORE_SERVER_IDS=(%d)",
		d.src.ServerID,
	)
	d.setup = "SET sql_log_bin=0; CREATE DATABASE e2e; CREATE TABLE e2e.t (id INT AUTO_INCREMENT PRIMARY KEY, b" +
		" LONGTEXT); "
	direct, behind := d.attach("replica")
	foreign := func(id int) {
		t.Helper()
		d.exec(
			fmt.Sprintf(
				"SET GLOBAL server_id=77; INSERT INTO e2e.t VALUES (%d, 'of another server'); SET GLOBAL"+
					" server_id=%d; INSERT INTO e2e.t VALUES (%d, 'of the source')",
				id, d.src.ServerID, id+1,
			),
		)
	}
	for i, sum := range []string{"CRC32", "NONE", "CRC32"} {
		d.exec("SET GLOBAL binlog_checksum=" + sum)
		foreign(100 + 10*i)
		d.exec("FLUSH BINARY LOGS")
	}
	foreign(200)
	for _, rep := range []*mysqltest.Instance{direct, behind} {
		rig.AwaitValue(t, rep, "SELECT GROUP_CONCAT(id ORDER BY id) FROM e2e.t", "100,110,120,200")
		wait.For(t, rep.Name+" to read the last transaction, which it ignores", rig.Paced(rig.PollPause, func() error {
			s := threads(t, rep)
			got, want := s["Source_Log_File"]+":"+s["Read_Source_Log_Pos"], rig.EndOf(t, d.src)
			return wait.That(got == want, "it is at %s, want %s", got, want)
		}))
	}
	want, got := threads(t, direct), threads(t, behind)
	for _, name := range append([]string{"Source_Log_File", "Read_Source_Log_Pos"}, shown...) {
		if want[name] != got[name] {
			t.Errorf("%s: %s behind the source, %s behind kingbus", name, want[name], got[name])
		}
	}
}
