package dump

import (
	"net"
	"testing"

	"kingbus/internal/base/budget"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/binlogtest"
)

// TestPartialHeartbeat: a heartbeat is never before the position that a replica has counted. Inside a
// transaction of MySQL, it is not after it either.
func TestPartialHeartbeat(t *testing.T) {
	const pos = 1000
	for name, c := range map[string]struct {
		program, maria, open bool
		counted, want        uint64
		rotates              bool
	}{
		"got less":         {counted: 900, want: pos},
		"got more":         {counted: 1100, want: pos, rotates: true},
		"in a transaction": {open: true, counted: 900, want: 900},
		"MariaDB got more": {maria: true, counted: 1100, want: 1100},
		"a program":        {program: true, counted: 1100, want: pos},
	} {
		ours, theirs := net.Pipe()
		conn := &wire.Session{Conn: wire.NewConn(ours, 0, IdleBuffer)}
		d := &Dump{
			binlog: newOneFile(t), ofMaria: c.maria, req: request{isServer: !c.program},
			client: Client{Conn: conn, Memory: budget.New(0).Client()},
		}
		d.partial = newPartial(d)
		if c.open {
			data := new(binlogtest.Writer).Transaction(nil, 0)
			h, _ := binlog.ParseHeader(data)
			if _, err := d.partial.event(h, data[:h.Length]); err != nil {
				t.Fatal(err)
			}
		}
		d.partial.counted = c.counted
		if got, err := d.partial.heartbeatAt(pos); got != c.want || d.wrote != c.rotates || err != nil {
			t.Errorf("%s: at %d, after a ROTATE: %v, %v", name, got, d.wrote, err)
		}
		_ = theirs.Close()
	}
}
