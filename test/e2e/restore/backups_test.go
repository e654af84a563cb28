package restore

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// backupRig restores one server from several kinds of backups, always to the same moment.
type backupRig struct {
	*testing.T
	node   *rig.Process
	secret string
	moment moment
	end    string // the flag that names the moment
	server *mysqltest.Instance
}

// TestRestoreBackups restores a real CLONE, which is taken under writes. It simulates xtrabackup
// and MySQL Shell: real servers get the states that the manuals of these tools describe. The binlog
// has statements that succeed twice, so only the data show a transaction that was applied twice.
func TestRestoreBackups(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	dir := rig.Dir(t)
	src := rig.StartSource(t, dir, mysqltest.Options{Name: "source", Args: []string{"--binlog-format=STATEMENT"}})
	b := &backupRig{T: t, node: rig.NewProcess(t, dir, "n1", src), secret: rig.PasswordFile(t, dir)}
	createRestorer(t, src)
	rig.Execute(t, src, "INSTALL PLUGIN clone SONAME 'mysql_clone.so'; "+
		"GRANT SELECT ON performance_schema.* TO restorer; CREATE DATABASE d; "+
		"CREATE TABLE d.t (a INT AUTO_INCREMENT, b INT, KEY (a)); CREATE TABLE d.kept (x INT); "+
		"CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT=1, SOURCE_USER='old' FOR CHANNEL 'old'")
	early := rig.ExecutedOf(t, src)
	h := startHistory(t, src)
	h.more(t)
	clone := &mysqltest.Instance{DataDir: filepath.Join(t.TempDir(), "clone"), ServerID: src.ServerID}
	rig.Execute(t, src, "CLONE LOCAL DATA DIRECTORY = '"+clone.DataDir+"'")
	rig.Execute(t, src, "RESET REPLICA ALL FOR CHANNEL 'old'") // with a stopped channel, the source is stale
	b.node.Start()
	h.more(t)
	h.mu.Lock()
	dump, dumped := dumpOf(t, src, "--set-gtid-purged=OFF", "--databases", "d"), rig.ExecutedOf(t, src)
	h.mu.Unlock()
	b.moment = h.copy(t, src)
	b.end = "--to=" + b.moment.at.Format(time.RFC3339Nano)
	h.more(t)
	h.stop()
	all := rig.ExecutedOf(t, src)
	b.node.Await("the whole binlog", func(s api.Status) bool { return s.Stream.Executed.Equal(all) })

	options := mysqltest.Options{Name: "clone", Copy: clone, Args: []string{"--skip-replica-start"}}
	b.server = mysqltest.Start(t, options)
	cloned := rig.ExecutedOf(t, b.server)
	b.refused("RESET REPLICA ALL")
	rig.Execute(t, b.server, "RESET REPLICA ALL")
	rig.Execute(t, b.server, "CHANGE REPLICATION FILTER REPLICATE_IGNORE_DB = (d)")
	b.refused("REPLICATE_IGNORE_DB = d", "--dry-run")
	rig.Execute(t, b.server, "CHANGE REPLICATION FILTER REPLICATE_IGNORE_DB = ()")
	rig.Execute(t, b.server, "SET GLOBAL replica_exec_mode = IDEMPOTENT")
	b.refused("replica_exec_mode", "--dry-run")
	rig.Execute(t, b.server, "SET GLOBAL replica_exec_mode = STRICT")
	b.restored()
	b.restored() // now its binlog confirms its GTIDs
	b.must(b.server.Close())

	options.Name = "copy"
	b.must(os.WriteFile(filepath.Join(clone.DataDir, "auto.cnf"), []byte("[auto]\nserver-uuid="+src.UUID), 0o600))
	b.server = mysqltest.Start(t, options)
	b.refused("server_uuid of the source")
	b.physical(early, cloned)
	b.logical(dump, dumped)
}

// physical simulates xtrabackup. The server has the data of the GTIDs in has, but no binlog files,
// and its table mysql.gtid_executed has only those in stale.
func (b *backupRig) physical(stale, has gtid.Set) {
	rig.Execute(b.T, b.server, "RESET REPLICA ALL; RESET BINARY LOGS AND GTIDS; "+
		"SET GLOBAL gtid_purged = '"+stale.Line()+"'")
	b.must(b.server.Stop())
	for _, pattern := range []string{"binlog.*", "auto.cnf", "#clone"} {
		files, err := filepath.Glob(filepath.Join(b.server.DataDir, pattern))
		b.must(err)
		for _, name := range files {
			b.must(os.RemoveAll(name))
		}
	}
	b.must(b.server.Start(b.Context()))
	b.refused("--backup-gtids")
	info := b.file("xtrabackup_binlog_info", []byte("binlog.000002\t157\t"+has.String()+"\n"))
	b.follow(b.refused("its gtid_executed lacks", info))
	b.restored(info)
}

// logical simulates util.loadDump of MySQL Shell with its options updateGtidSet and skipBinlog.
func (b *backupRig) logical(dump []byte, dumped gtid.Set) {
	text, err := json.Marshal(map[string]any{"gtidExecuted": dumped.String(), "gtidExecutedInconsistent": false})
	b.must(err)
	info := b.file("@.json", text)
	load := func(before, after string) {
		b.Helper()
		rig.Execute(b.T, b.server, "RESET BINARY LOGS AND GTIDS")
		b.load(before, dump, after)
	}
	const skipBinlog = "SET sql_log_bin = 0;"
	replace, add := "SET GLOBAL gtid_purged = '"+dumped.Line()+"'", "SET GLOBAL gtid_purged = '+"+dumped.Line()+"'"

	b.load(skipBinlog, dump, "") // off, on a server that still has the GTIDs of its last restore
	b.refused("its gtid_executed has more", info)
	load(skipBinlog, "") // off
	b.refused("has tables, but no GTIDs")
	b.follow(b.refused("its gtid_executed lacks", info))
	b.restored(info)
	load("", "") // the defaults: off, and with binlog
	b.refused("never had")
	b.refused("skipBinlog", info)
	load("", add)
	b.refused("never had")
	for _, update := range []string{add, replace} {
		load(skipBinlog, update)
		b.restored()
	}
	rig.Execute(b.T, b.server, skipBinlog+"DROP DATABASE d; RESET BINARY LOGS AND GTIDS")
	if out, err := b.restore("--dry-run"); err != nil {
		b.Errorf("an empty server: %v\n%s", err, out)
	}
}

// nextSecond comes before a gtid_purged that is set after a load. MySQL has the age of tables in whole seconds, so
// kingbus could not tell otherwise which came first, and would have a doubt.
const nextSecond = "DO SLEEP(1.1); "

// load replaces the database d by a dump, and runs statements before and after that in the same
// session.
func (b *backupRig) load(before string, dump []byte, after string) {
	b.Helper()
	if after != "" {
		after = nextSecond + after
	}
	b.source(before + "DROP DATABASE d;\n" + string(dump) + after)
}

// source runs a script on the server.
func (b *backupRig) source(script string) {
	b.Helper()
	cmd := b.server.Tool(b.Context(), "mysql", "--socket="+b.server.Socket, "--user=root")
	cmd.Stdin = strings.NewReader(script)
	if out, err := cmd.CombinedOutput(); err != nil {
		b.Fatalf("load the dump: %v: %s", err, out)
	}
}

func (b *backupRig) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// file writes a file of a backup, and returns the flag that names it.
func (b *backupRig) file(name string, content []byte) string {
	path := filepath.Join(b.TempDir(), name)
	b.must(os.WriteFile(path, content, 0o600))
	return "--backup-gtids=" + path
}

func (b *backupRig) restore(more ...string) (string, error) {
	return b.node.Run(append([]string{
		"restore", b.end, "--server", b.server.Addr(), "--user", "restorer",
		"--password-file", b.secret,
	}, more...)...)
}

// restored checks that the command brings the server to the moment.
func (b *backupRig) restored(flags ...string) {
	b.Helper()
	out, err := b.restore(flags...)
	if data := dataOf(b.T, b.server); err != nil || data != b.moment.data {
		b.Fatalf("%v\n%s\nthe data are\n%s\nand were\n%s", err, out, data, b.moment.data)
	}
	checkRestored(b.T, b.server)
}

// refused checks that the command refuses the server, and changes nothing. It returns the output.
func (b *backupRig) refused(want string, flags ...string) string {
	b.Helper()
	state := func() string {
		gtids, err := b.server.Query(b.Context(),
			"SHOW GLOBAL VARIABLES WHERE variable_name IN ('gtid_executed', 'gtid_current_pos')")
		b.must(err)
		return fmt.Sprint(gtids) + dataOf(b.T, b.server)
	}
	was := state()
	out, err := b.restore(flags...)
	b.Log(out)
	if now := state(); err == nil || !strings.Contains(out, want) || now != was {
		b.Fatalf("got %v, want %q; the server has changed: %v; it has the data of the moment: %v", err, want,
			now != was, strings.HasSuffix(now, b.moment.data))
	}
	return out
}

// follow runs the statements that a refusal advises.
func (b *backupRig) follow(refusal string) {
	b.Helper()
	from, to := strings.LastIndex(refusal, "RESET "), strings.LastIndex(refusal, "';")
	if from < 0 || to < from {
		b.Fatal("the refusal has no statements")
	}
	rig.Execute(b.T, b.server, nextSecond+refusal[from:to+1])
}
