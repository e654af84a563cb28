package source

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/test/kit/mysqltest"
)

// tear kills the source after some statements. change gets their events, and returns what the file keeps of them.
func (r *rig) tear(sql string, change func(events []byte) []byte) {
	r.t.Helper()
	files := r.files()
	last := files[len(files)-1]
	r.exec(sql)
	r.inst.Kill()
	data := r.file(last.Name)
	r.startWith(last.Name, slices.Concat(data[:last.Size], change(data[last.Size:])))
}

// startWith replaces a binlog file, and starts the source.
func (r *rig) startWith(file string, data []byte) {
	r.t.Helper()
	if err := os.WriteFile(filepath.Join(r.inst.DataDir, file), data, 0o600); err != nil {
		r.t.Fatal(err)
	}
	if err := r.inst.Start(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
}

// TestRealTornBinlog: kingbus passes the end of a file that a crash of MariaDB has torn, but never a transaction.
func TestRealTornBinlog(t *testing.T) {
	const insert = "INSERT INTO d.t VALUES (REPEAT('x', 100))"
	half := func(b []byte) []byte { return b[:len(b)/2] }
	for _, flavour := range []mysqltest.Flavour{mysqltest.MariaDB1011, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			r := newRig(t, mysqltest.Options{Flavour: flavour, Own: true}, nil)
			follow := func() {
				t.Helper()
				r.exec(insert)
				r.start().caughtUp()
				r.stop()
				if got, want := r.st.Status().Executed, r.state(r.inst); !got.Equal(want) {
					t.Fatalf("executed: got %s, want %s", got, want)
				}
				_ = checkMaria(t, r.st)
			}
			r.exec("CREATE DATABASE d; SET gtid_domain_id = 1; CREATE TABLE d.t (a LONGTEXT)")
			r.tear(insert, func(b []byte) []byte { return b[:len(b)-1] }) // before kingbus came
			follow()
			r.tear(insert, func(b []byte) []byte { return b[:5] })
			r.tear(insert, func(b []byte) []byte { clear(b); return b })
			r.exec(insert)
			r.tear(insert, func(b []byte) []byte { clear(b[len(b)-60:]); return b })
			r.tear("INSERT INTO d.t SELECT REPEAT('x', 100000) FROM d.seq_1_to_60", half)
			follow()
			for _, f := range r.files() {
				want := r.file(f.Name)
				want[4+17] &^= binlog.FlagInUse
				if !bytes.HasPrefix(want, export(t, r.st, f.Name)) {
					t.Errorf("%s has other bytes than at the source", f.Name)
				}
			}

			// From here on, the stream numbers its own files.
			r.exec("SET @state = @@GLOBAL.gtid_binlog_state; RESET MASTER; SET GLOBAL gtid_binlog_state = @state")
			follow()
			r.tear(insert, half)
			follow()
			if got := r.st.Status().Transactions; got != 7 {
				t.Errorf("got %d transactions, want 7", got)
			}

			// This transaction is committed, and its file is damaged only after the restart.
			end := r.st.Status().SourceEnd
			r.tear(insert, slices.Clone)
			if err := os.Truncate(filepath.Join(r.inst.DataDir, end.File), int64(end.Pos)+5); err != nil {
				t.Fatal(err)
			}
			if p := awaitProblem(t, r.start().p, KindReset); p.At != end || r.st.Status().SourceEnd != end {
				t.Errorf("the problem is at %s, and the stream at %s; want %s", p.At, r.st.Status().SourceEnd, end)
			}
		})
	}
}

// TestRealTornBeforeCheckpoint: the crash recovery reads earlier files, and lists one of their GTIDs as the last one.
// kingbus tells that from a server that has lost transactions.
func TestRealTornBeforeCheckpoint(t *testing.T) {
	const insert = "INSERT INTO d.t VALUES (1);"
	for _, flavour := range []mysqltest.Flavour{mysqltest.MariaDB1011, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			r := newRig(t, mysqltest.Options{Flavour: flavour, Own: true, Args: []string{
				"--innodb-flush-log-at-trx-commit=2", "--innodb-flush-log-at-timeout=2000", // delays the checkpoint
			}}, nil)
			r.exec("CREATE DATABASE d; CREATE TABLE d.t (a INT);" + insert + "FLUSH BINARY LOGS;" + insert + insert)
			r.tear(insert, func(b []byte) []byte { return b[:100] })
			t.Logf("after 5 transactions, the source has the state %s", r.state(r.inst))
			r.start().caughtUp()
			hole := r.st.Status().SourceEnd
			r.exec(insert + insert)
			r.caughtUp()
			r.stop()
			if st := r.st.Status(); st.Transactions != 7 || !st.Executed.Equal(r.state(r.inst)) {
				t.Fatalf("got %d transactions up to %s, want 7", st.Transactions, st.Executed)
			}
			_ = checkMaria(t, r.st)

			// With sync_binlog=0, a power loss can also take transactions that kingbus has.
			end := r.st.Status().SourceEnd
			r.inst.Kill()
			data := append(r.file(end.File), 0)
			clear(data[hole.Pos:])
			r.startWith(end.File, data)
			if p := awaitProblem(t, r.start().p, KindReset); p.At != end {
				t.Errorf("the problem is at %s, want %s", p.At, end)
			}
		})
	}
}

// TestResetLooksTorn: a dump also fails at RESET MASTER. The next connection must not take the new files for the old
// ones, although they have the same GTIDs.
func TestResetLooksTorn(t *testing.T) { inBubble(t, testResetLooksTorn) }

func testResetLooksTorn(t *testing.T) {
	st := openStream(t)
	files, state := mariaFiles("binlog", 1, 1700000000, binlog.ChecksumCRC32, "0-1-1")
	followMaria(t, st, newFakeMaria(t, 1, state, files...), state)
	files, state = mariaFiles("binlog", 2, 1700001000, binlog.ChecksumCRC32, "0-1-1 0-2-2")
	followMaria(t, st, newFakeMaria(t, 2, state, files...), state)

	files, state = mariaFiles("binlog", 2, 1700001000, binlog.ChecksumCRC32, "0-1-1 0-2-2 |")
	f := newFakeMaria(t, 2, state, files...)
	files, state = mariaFiles("binlog", 2, 1700002000, binlog.ChecksumCRC32, "0-1-1 | 0-2-2 | 0-2-3")
	f.edit = func(n int, payloads [][]byte) ([][]byte, bool) {
		if n > 0 {
			return payloads, false
		}
		f.change(func() {
			f.files = files
			f.answers["SELECT @@GLOBAL.gtid_binlog_state"] = state.String()
			f.answers["SELECT @@GLOBAL.gtid_binlog_pos"] = state.Position().String()
		})
		const error1236 = "\xff\xd4\x04#HY000could not find next log"
		return append(payloads[:2], []byte(error1236)), true // after the ROTATE and the format description
	}
	p, _ := start(t, f.reading(st))
	_ = awaitProblem(t, p, KindReset)
	if got := checkMaria(t, st); got != "0-1-1 0-2-2" {
		t.Errorf("the stream has %s", got)
	}
}
