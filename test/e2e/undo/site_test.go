package undo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// Accounts on the source.
const (
	// readerUser may read the definitions of tables, for --user.
	readerUser   = "reader"
	readerGrants = "SELECT, TRIGGER, REFERENCES"
	// blindUser may only read rows. The server hides triggers from it.
	blindUser = "blind"
	// managedUser has no privilege that a managed service withholds. It runs the scripts of --plain-sql.
	managedUser   = "managed"
	managedGrants = "SELECT, INSERT, UPDATE, DELETE, CREATE, CREATE TEMPORARY TABLES"
)

// site is a source, and a node that follows it. The cases of a test share one.
type site struct {
	source   *mysqltest.Instance
	node     *rig.Process
	maria    bool
	dir      string
	password string // the path of a file
	schemas  int    // that examples have created
}

// serverOptions are the same for all servers, so that later tests can use them again. Small row events
// make most statements have several.
func serverOptions(name string, flavour mysqltest.Flavour) mysqltest.Options {
	args := []string{"--binlog-row-event-max-size=1024", "--innodb-flush-log-at-trx-commit=0",
		"--innodb-stats-persistent=OFF"}
	if flavour.MariaDB() {
		args = append(args, "--log-bin-compress-min-len=10", "--debug-no-sync")
	}
	return mysqltest.Options{Name: name, Flavour: flavour, Args: args}
}

func newSite(t *testing.T, source mysqltest.Options, settings ...string) *site {
	dir := rig.Dir(t)
	s := &site{dir: dir, maria: source.Flavour.MariaDB(), password: rig.PasswordFile(t, dir)}
	s.source = rig.StartSource(t, dir, source)
	for _, u := range []mysqltest.User{
		{Name: readerUser, Password: rig.Password, Grants: readerGrants},
		{Name: blindUser, Password: rig.Password, Grants: "SELECT"},
		{Name: managedUser, Grants: managedGrants},
	} {
		must(t, s.source.CreateUser(t.Context(), u))
	}
	rig.Execute(t, s.source, "SET sql_log_bin = 0; GRANT "+readerGrants+" ON *.* TO repl")
	s.node = rig.NewProcess(t, dir, "kingbus", s.source, append([]string{"--semi-sync=off"}, settings...)...)
	s.node.Start()
	s.awaitNode(t)
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// querier is a server, or a session on one.
type querier interface {
	Query(ctx context.Context, sql string) ([][]string, error)
}

func query(t *testing.T, q querier, sql string) [][]string {
	t.Helper()
	rows, err := q.Query(t.Context(), sql)
	must(t, err)
	return rows
}

// session opens a connection that ends with the test.
func session(t *testing.T, server *mysqltest.Instance) *mysqltest.Session {
	t.Helper()
	c, err := server.Session(t.Context())
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// end returns the position at which the source's binlog ends, as FILE:POS.
func (s *site) end(t *testing.T) string {
	t.Helper()
	if !s.maria {
		return rig.EndOf(t, s.source)
	}
	row := query(t, s.source, "SHOW MASTER STATUS")[0]
	return row[0] + ":" + row[1]
}

// awaitNode waits until the node has all transactions of the source.
func (s *site) awaitNode(t *testing.T) {
	t.Helper()
	wait.For(t, "the node to have the whole binlog", func() error {
		status, err := s.node.Status()
		if err != nil {
			return err
		}
		got, want := status.Stream.End.String(), s.end(t)
		return wait.That(got == want, "the node is at %s, and the source at %s", got, want)
	})
}

// transaction is what the source says about a transaction in its binlog.
type transaction struct{ gtid, position string }

// printedFile matches the script in a command that a search prints.
var printedFile = regexp.MustCompile(`undo-\d+\.sql`)

var gtidInEvent = regexp.MustCompile(`[0-9a-f-]{36}:\d+|\b\d+-\d+-\d+`)

// createsProgress matches the DDL with which a script may begin.
var createsProgress = regexp.MustCompile(`CREATE TABLE IF NOT EXISTS \S+\.kingbus_undo `)

// record returns the transactions that the source logs while do runs, except those of createsProgress.
func (s *site) record(t *testing.T, do func()) (logged []transaction) {
	t.Helper()
	first, pos, _ := strings.Cut(s.end(t), ":")
	do()
	for _, file := range query(t, s.source, "SHOW BINARY LOGS") {
		if file[0] < first {
			continue
		}
		for _, e := range query(t, s.source, fmt.Sprintf("SHOW BINLOG EVENTS IN '%s' FROM %s", file[0], pos)) {
			if e[2] == "Gtid" {
				logged = append(logged, transaction{gtidInEvent.FindString(e[5]), e[0] + ":" + e[1]})
			} else if createsProgress.MatchString(e[5]) {
				logged = logged[:len(logged)-1]
			}
		}
		pos = "4"
	}
	return logged
}

func gtids(list []transaction) (out []string) {
	for _, tx := range list {
		out = append(out, tx.gtid)
	}
	return out
}

// result is the end of a program.
type result struct {
	code   int
	output string
}

func (r result) String() string {
	return fmt.Sprintf("exit code %d and this output:\n%.6000s", r.code, r.output)
}

func finish(t *testing.T, cmd *exec.Cmd) result {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if exit := (*exec.ExitError)(nil); err != nil && (!errors.As(err, &exit) || !exit.Exited()) {
		t.Fatalf("%q: %v\n%s", cmd.Args, err, out)
	}
	return result{cmd.ProcessState.ExitCode(), string(out)}
}

// undoCommand returns a run of `kingbus undo`, and the path of its script in a new directory.
func (s *site) undoCommand(ctx context.Context, t *testing.T, args ...string) (*exec.Cmd, string) {
	t.Helper()
	dir, err := os.MkdirTemp(s.dir, "script-")
	must(t, err)
	t.Cleanup(func() {
		if !t.Failed() {
			must(t, os.RemoveAll(dir))
		}
	})
	script := filepath.Join(dir, "undo.sql")
	return rig.Command(ctx, t, append([]string{"undo", "--out", script, "--admin-listen",
		fmt.Sprintf("127.0.0.1:%d", s.node.AdminPort), "--admin-token-file", s.node.TokenFile()}, args...)...), script
}

// undo runs `kingbus undo`, and checks what holds for each run. The command does not write to the
// source. It leaves a script if its exit code is 0, and otherwise no file at all.
func (s *site) undo(t *testing.T, args ...string) (r result, script string) {
	t.Helper()
	s.awaitNode(t)
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit())
	defer cancel()
	cmd, script := s.undoCommand(ctx, t, args...)
	if logged := s.record(t, func() { r = finish(t, cmd) }); len(logged) > 0 {
		t.Fatalf("kingbus undo %q has written %q to the source", args, logged)
	}
	files, err := os.ReadDir(filepath.Dir(script))
	must(t, err)
	_, missing := os.Stat(script)
	if r.code == 0 && (missing != nil || len(files) > 1) || r.code != 0 && len(files) > 0 {
		t.Fatalf("kingbus undo %q left the files %v, with %v", args, files, r)
	}
	if strings.Contains(r.output, "panic: ") || strings.Contains(r.output, rig.Password) {
		t.Fatalf("kingbus undo %q ended with %v", args, r)
	}
	return r, script
}

// script runs `kingbus undo`, which must write a script.
func (s *site) script(t *testing.T, args ...string) string {
	t.Helper()
	r, script := s.undo(t, args...)
	if r.code != 0 {
		t.Fatalf("kingbus undo %q ended with %v", args, r)
	}
	return script
}

// refused runs `kingbus undo`, which must refuse. Its output must have the texts, in any order and case.
func (s *site) refused(t *testing.T, args []string, texts ...string) {
	t.Helper()
	r, script := s.undo(t, args...)
	if r.code == 0 {
		t.Fatalf("kingbus undo %q did not refuse. It wrote %s, with %v", args, script, r)
	}
	names(t, r, texts...)
}

// names checks that an output has the texts, in any order and case.
func names(t *testing.T, r result, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(strings.ToLower(r.output), strings.ToLower(text)) {
			t.Fatalf("the output does not name %q: %v", text, r)
		}
	}
}

// The ways to give a script to the mysql client. With force, the client continues after an error, as it
// does at its prompt.
const (
	viaStdin        = "mysql <"
	viaForce        = "mysql --force <"
	viaSource       = "source"
	viaForcedSource = "source with --force"
)

// client describes a run of the mysql client.
type client struct {
	via     string
	plain   bool // the script is from --plain-sql
	options []string
}

// clientCommand returns the client with its options, and without input.
func (s *site) clientCommand(ctx context.Context, c client) *exec.Cmd {
	args := append([]string{"--socket=" + s.source.Socket, "--user=root"}, c.options...)
	if c.plain {
		args[1] = "--user=" + managedUser
	}
	if c.via == viaForce || c.via == viaForcedSource {
		args = append(args, "--force")
	}
	return s.source.Tool(ctx, "mysql", args...)
}

// run gives a script to the mysql client.
func (s *site) run(t *testing.T, c client, script string) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit())
	defer cancel()
	cmd := s.clientCommand(ctx, c)
	if c.via == viaSource || c.via == viaForcedSource {
		if !s.maria && s.source.Server.AtLeast(9, 4) {
			cmd.Args = append(cmd.Args, "--commands") // they are on only at the prompt
		}
		cmd.Stdin = strings.NewReader("source " + script + "\n")
		return finish(t, cmd)
	}
	f, err := os.Open(script)
	must(t, err)
	defer f.Close()
	cmd.Stdin = f
	return finish(t, cmd)
}

// apply runs a script that must succeed, as one transaction.
func (s *site) apply(t *testing.T, c client, script string) {
	t.Helper()
	var r result
	logged := s.record(t, func() { r = s.run(t, c, script) })
	if r.code != 0 || strings.Contains(r.output, "ERROR ") || len(logged) > 1 {
		t.Fatalf("%s with %+v logged the transactions %q, and ended with %v", script, c, logged, r)
	}
}

// reject runs a script that must log nothing, and must say so with an error.
func (s *site) reject(t *testing.T, c client, script string) {
	t.Helper()
	var r result
	logged := s.record(t, func() { r = s.run(t, c, script) })
	if len(logged) > 0 || c.via == viaStdin && r.code == 0 || !strings.Contains(r.output, "ERROR") {
		t.Fatalf("%s with %+v must fail. It logged the transactions %q, and ended with %v", script, c, logged, r)
	}
}
