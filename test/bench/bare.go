package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/child"
)

// The bare replica is a minimal semi-sync replica that acknowledges only what is on its disk. One
// goroutine reads an event, writes it, syncs, and acknowledges. It decodes nothing, keeps no state,
// and waits only for the copy of another process (barecopies.go). No store with as many copies can
// be much faster on the same machine and disk.

const (
	// bareSpace is the size of its file, which is written before it begins. Later syncs then write
	// data only, as those of kingbus do.
	bareSpace = 64 << 20
	// The header of semi-sync packets: magic, flags (semisync.h in MySQL's sources).
	semiSyncMagic  = 0xef
	semiSyncAsked  = 1
	semiSyncHeader = 2
)

// BareConfig configures a bare replica. It reads the password as a line from Password.
type BareConfig struct {
	Source   string // host:port
	Have     string // GTID set that is not requested
	File     string // file to write
	Copies   int    // number of inherited connections to copies
	TLS      bool   // to the source
	Password io.Reader
}

// RunBare runs a bare replica until the source closes the connection.
func RunBare(ctx context.Context, cfg BareConfig) error {
	line, err := io.ReadAll(io.LimitReader(cfg.Password, 1024))
	if err != nil {
		return err
	}
	have, err := gtid.ParseSet(cfg.Have)
	if err != nil {
		return err
	}
	f, err := openBare(cfg.File)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // each event is synced
	b := &bench{password: strings.TrimSpace(string(line))}
	over := withoutTLS
	if cfg.TLS {
		over = withTLS
	}
	r, err := b.openReader(ctx, cfg.Source, over)
	if err != nil {
		return err
	}
	defer func() { _ = r.client.Close() }() // the source has closed the connection, or it failed
	if _, err := r.client.Exec(ctx, "SET @rpl_semi_sync_replica = 1, @rpl_semi_sync_slave = 1"); err != nil {
		return err
	}
	if err := r.follow(have); err != nil {
		return err
	}
	others, err := openCopies(cfg.Copies)
	if err != nil {
		return err
	}
	return r.acknowledge(f, others)
}

// openBare makes the file that a bare replica writes.
func openBare(name string) (f *os.File, err error) {
	if f, err = os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
		return nil, err
	}
	_, err = f.WriteAt(make([]byte, bareSpace), 0)
	if err = errors.Join(err, f.Sync()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// acknowledge stores the events when nothing more has arrived, and before each acknowledgement.
func (r *reader) acknowledge(f *os.File, others *copies) error {
	conn := r.client.Conn()
	conn.SplitSequence()
	var file string
	var answer []byte
	for {
		if err := conn.NextPayload(); err != nil {
			return err
		}
		n, whole := conn.PacketRemaining()
		p, err := conn.Peek(n)
		if err != nil {
			return err
		}
		if !whole || n < 1+semiSyncHeader+binlog.HeaderSize || p[0] != 0 || p[1] != semiSyncMagic {
			return fmt.Errorf("an event was expected, with a semi-sync header: % x", p[:min(n, 32)])
		}
		event := p[1+semiSyncHeader:]
		h, err := binlog.ParseHeader(event)
		if err != nil {
			return err
		}
		if h.Type == binlog.TypeRotate { // the event with which the stream begins: u64 position, name, u32 checksum
			file = string(event[binlog.HeaderSize+8 : len(event)-4])
		}
		others.add(event)
		asked := p[2]&semiSyncAsked != 0
		if err := conn.DiscardPayload(); err != nil {
			return err
		}
		if !asked && (conn.Buffered() > 0 || conn.Ready()) {
			continue
		}
		if err := others.sync(f); err != nil {
			return err
		}
		if !asked {
			continue
		}
		answer = binary.LittleEndian.AppendUint64(append(answer[:0], semiSyncMagic), uint64(h.LogPos))
		conn.SetWriteSequence(0)
		conn.SetReadSequence(1)
		if err := errors.Join(conn.WritePacket(append(answer, file...)), conn.Flush()); err != nil {
			return err
		}
	}
}

// startBare runs a command of this program, with a new file as its last argument.
func (b *bench) startBare(a *arrangement, conns []*os.File, args ...string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	file := b.newDir("bare")
	log, err := os.Create(file + ".log")
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	cmd := exec.Command(self, append(args, file)...)
	cmd.Stdin, cmd.Stderr, cmd.ExtraFiles = strings.NewReader(b.password), log, conns
	proc, err := child.Start(cmd)
	if err == nil {
		a.bare = append(a.bare, proc)
	}
	return err
}
