package datacopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// A test server with the source's identity gives the source's GTIDs to other transactions, and no GTID set shows that.
// So the last transactions in the binlog of a user's copy are compared with those in the archive.

// imprint identifies a transaction, also after a replica has logged it again.
type imprint struct {
	// committed is when its first server committed it, in microseconds. Only MySQL 8.0 and later record that.
	committed uint64
	// first and last are the earliest and the latest timestamp of its changes and its XID, or 0 without changes.
	first, last uint32
	digest      uint32 // of its statements and rows
}

func (p *imprint) add(e *scan.Event) {
	const rowsAt = binlog.HeaderSize + 8 // after the server's own table ID and flags
	var change []byte
	switch {
	case e.Header.Type.IsGTID():
		g, _ := binlog.ParseGTID(e.Data, e.Checksum) // the reader has parsed it
		p.committed = g.OriginalCommitTime
		return
	case e.Change != "":
		end := min(len(e.Data), int(e.Header.Length)-e.Checksum.Size())
		change = e.Data[min(rowsAt, end):end]
	case e.Statement != nil && !e.Statement.Comment:
		change = []byte(e.Statement.Text)
	case e.Header.Type != binlog.TypeXID || p.first == 0:
		return
	}
	at := e.Header.Timestamp
	p.first, p.last = min(cmp.Or(p.first, at), at), max(p.last, at)
	p.digest = crc32.Update(p.digest, crc32.IEEETable, change)
}

// differs reports whether two transactions have both other changes and other times. One of these proves nothing. A
// replica may log other bytes, or only some of the changes. A MariaDB with secure_timestamp = YES logs its own times,
// except in the XID event. The time of a GTID event can differ on any replica.
func (p *imprint) differs(q imprint) bool {
	if p.first == 0 || q.first == 0 || p.digest == q.digest {
		return false
	}
	if p.committed != 0 && q.committed != 0 {
		return p.committed != q.committed
	}
	return p.last < q.first || q.last < p.first
}

func (p *imprint) time() string {
	at := time.UnixMicro(cmp.Or(int64(p.committed), int64(p.first)*1e6))
	return at.UTC().Format(time.RFC3339Nano)
}

// lastLogged returns the last transactions with changes in the binlog of a copy, the newest first. It reads back to
// the first file that has any. The last ones that the server has committed itself follow, because a test server may
// have replicated again after them. A file that cannot be read, such as an encrypted one, has none: the recovery
// decides about it.
func (c *Copy) lastLogged(ctx context.Context, f Files) (last []loggedTransaction) {
	const most = 8 // the very last one may be the same statement by chance
	var own []loggedTransaction
	for _, name := range slices.Backward(f.binlogFiles) {
		log, err := OpenLogs(ctx, c.FromDir, []string{name}, c.Progress)
		if err != nil {
			continue
		}
		server := log.Brief().Source.ServerID
		_ = eachLogged(ctx, log, func(t loggedTransaction) {
			if t.imprint.first == 0 || t.GTID.IsZero() {
				return
			}
			if len(last) == most && last[most-1].ServerID == server {
				own = slices.Insert(own[:min(len(own), most-1)], 0, last[most-1])
			}
			last = slices.Insert(last[:min(len(last), most-1)], 0, t)
		})
		if len(last) > 0 {
			break
		}
	}
	return append(last, own...)
}

// doubtUnlogged gives a doubt to a snapshot without binlog files if its server has committed some of its transactions
// itself. Nothing shows whether those are the ones that the archive has.
func (c *Copy) doubtUnlogged(has gtid.Set) error {
	if !c.snapshot || !c.unlogged || c.UUID == "" || !history.Wrote(c.UUID, has) {
		return nil
	}
	return c.doubt("the snapshot lacks its binlog files, so it is unknown whether it is of a test server that has " +
		"given the source's GTIDs to other transactions. Use a snapshot with these files, or one of a replica")
}

// AwaitLast waits until the archive can be compared with c.last. After a wait in vain, the recovery decides, because
// it may roll these transactions back.
func (c *Copy) AwaitLast(ctx context.Context) error {
	err := c.AwaitArchive(ctx, func(a *archived.Archive) error {
		if err := c.CompareLast(ctx, a); err != nil || len(c.last) == 0 {
			return err
		}
		now, g := a.Status(), c.last[0].GTID
		if !now.Executed.Contains(g) && len(now.Histories.Storing(g, now.Executed)) == 0 {
			return fmt.Errorf("%w: %s", restore.ErrUnarchived, g)
		}
		return nil
	})
	if errors.Is(err, restore.ErrUnarchived) {
		return ctx.Err()
	}
	return err
}

// CompareLast refuses a copy if the archive has another transaction under a GTID of c.last.
func (c *Copy) CompareLast(ctx context.Context, a *archived.Archive) error {
	for _, t := range c.last {
		stored, err := imprintOf(ctx, a, t, c.History)
		if err != nil {
			return fmt.Errorf("read the transaction %s in the archive: %w", t.GTID, err)
		}
		if t.imprint.differs(stored) {
			return fmt.Errorf("the snapshot has other changes under the GTID %s than the archive: its transaction is "+
				"from %s, and the archive's from %s. So it is of another server, such as a test server, or has "+
				"commits that the source has lost. Use a snapshot of a server of this cluster, or an older one, and "+
				"keep this one, which may have the last copy of these commits. If it is from an earlier history, "+
				"name that with --history", t.GTID, t.imprint.time(), stored.time())
		}
	}
	return nil
}

// imprintOf returns that of the archive's transaction with the GTID of t, as history n has it. It is zero if there is
// none, or if n is 0 and several histories have one. Fit refuses that.
func imprintOf(ctx context.Context, a *archived.Archive, t loggedTransaction, n int) (imprint, error) {
	now := a.Status()
	storing := now.Histories.Storing(t.GTID, now.Executed)
	if n == 0 && len(storing) > 1 {
		return imprint{}, nil
	}
	// The Base of a history does not tell, because a deleted domain of MariaDB counts from 1 again.
	for n = min(cmp.Or(n, now.Histories.Current()), now.Histories.Current()); n > 0; n-- {
		place, err := a.Catalogue().Find(ctx, stream.Target{GTID: t.GTID, History: n})
		if err == nil && place.Next.GTID == t.GTID {
			return imprintAt(ctx, a.Catalogue(), place.Position)
		}
		if archived.IsPurged(err) || errors.Is(err, stream.ErrNotYet) {
			err = nil
		}
		if err != nil || slices.Contains(storing, n) {
			return imprint{}, err
		}
	}
	return imprint{}, nil
}

func imprintAt(ctx context.Context, b scan.Binlog, at binlog.Position) (imprint, error) {
	in, err := scan.Open(ctx, b, at)
	if err != nil {
		return imprint{}, err
	}
	defer in.Close()
	t, err := nextLogged(in)
	return t.imprint, err
}
