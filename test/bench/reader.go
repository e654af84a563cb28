package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	mathrand "math/rand/v2"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
)

// reader is a replica that discards everything. Both sides are measured with the same cheap code.
type reader struct {
	client *wire.Client
	id     uint32
}

const readerBuffer = 256 << 10 // bytes

// link says whether a binlog is sent with TLS. The values are those of SOURCE_SSL.
type link int

const (
	withoutTLS link = iota
	withTLS
)

// openReader logs in and sends what a replica sends before a dump.
func (b *bench) openReader(ctx context.Context, addr string, over link) (*reader, error) {
	return b.openReaderAs(ctx, addr, account, over)
}

func (b *bench) openReaderAs(ctx context.Context, addr, user string, over link) (*reader, error) {
	mode := wire.TLSDisabled
	if over == withTLS {
		mode = wire.TLSRequired
	}
	attributes := wire.ReplicaAttributes("kingbus-bench", "9.7.0", "")
	if user == grantedReader { // another kingbus cannot have table grants
		delete(attributes, wire.AttributeKingbus)
	}
	c, err := wire.Dial(ctx, wire.ClientConfig{
		Address: addr, User: user, Password: []byte(b.password),
		TLSMode: mode, GetServerPublicKey: true, ReadBuffer: readerBuffer,
		Attributes: attributes,
	})
	if err != nil {
		return nil, err
	}
	r := &reader{client: c, id: 1<<29 | mathrand.Uint32()>>4}
	// Each reader needs its own uuid: a second replica with the same one ends the dump of the
	// first.
	for _, sql := range []string{
		"SET @master_binlog_checksum = @@global.binlog_checksum, @source_binlog_checksum = @@global.binlog_checksum",
		fmt.Sprintf("SET @slave_uuid = '%s', @replica_uuid = @slave_uuid", gtid.UUID{0: 0xbe, 4: byte(r.id >> 24),
			5: byte(r.id >> 16), 14: byte(r.id >> 8), 15: byte(r.id)}),
	} {
		if _, err := c.Exec(ctx, sql); err != nil {
			return nil, errors.Join(fmt.Errorf("%s: %w", sql, err), c.Close())
		}
	}
	return r, nil
}

// request starts a dump of the transactions that are not in have, up to the end of the binlog.
func (r *reader) request(have gtid.Set) error { return r.dump(have, nonBlock) }

// follow starts a dump of the transactions that are not in have, and of all later ones.
func (r *reader) follow(have gtid.Set) error { return r.dump(have, 0) }

const nonBlock = 1 // BINLOG_DUMP_NON_BLOCK

// dump sends COM_BINLOG_DUMP_GTID (sql/rpl_source.cc): u8 0x1e, u16 flags, u32 server id, u32
// length of the file name, u64 position, u32 length of the set, the set.
func (r *reader) dump(have gtid.Set, flags byte) error {
	b := []byte{wire.ComBinlogDumpGTID, flags, 0}
	b = binary.LittleEndian.AppendUint32(b, r.id)
	b = binary.LittleEndian.AppendUint32(b, 0)
	b = binary.LittleEndian.AppendUint64(b, binlog.MagicSize)
	set := have.AppendBinary(nil)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(set)))
	return r.client.Command(append(b, set...))
}

// received is what a reader got, without events that exist only on the network or are sent twice.
type received struct {
	events, bytes uint64
}

// next reads one event and returns its header. io.EOF is the end of file that the server sends.
func (r *reader) next() (binlog.Header, error) {
	h, err := r.head()
	if err != nil {
		return h, err
	}
	return h, r.client.Conn().DiscardPayload()
}

// head returns the header of the next event, and leaves the event unread.
func (r *reader) head() (binlog.Header, error) {
	conn := r.client.Conn()
	if err := conn.NextPayload(); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return binlog.Header{}, err
	}
	head, err := conn.Peek(1 + binlog.HeaderSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return binlog.Header{}, err
	}
	if len(head) == 0 || head[0] != 0 {
		if n, _ := conn.PacketRemaining(); len(head) > 0 && head[0] == 0xfe && n < 9 {
			return binlog.Header{}, io.EOF
		}
		n, _ := conn.PacketRemaining()
		if head, err = conn.Peek(min(n, 4096)); err != nil && !errors.Is(err, io.EOF) {
			return binlog.Header{}, err
		}
		return binlog.Header{}, wire.ParseError(head)
	}
	return binlog.ParseHeader(head[1:])
}

// drain reads to the end of the binlog.
func (r *reader) drain() (received, error) {
	var got received
	for {
		h, err := r.next()
		if errors.Is(err, io.EOF) {
			return got, nil
		}
		if err != nil {
			return got, fmt.Errorf("after %d events: %w", got.events, err)
		}
		if !h.Artificial() && !h.Type.IsHeartbeat() && h.Type != binlog.TypeFormatDescription {
			got.events++
			got.bytes += uint64(h.Length)
		}
	}
}

// readAll reads the whole binlog with a new reader. took is the time from the request to the end.
func (b *bench) readAll(ctx context.Context, addr string) (got received, took time.Duration, err error) {
	return b.readAllAs(ctx, addr, account)
}

func (b *bench) readAllAs(ctx context.Context, addr, user string) (got received, took time.Duration, err error) {
	r, err := b.openReaderAs(ctx, addr, user, withoutTLS)
	if err != nil {
		return got, 0, err
	}
	stop := r.client.Conn().CloseOn(ctx)
	began := time.Now()
	if err = r.request(gtid.Set{}); err == nil {
		got, err = r.drain()
	}
	took = time.Since(began)
	if !stop() {
		err = context.Cause(ctx)
	}
	_ = r.client.Close() // everything has arrived
	if err != nil {
		err = fmt.Errorf("read from %s: %w", addr, err)
	}
	return got, took, err
}
