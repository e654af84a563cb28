package undo

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// command runs kingbus without the address of a node, and checks its exit code.
func command(t *testing.T, code int, args ...[]string) result {
	t.Helper()
	r := finish(t, rig.Command(t.Context(), t, slices.Concat(args...)...))
	if r.code != code {
		t.Fatalf("kingbus %q must end with %d, but has %v", args, code, r)
	}
	return r
}

// A table of 3 MB, so that a search reads its file in several parts. One row is larger than a chunk.
const largeTable = `CREATE DATABASE alone; USE alone; CREATE TABLE t (id INT PRIMARY KEY, note LONGTEXT);
INSERT INTO t VALUES (1, 'one'), (2, REPEAT('b', 1500000));
INSERT INTO t VALUES (3, REPEAT('c', 700000)); INSERT INTO t VALUES (4, REPEAT('d', 700000));`

func TestWithoutNode(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	list := []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB118}
	eachFlavour(t, need.More(t, list[:1], list), func(t *testing.T, flavour mysqltest.Flavour) {
		archive := "--archive=file://" + t.TempDir()
		s := newSite(t, serverOptions("source", flavour), archive)
		rig.Execute(t, s.source, largeTable)
		want := query(t, s.source, "CHECKSUM TABLE alone.t")[0][1]
		socket := []string{"--server", s.source.Socket, "--user", "root"}
		for i, origin := range [][]string{
			{"--server", s.source.Addr(), "--user", "repl", "--password-file", s.password},
			append([]string{"--binlog", s.source.DataDir}, socket...),
			append([]string{archive}, socket...),
		} {
			mistake := s.record(t, func() { rig.Execute(t, s.source, "DELETE FROM alone.t") })[0]
			rig.Execute(t, s.source, "FLUSH BINARY LOGS")
			search := slices.Concat(strings.Fields("binlog search --table alone.t --since 1h --where id=1"), origin)
			wait.For(t, "the archive to have the mistake", func() error {
				r := finish(t, rig.Command(t.Context(), t, "binlog", "search", archive))
				return wait.That(strings.Contains(r.output, mistake.gtid), "%v", r)
			})
			names(t, command(t, 0, search), mistake.gtid, "note")
			script := filepath.Join(s.dir, fmt.Sprint("undo", i))
			command(t, 0, []string{"undo", mistake.position}, origin)
			r := command(t, 0, []string{"undo", mistake.gtid, "--out", script}, origin)
			if origin[0] != archive && strings.Contains(r.output, "this binlog") {
				t.Errorf("%q reaches the present, but undo has %v", origin, r)
			}
			s.apply(t, client{via: viaStdin}, script)
			if got := query(t, s.source, "CHECKSUM TABLE alone.t")[0][1]; got != want {
				t.Fatalf("with %q, the table has the checksum %s instead of %s", origin, got, want)
			}
		}
		s.checkCopies(t, socket)
		s.checkLogins(t)
		s.checkOldest(t, socket)
	})
}

// checkOldest purges a file. A search must then say when the remaining ones begin.
func (s *site) checkOldest(t *testing.T, server []string) {
	rig.Execute(t, s.source, "PURGE BINARY LOGS TO '"+query(t, s.source, "SHOW BINARY LOGS")[1][0]+"'")
	names(t, command(t, 0, strings.Fields("binlog search --table alone.t"), server), ", begins at 20")
}

// checkLogins logs in with the option files and the socket of a machine in a directory. It ends with the command that
// a search prints when it is cut off.
func (s *site) checkLogins(t *testing.T) {
	root := t.TempDir()
	must(t, os.MkdirAll(filepath.Join(root, "run/mysqld"), 0o700))
	must(t, os.Symlink(s.source.Socket, filepath.Join(root, "run/mysqld/mysqld.sock")))
	_, port, _ := strings.Cut(s.source.Addr(), ":")
	run := func(code int, options, line string) result {
		t.Helper()
		must(t, os.WriteFile(filepath.Join(root, ".my.cnf"), []byte("[client]\nport="+port+"\n"+options), 0o600))
		cmd := rig.Command(t.Context(), t, strings.Fields(line)...)
		cmd.Dir, cmd.Env = root, append(cmd.Env, "KINGBUS_TEST_MYSQL_ROOT=.", "HOME=/")
		r := finish(t, cmd)
		if r.code != code {
			t.Fatalf("kingbus %s must end with %d, but has %v", line, code, r)
		}
		return r
	}
	const search, repl = "binlog search --table alone.many ", "user=repl\npassword='" + rig.Password + "'"
	run(0, repl, search+"--server 127.0.0.1")
	run(0, "[prod]\nhost=127.0.0.1\n"+repl, search+"--login-path prod")
	names(t, run(2, repl, search+"--server 127.0.0.1 --user root"), "is not used", "--password-file")
	names(t, run(2, "user=repl\npassword=old", search+"--server localhost"), "does not work", "--password-file")
	names(t, run(0, "user=root\npassword=old", search+"--server localhost"), "does not work")
	if s.maria { // MySQL would need a plugin
		me, err := user.Current()
		must(t, err)
		rig.Execute(t, s.source, "GRANT ALL ON *.* TO peer@localhost IDENTIFIED VIA unix_socket AS '"+me.Username+"'")
		run(0, repl, search+"--server localhost --user peer")
	} else {
		// The files name another host. The server's own CA has signed its certificate, but not for its address.
		must(t, os.Symlink(filepath.Join(s.source.DataDir, "ca.pem"), filepath.Join(root, "0a1b2c3d.0")))
		const options = "host=db9\nuser=repl\nssl-capath=.\n"
		line := search + "--server " + s.source.Addr() + " --password-file " + rig.PasswordFile(t, root)
		run(0, options, line)
		names(t, run(1, options+"ssl-mode=VERIFY_IDENTITY", line), "certificate", "--no-defaults")
	}

	// The mistake is among the first 50 matches, so the time limit of the search cannot hide it.
	rig.Execute(t, s.source, "USE alone; CREATE TABLE many (id SERIAL, n INT);"+
		strings.Repeat("INSERT INTO many (n) VALUES (1);", 60)+"UPDATE many SET n = 0; DELETE FROM many LIMIT 1")
	found, next := run(0, "user=root", search+"--server localhost").output, ""
	for _, code := range []int{1, 0} { // the deleted row is a conflict, so a refusal offers --skip-changed
		_, next, _ = strings.Cut(found, "\n  kingbus undo ")
		next, _, _ = strings.Cut(next, "\n")
		found = run(code, "user=root", "undo "+next).output
	}
	if r := s.run(t, client{via: viaStdin}, filepath.Join(root, printedFile.FindString(next))); r.code != 0 {
		t.Fatal(r)
	}
	if got := query(t, s.source, "SELECT SUM(n) FROM alone.many")[0][0]; got != "59" {
		t.Errorf("the sum is %s after:\n%s", got, found)
	}
}

// checkCopies searches copies of the three oldest binlog files, and damages them.
func (s *site) checkCopies(t *testing.T, server []string) {
	var files []string
	dir := t.TempDir()
	for _, row := range query(t, s.source, "SHOW BINARY LOGS")[:3] {
		data, err := os.ReadFile(filepath.Join(s.source.DataDir, row[0]))
		must(t, err)
		files = append(files, filepath.Join(dir, row[0]))
		must(t, os.WriteFile(files[len(files)-1], data, 0o600))
	}
	search := strings.Fields("binlog search --table alone.t --rows 1 --binlog")
	names(t, command(t, 0, search, files), "@1", "--server")
	names(t, command(t, 8, search, files, server), "but the server is at", "later DDL")
	names(t, command(t, 1, search, []string{files[0], files[2]}), filepath.Base(files[1])+" is missing")
	names(t, command(t, 2, []string{"undo", "--table", "t", "--binlog", dir}), "--server")
	must(t, os.Truncate(files[2], 100_000))
	names(t, command(t, 0, search, files), filepath.Base(files[2])+" ends inside the transaction")
	must(t, os.Truncate(files[1], 100_000))
	names(t, command(t, 1, search, files), filepath.Base(files[1])+" is cut off")
}

// MariaDB keeps half an event after a crash. This server also leaves changes out of its binlog.
func TestIncompleteBinlog(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	s := &site{maria: true, source: mysqltest.Start(t, mysqltest.Options{
		Flavour: mysqltest.MariaDB118, Own: true, Args: []string{"--binlog-do-db=shop", "--log-slave-updates=OFF"},
	})}
	rig.Execute(t, s.source, "CREATE DATABASE shop; USE shop; "+orders)
	mistake := s.record(t, func() { rig.Execute(t, s.source, "DELETE FROM shop.orders") })[0]
	rig.Execute(t, s.source, "USE shop; CREATE TABLE lost (id INT)")
	s.source.Kill()
	name, _, _ := strings.Cut(mistake.position, ":")
	file := filepath.Join(s.source.DataDir, name)
	info, err := os.Stat(file)
	must(t, err)
	must(t, os.Truncate(file, info.Size()-10))
	must(t, s.source.Restart(t.Context()))
	server := []string{"--server", s.source.Socket, "--user", "root"}
	script := filepath.Join(t.TempDir(), "undo.sql")
	undo := []string{"undo", mistake.gtid, "--out", script}
	names(t, command(t, 1, undo, server), "binlog_do_db = shop", "--despite gap")
	names(t, command(t, 0, undo, []string{"--despite=gap"}, server), "crashed", "binlog_do_db = shop")
	s.apply(t, client{via: viaStdin}, script)
	deletes := []string{"binlog", "search", "--table=shop.orders", "--kind=delete"}
	rig.Execute(t, s.source, "SET GLOBAL read_only = ON")
	names(t, command(t, 0, deletes, server), mistake.gtid)
	rig.Execute(t, s.source, "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = 1") // it is never started
	names(t, command(t, 8, deletes, server), mistake.gtid, "log_slave_updates")
	names(t, command(t, 1, []string{"undo", "binlog.000099:4"}, server), "not found", "--binlog")
}

// Only the server can read its encrypted files. It sends the small ones in one dump.
func TestEncryptedBinlog(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	list := []mysqltest.Flavour{mysqltest.MySQL80, mysqltest.MariaDB118}
	eachFlavour(t, list, func(t *testing.T, flavour mysqltest.Flavour) {
		keys := filepath.Join(t.TempDir(), "keys")
		options := mysqltest.Options{Flavour: flavour, Own: true, Args: []string{
			"--early-plugin-load=keyring_file.so", "--keyring-file-data=" + keys, "--binlog-encryption=ON",
		}}
		if flavour.MariaDB() {
			must(t, os.WriteFile(keys, []byte("1;"+strings.Repeat("ab", 32)+"\n"), 0o600))
			options.Args = []string{"--plugin-load-add=file_key_management", "--file-key-management-filename=" + keys,
				"--encrypt-binlog=ON"}
		}
		s := &site{source: mysqltest.Start(t, options), maria: flavour.MariaDB()}
		const files = 30
		rig.Execute(t, s.source, largeTable+"DELETE FROM t"+strings.Repeat("; FLUSH BINARY LOGS", files))
		script := filepath.Join(t.TempDir(), "undo.sql")
		undo := []string{"undo", "--kind", "delete", "--server", s.source.Socket, "--user", "root", "--out", script}
		names(t, command(t, 1, undo, []string{"--binlog", s.source.DataDir}), "is encrypted", "leave out --binlog")
		connections := func() int {
			n, err := strconv.Atoi(query(t, s.source, "SHOW GLOBAL STATUS LIKE 'Connections'")[0][1])
			must(t, err)
			return n
		}
		before := connections()
		command(t, 0, undo)
		if n := connections() - before; n >= files {
			t.Errorf("the command has needed %d connections for %d files", n, files)
		}
		s.apply(t, client{via: viaStdin}, script)
		if got := query(t, s.source, "SELECT SUM(LENGTH(note)) FROM alone.t")[0][0]; got != "2900003" {
			t.Errorf("the notes have %s bytes", got)
		}
	})
}

func TestStockMariaDB(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	source := mysqltest.Start(t, mysqltest.Options{
		Flavour: mysqltest.MariaDB118, Own: true, Args: []string{"--skip-log-bin"},
	})
	for _, args := range [][]string{{"binlog", "search"}, {"undo"}} {
		names(t, command(t, 1, args, []string{"--since=1h", "--server", source.Socket, "--user=root"}),
			"has no binlog", "log_bin and binlog_format=ROW")
	}
}
