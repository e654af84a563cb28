package undo

import (
	"regexp"
	"strings"
	"testing"

	"kingbus/test/kit/rig"
)

// testPacket: the max_allowed_packet that the command prints is enough, although the server rounds it down.
func (s *site) testPacket(t *testing.T) {
	const setup = "CREATE TABLE t (id INT PRIMARY KEY, b LONGBLOB); INSERT INTO t VALUES (1, REPEAT('x', 3300300))"
	s.example(t, "one large row", setup, func(e *example) {
		r, script := e.undo(e.T, gtids(e.write("DELETE FROM t"))...)
		printed := regexp.MustCompile(`max_allowed_packet must be at least (\d+)`).FindStringSubmatch(r.output)
		if printed == nil {
			e.Fatalf("kingbus undo ended with %v", r)
		}
		former := query(e.T, e.source, "SELECT @@GLOBAL.max_allowed_packet")[0][0]
		defer rig.Execute(e.T, e.source, "SET GLOBAL max_allowed_packet = "+former)
		rig.Execute(e.T, e.source, "SET GLOBAL max_allowed_packet = "+printed[1])
		e.apply(e.T, client{via: viaStdin, options: []string{"--max-allowed-packet=1G"}}, script)
	})
}

// testSourceDown: another account does not help while the source is down. The test ends the source.
func (s *site) testSourceDown(t *testing.T) {
	s.example(t, "killed", orders, func(e *example) {
		cmd, _ := e.undoCommand(e.Context(), e.T, gtids(e.write(deleteOrder))...)
		e.awaitNode(e.T)
		e.source.Kill()
		r := finish(e.T, cmd)
		if r.code != 1 || strings.Contains(r.output, "--user") {
			e.Fatalf("kingbus undo ended with %v", r)
		}
		names(e.T, r, "when the source is up")
	})
}

// testWaysOn: a refusal begins with what works, and names no node if there is none.
func (s *site) testWaysOn(t *testing.T) {
	s.example(t, "command first", orders, func(e *example) {
		mistake := gtids(e.write("UPDATE orders SET amount = 0"))
		script := e.script(e.T, mistake...)
		e.write(deleteOrder)
		e.refused(e.T, mistake, "what to do: to undo only the other rows, add --skip-changed\n  kingbus undo ",
			" --skip-changed\nIf a later transaction is a mistake too", " --include-later\n")
		r := e.run(e.T, client{via: viaStdin}, script)
		plain := regexp.MustCompile(`(?m)^(ERROR 1231 [^']*)?kingbus undo: NOTHING IS CHANGED: a row`)
		if !plain.MatchString(r.output) {
			e.Errorf("the script ended with %v", r)
		}
		truncate := gtids(e.write("TRUNCATE orders"))
		e.refused(e.T, truncate, "what to do: run `kingbus restore table "+e.schema+".orders --before-gtid "+
			truncate[0]+" --as "+e.schema+"_before.orders")
	})
	s.example(t, "without a node", orders, func(e *example) {
		mistake := e.write(statementFormat + deleteOrder)[0].gtid
		for _, args := range [][]string{{mistake}, {mistake + "000"}, {"--table", e.schema + ".*", "--min-rows=1"}} {
			r := command(e.T, 1, []string{"undo", "--server", e.source.Socket, "--user=root"}, args)
			names(e.T, r, "what to do")
			if regexp.MustCompile(`\bnode\b|kingbus (restore|status|is|binlog search[^ ])`).MatchString(r.output) {
				e.Errorf("kingbus undo %q ended with %v", args, r)
			}
		}
	})
	if s.logsCascades() {
		return
	}
	s.example(t, "changed keys", orders+items("ON UPDATE CASCADE"), func(e *example) {
		want := e.rows()
		r, _ := e.undo(e.T, gtids(e.write("UPDATE orders SET id = id + 1 ORDER BY id DESC"))...)
		reverse := regexp.MustCompile("UPDATE `[^;]*").FindAllString(r.output, -1)
		if r.code != 1 || reverse == nil || strings.Contains(r.output, "--ignore-cascades") {
			e.Fatalf("kingbus undo ended with %v", r)
		}
		e.write(strings.Join(reverse, ";"))
		e.wantRows(want)
	})
	s.example(t, "changed keys in a busy table", orders+items("ON UPDATE CASCADE"), func(e *example) {
		logged := e.write("UPDATE orders SET id = 7 WHERE id = 1" +
			strings.Repeat("; UPDATE orders SET amount = amount + 1", 51))
		r := command(e.T, 1, []string{"undo", logged[0].gtid, "--server", e.source.Socket, "--user=root"})
		shell := repair{T: e.T, site: s, home: s.dir}
		found := shell.shell(0, regexp.MustCompile("kingbus binlog search [^`]*").FindString(r.output))
		names(e.T, result{output: found}, logged[0].gtid, "1 transaction matches")
	})
}
