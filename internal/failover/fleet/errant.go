package fleet

import (
	"cmp"
	"context"
	"sync"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
)

// Errants finds and judges errant transactions. It remembers its results, because it has to read binlog files.
type Errants struct {
	fleet *Fleet
	*errantsState
}

type errantsState struct {
	harms     byServer[harm]
	bookmarks sync.Map // a *mysqlctl.Bookmark by address
}

// harm is the last result of mysqlctl.Conn.JudgeErrant.
type harm struct {
	verdict mysqlctl.Harm
	err     error
	of      gtid.Set
	at      time.Time
}

// harmOf returns the verdict on errant transactions, or an error unless they are known to change no data.
func (e Errants) harmOf(ctx context.Context, r Reader, s mysqlctl.Server, errant gtid.Set) (mysqlctl.Harm, error) {
	h := e.harms.get(s)
	if !r.regular || !h.of.Equal(errant) || time.Since(h.at) >= time.Minute {
		err := r.On(ctx, s, func(c mysqlctl.Conn) error {
			h.verdict, h.err = e.At(c, s).JudgeErrant(ctx, errant, h.verdict)
			return ctx.Err()
		})
		if err != nil {
			return mysqlctl.Harm{}, err
		}
		h.of, h.at = errant, time.Now()
		e.harms.set(s, h)
	}
	if err := cmp.Or(h.err, h.verdict.Change); err != nil {
		return mysqlctl.Harm{}, err
	}
	return h.verdict, nil
}

// At returns a connection with which a former source does not read the part of its file that kingbus has.
// Another server searches only once for its errant transactions.
func (e Errants) At(c mysqlctl.Conn, s mysqlctl.Server) mysqlctl.Conn {
	former, _ := e.fleet.Now().Former(s.Name)
	bookmark, _ := e.bookmarks.LoadOrStore(s.Address(), new(mysqlctl.Bookmark))
	return c.ErrantFrom(former.End(), bookmark.(*mysqlctl.Bookmark))
}

// Injectable returns health.Case.Injectable for a replica. It logs in only if a survey has found harmless transactions.
func (e Errants) Injectable(ctx context.Context, source, replica mysqlctl.Server, most int) []gtid.GTID {
	h := e.harms.get(replica)
	if cmp.Or(h.err, h.verdict.Change) != nil || len(h.verdict.Emptied) > 0 ||
		e.fleet.Stream.Status().WithImported().ContainsSet(h.of) {
		return nil
	}
	r, done := e.fleet.Asking(CheckTime)
	defer done()
	l := r.Look(ctx, replica, roleParts)
	if l.err != nil || l.Source || l.Inconsistent {
		return nil
	}
	c := r.replicaCase(ctx, &l, origin{Listed: Listed{login: source}})
	if c.Surplus.IsEmpty() {
		e.harms.set(replica, harm{})
	}
	return c.Injectable(most)
}
