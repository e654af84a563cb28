package source

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
)

// A crash can leave a torn event at the end of a binlog file: a part of it, or zeros. The crash recovery of MySQL
// removes it. That of MariaDB rolls the transaction back, but keeps the bytes, so each dump fails there. The
// GTID_LIST of the next file shows whether the unreadable end has a transaction.

// suspectTorn asks for a new connection if a dump of MariaDB has failed in a file that may have ended. It does so
// once for each position. Otherwise, it returns err.
func (r *receiver) suspectTorn(f *facts, err error) error {
	unreadable := wire.IsCode(err, wire.ErSourceFatalReadingBinlog) || errors.Is(err, binlog.ErrMalformed)
	newest := len(r.listed) > 0 && r.listed[len(r.listed)-1].name == r.file
	at := r.proposed
	if !f.maria || !unreadable || newest || r.stage != stageEvents || at.Pos <= binlog.MagicSize || at == r.s.p.torn {
		return err
	}
	r.s.p.torn = at
	return fmt.Errorf("%w, because the source's binlog is unreadable after %s", errRenewed, at)
}

// skipTorn moves a plan from such a position to the next file. The server must have begun that file at its start,
// and the stream must have exactly the transactions before it.
func (s *session) skipTorn(ctx context.Context, f *facts, here standing, p plan) (plan, error) {
	if p.at != s.p.torn || p.byDomain || !here.knowsDomains() {
		return p, nil
	}
	name, err := binlog.NextName(p.at.File)
	if err != nil {
		return p, err
	}
	next := binlog.Position{File: name, Pos: binlog.MagicSize}
	last, there, err := f.before(next)
	lacks := func(g gtid.GTID) bool { return !here.executed.Contains(g) } // also in a domain that is deleted by now
	if !there || !f.endsAt(here, last) || slices.ContainsFunc(last.All(), lacks) {
		return p, err
	}
	ev, err := serverFormat(ctx, s.cfg, f, name, binlog.MagicSize)
	if err != nil {
		return p, err
	}
	if format, err := binlog.ParseFormatDescription(ev); err != nil || format.Created == 0 {
		return p, err
	}
	return plan{at: next, ask: next.Pos, lost: fmt.Sprintf("the source's binlog is unreadable after %s, as after a "+
		"crash; kingbus has all transactions from before the restart, and continues with %s", p.at, name)}, nil
}
