package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
)

// A crash can leave a torn event at the end of a binlog file: a part of it, or zeros. The crash recovery of MySQL
// removes it. That of MariaDB rolls the transaction back, but keeps the bytes, so each dump fails there. The
// GTID_LIST of the next file shows whether the recovery has found a transaction in the unreadable end.

// tear is a place after which a dump has failed.
type tear struct {
	at        binlog.Position // the last boundary
	truncated bool            // the server has reported that the file ends inside an event
}

// unreadable reports whether a torn event can cause an error of a dump.
func unreadable(err error) bool {
	return wire.IsCode(err, wire.ErSourceFatalReadingBinlog) || errors.Is(err, binlog.ErrMalformed)
}

// errUnreadable renews a connection whose dump has failed. A reset of the source also causes that.
var errUnreadable = fmt.Errorf("%w, because the source's binlog is unreadable", errRenewed)

// suspectTorn asks for a new connection if a dump of MariaDB has failed in a file that may have ended. It does so
// once for each position. Otherwise, it returns err.
func (r *receiver) suspectTorn(f *facts, err error) error {
	newest := len(r.listed) > 0 && r.listed[len(r.listed)-1].name == r.file
	at, known := r.proposed, r.s.p.torn.at
	if !f.maria || !unreadable(err) || newest || r.stage != stageEvents || at.Pos <= binlog.MagicSize {
		return err
	}
	r.s.p.torn = tear{at, strings.Contains(err.Error(), truncatedText)}
	if at == known {
		return err
	}
	return fmt.Errorf("%w after %s", errUnreadable, at)
}

// skipTorn moves a plan from such a position to the next file. The server must have begun that file at its start,
// and the stream must have all transactions before it.
func (s *session) skipTorn(ctx context.Context, f *facts, here standing, p plan) (plan, error) {
	if p.at != s.p.torn.at || p.byDomain || !here.knowsDomains() {
		return p, nil
	}
	name, err := binlog.NextName(p.at.File)
	if err != nil {
		return p, err
	}
	next := binlog.Position{File: name, Pos: binlog.MagicSize}
	if empty, err := s.p.torn.emptyUpTo(next, f, here); !empty {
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
		"crash; kingbus has all GTIDs that the source lists before %s, and continues there. Compare the tables with "+
		"a replica if they are not InnoDB, or if the machine has crashed without sync_binlog=1: "+
		"`kingbus server compare` does that for managed servers", p.at, name)}, nil
}

// emptyUpTo reports whether the server lists no transaction between the tear and the beginning of the next file.
// A stale GTID shows nothing about its domain (see stalelist.go), so the file must then end inside an event.
func (t tear) emptyUpTo(next binlog.Position, f *facts, here standing) (bool, error) {
	listed, there, err := f.before(next)
	if !there || len(here.deleted) == 0 && listed.Equal(here.executed.Position()) {
		return there, err
	}
	atTear, there, err := f.before(t.at) // a server that has lost transactions cannot read up to there
	sameDomains := len(atTear.All()) == len(listed.All())
	return there && sameDomains && !slices.ContainsFunc(listed.All(), func(g gtid.GTID) bool {
		last, _ := atTear.Last(domainOf(g.SID))
		stale := t.truncated && g.GNO < last.GNO && here.executed.Contains(g)
		return g != last && !stale
	}), err
}
