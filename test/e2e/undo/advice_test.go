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
