package life

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"strconv"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// request is a request for the binlog up to its present end.
type request struct {
	address, user string
	maria         bool
	by            addressing
	state         string          // for byGTID
	at            binlog.Position // for byPosition
}

// result is what a client gets.
type result struct {
	ids     []int  // of the entries
	code    uint16 // of the error that ended the dump, or 0
	message string
}

func (r result) String() string {
	if r.code == 0 {
		return fmt.Sprint(r.ids)
	}
	return fmt.Sprintf("%v, then error %d: %s", r.ids, r.code, r.message)
}

var entryText = regexp.MustCompile(`entry (\d+)\.`)

// dump returns the result of a request. It returns an error if the connection fails.
func (q request) dump(ctx context.Context) (r result, err error) {
	c, err := wire.Dial(ctx, wire.ClientConfig{
		Address: q.address, User: q.user, Password: []byte(rig.Password), TLSMode: wire.TLSDisabled,
		GetServerPublicKey: true, ConnectTimeout: wait.Limit(), ReadTimeout: wait.Limit(),
	})
	if err != nil {
		return r, err
	}
	defer func() { _ = c.Close() }() // the server may have closed it
	if err := q.send(ctx, c); err != nil {
		return r, err
	}
	for {
		p, err := c.Conn().ReadPacket(1 << 20)
		if err != nil || wire.IsEOF(p) {
			return r, err
		}
		if p[0] == 0xff {
			refusal, ok := errors.AsType[*wire.Error](wire.ParseError(p))
			if !ok {
				return r, fmt.Errorf("malformed error %q", p)
			}
			r.code, r.message = refusal.Code, refusal.Message
			return r, nil
		}
		if m := entryText.FindSubmatch(p); m != nil {
			id, err := strconv.Atoi(string(m[1]))
			if err != nil {
				return r, err
			}
			r.ids = append(r.ids, id)
		}
	}
}

// send sends the statements and the command of a replica.
func (q request) send(ctx context.Context, c *wire.Client) error {
	const nonBlocking, serverID = 1, 4_000_000
	set := "SET @master_binlog_checksum = @@global.binlog_checksum, @source_binlog_checksum = @@global.binlog_checksum"
	if q.maria {
		set += ", @mariadb_slave_capability = 4"
	}
	if q.maria && q.by == byGTID {
		set += ", @slave_connect_state = '" + q.state + "'"
	}
	if _, err := c.Exec(ctx, set); err != nil {
		return err
	}
	le := binary.LittleEndian
	if q.maria || q.by == byPosition {
		p := le.AppendUint32([]byte{wire.ComBinlogDump}, uint32(max(q.at.Pos, binlog.MagicSize)))
		p = le.AppendUint32(le.AppendUint16(p, nonBlocking), serverID)
		return c.Command(append(p, q.at.File...))
	}
	have, err := gtid.ParseSet(q.state)
	if err != nil {
		return err
	}
	encoded := have.AppendBinary(nil)
	p := le.AppendUint32(le.AppendUint16([]byte{wire.ComBinlogDumpGTID}, nonBlocking), serverID)
	p = le.AppendUint64(le.AppendUint32(p, 0), binlog.MagicSize) // no file name
	return c.Command(append(le.AppendUint32(p, uint32(len(encoded))), encoded...))
}
