package undo

import (
	"regexp"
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
