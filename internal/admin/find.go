package admin

import (
	"context"
	"net/http"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/stream"
)

// Find is the body of a request to find a point in the binlog. It has exactly one field.
type Find struct {
	// Time selects the position before the first transaction that was committed at this time or later.
	Time time.Time `json:"time,omitzero"`
	// SecondsAgo does the same for the time that was so long ago by kingbus's clock. The clock of
	// the source may differ.
	SecondsAgo *float64 `json:"seconds_ago,omitempty"`
	// GTID selects the position where a transaction begins, such as
	// 3e11fa47-71ca-11e1-9e33-c80aa9429562:23, or 0-1-100 with MariaDB.
	GTID string `json:"gtid,omitempty"`
	// Executed selects the position before the first transaction that is not in the set. A replica
	// with these transactions can continue there. With MariaDB, it is the replica's gtid_slave_pos.
	Executed *gtid.Set `json:"gtid_executed,omitempty"`
	// Position selects the last position at or before a position at which no transaction is open.
	Position *binlog.Position `json:"position,omitempty"`
	// History is the number of the history in which to search. It is needed only for a time or a GTID
	// that several histories have.
	History int `json:"history,omitempty"`
}

// Place is a position in the binlog at which no transaction is open.
type Place struct {
	Position binlog.Position `json:"position"`
	// Executed has the transactions before the position, including those of purged files.
	Executed gtid.Set `json:"gtid_executed"`
	// GTIDPosition is the last transaction of each domain before the position, if the source is a MariaDB. It is
	// the gtid_slave_pos for a replica that begins there.
	GTIDPosition gtid.Position `json:"gtid_position,omitzero"`
	// Committed is the time at which the last transaction before the position was committed at the
	// source.
	Committed time.Time `json:"committed,omitzero"`
}

// when returns the time that a request names in one of two ways, or none. It returns false if the
// request names both, or an age that is not possible.
func when(at time.Time, secondsAgo *float64) (w stream.When, ok bool) {
	const most = 100 * 365 * 86400
	switch {
	case secondsAgo == nil && at.IsZero():
		return w, true
	case secondsAgo == nil:
		return stream.At(at), true
	case !at.IsZero() || *secondsAgo < 0 || *secondsAgo > most:
		return w, false
	}
	return stream.Ago(time.Duration(*secondsAgo * float64(time.Second))), true
}

// target returns the place that the request selects.
func (f Find) target() (t stream.Target, err error) {
	named := 0
	t.History = f.History
	var ok bool
	if t.Time, ok = when(f.Time, f.SecondsAgo); !t.Time.IsZero() {
		named++
	}
	if f.GTID != "" {
		named++
		if t.GTID, err = gtid.ParseAnyGTID(f.GTID); err != nil {
			return t, fail(CodeBadRequest, err.Error())
		}
	}
	if f.Executed != nil {
		named, t.Executed = named+1, *f.Executed
	}
	if f.Position != nil {
		named, t.Position = named+1, *f.Position
	}
	if !ok || named != 1 || f.Position != nil && f.Position.File == "" {
		return t, fail(
			CodeBadRequest,
			`the body has to be {"time": TIME}, {"seconds_ago": NUMBER}, {"gtid": GTID}, {"gtid_executed": SET} or `+
				`{"position": {"file": FILE, "pos": POS}}, a time as in 2026-01-31T00:00:00Z`,
		)
	}
	return t, nil
}

func (s *Server) findPlace(ctx context.Context, _ *http.Request, body []byte) (answer any, what string, err error) {
	f, err := decode[Find](body, "what to find")
	if err != nil {
		return nil, "", err
	}
	target, err := f.target()
	if err != nil {
		return nil, "", err
	}
	p, err := s.cfg.Binlog.Find(ctx, target)
	if err == nil && s.cfg.Vouch != nil {
		err = s.cfg.Vouch(ctx, target.Time, p)
	}
	return Place{p.Position, p.Executed, p.Executed.Position(), p.Time.UTC()}, "", err
}
