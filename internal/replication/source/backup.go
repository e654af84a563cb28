package source

import (
	"context"
	"fmt"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// A MariaDB that was made from a backup begins its binlog in the middle of each domain. No GTID_LIST shows
// that, and gtid_slave_pos has moved on since. Only the first transaction of the domain does.

// firstLogged returns a MariaDB's first transaction in the domain of a SID, or zero if its files have none.
type firstLogged func(gtid.SID) (gtid.GTID, error)

// withoutBackup returns the transactions of a set that the server has not got from a backup. ends is the
// stream's position. A backup from beyond it does not count, because the stream lacks a part of it. gone is
// what precedes the server's oldest file.
func (f *facts) withoutBackup(set, gone gtid.Set, ends gtid.Position, first firstLogged) (gtid.Set, error) {
	if !set.IsMaria() {
		return set, nil
	}
	var backup gtid.Set
	known := gone.Position().Clone()
	for _, sid := range set.SIDs() {
		if _, there := known.Last(domainOf(sid)); there {
			continue
		}
		known.Add(set.Last(sid))
		g, err := first(sid)
		if err != nil {
			return set, err
		}
		g.GNO--
		end, _ := ends.Last(domainOf(sid))
		applied, _ := f.applied.Last(domainOf(sid))
		// If the files begin just after the stream's end, only gtid_slave_pos shows that the server has that end.
		if g.Valid() && (g.GNO < end.GNO || g.GNO == end.GNO && applied == end) {
			backup.Add(g)
		}
	}
	return inFiles(set, backup), nil
}

// firstLoggedAt returns the firstLogged that asks the server.
func firstLoggedAt(ctx context.Context, cfg *Config, f *facts) firstLogged {
	return func(sid gtid.SID) (gtid.GTID, error) {
		first, err := readFirst(ctx, cfg, f, sid)
		return first.gtid, err
	}
}

// readFirst returns the GTID and the beginning of the transaction that firstLogged names.
func readFirst(ctx context.Context, cfg *Config, f *facts, sid gtid.SID) (first sample, err error) {
	var sum binlog.Checksum
	err = readServer(ctx, cfg, func(t *talk) (_ []byte, err error) {
		if sum, err = t.present(true); err != nil {
			return nil, err
		}
		return t.requestFrom(f, gtid.GTID{SID: sid, GNO: gtid.MinGNO})
	}, func(h binlog.Header, head []byte) (bool, error) {
		switch h.Type {
		case binlog.TypeFormatDescription:
			format, err := binlog.ParseFormatDescription(head)
			sum = format.Checksum
			return false, err
		case binlog.TypeMariaGTID:
			e, err := binlog.ParseMariaGTID(head, sum)
			if err != nil || domainOf(e.GTID.SID) != domainOf(sid) {
				return false, err
			}
			first = sample{gtid: e.GTID, began: h.Timestamp}
		}
		return !first.gtid.IsZero(), nil
	})
	if err != nil {
		err = fmt.Errorf("read the first transaction of the domain %d at the server: %w", domainOf(sid), err)
	}
	return first, err
}
