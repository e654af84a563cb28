package dump

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/stream"
)

// outdated returns the GTIDs of a position that this node has only in an earlier history of their
// domain: from before a deletion, or from before the sequence went back.
func outdated(have gtid.Position, st stream.Status) (list []gtid.GTID) {
	for _, g := range have.All() {
		domain, _, _ := g.SID.Maria()
		last, _ := st.Position.Last(domain)
		if st.Executed.Contains(g) && (st.Deleted.Inside(g) || last.SID == g.SID && last.GNO < g.GNO) {
			list = append(list, g)
		}
	}
	return list
}

// awaitReuse returns errComeBack if the client may be ahead of this node in a domain that is used
// again. The node would take the client's GTID for the one from before the deletion.
func (d *Dump) awaitReuse() error {
	if len(outdated(d.req.maria.have, d.binlog.Status())) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(d.ctx, d.server.cfg.CatchUp)
	defer cancel()
	if err := d.binlog.CatchUp(ctx); err != nil {
		return fmt.Errorf("%w, to find a GTID of a deleted domain: %w", errUnsure, err)
	}
	now, err := d.server.askSource(ctx, time.Now())
	st := d.binlog.Status()
	answered := err == nil && isSource(now, st.Source) // if not, the cluster's binlog decides
	for _, g := range outdated(d.req.maria.have, st) {
		if answered && now.Executed.Contains(g) {
			return errComeBack
		}
	}
	return nil
}

// deletionAhead reports whether the source lacks some of the GTIDs, but only in domains that it no longer
// has, and whose deletion this node has not received.
func deletionAhead(gtids gtid.Set, now stream.SourceNow, st stream.Status) bool {
	lacking := gtids.Subtract(now.Executed).SIDs()
	return len(lacking) > 0 && !slices.ContainsFunc(lacking, func(sid gtid.SID) bool {
		domain, _, _ := sid.Maria()
		_, logged := now.Executed.Position().Last(domain)
		return logged || st.Deleted.Has(domain)
	})
}

// promotion translates the position of a client for a source that was a replica without
// log_slave_updates, or was restored from a backup. Its binlog lacks the last GTIDs that it has
// applied. Like MariaDB, kingbus accepts a client at exactly these GTIDs.
type promotion struct {
	have gtid.Position // replaces mariaRequest.have
	// invented has the GTIDs in have that need not be in the binlog, even in strict mode.
	invented []gtid.GTID
}

// promote returns the translation of a position, or nil if no GTID needs one.
func promote(have gtid.Position, now stream.SourceNow) *promotion {
	p := &promotion{have: have.Clone()}
	for _, g := range have.All() {
		if !slices.Contains(now.Applied.All(), g) || now.Executed.Contains(g) {
			continue
		}
		domain, _, _ := g.SID.Maria()
		own := gtid.GTID{SID: gtid.MariaSID(domain, now.ServerID), GNO: g.GNO}
		last, logged := now.Executed.Position().Last(domain)
		switch {
		case now.Executed.Last(own.SID).GNO > g.GNO: // begin with the source's first write after g
			p.have.Add(own)
			p.invented = append(p.invented, own)
		case logged: // everything in the binlog is older than g
			p.have.Add(last)
		default:
			p.have.Remove(domain)
		}
	}
	if p.have.Equal(have) {
		return nil
	}
	return p
}

// adoptApplied translates the client's position with an answer of the source. It reports whether
// the source then has all GTIDs that this node lacks.
func (d *Dump) adoptApplied(e *aheadError, now stream.SourceNow) bool {
	if d.req.maria == nil {
		return false
	}
	d.promoted = promote(d.req.maria.have, now)
	has := gtid.Progress{Logged: now.Executed, Applied: now.Applied}
	return d.promoted != nil && has.HasPosition(e.gtids.Position())
}

// checkGap decides about a strict client at a GTID that the binlog has left out. MariaDB accepts that
// client if the GTID is in its own gtid_slave_pos, as after a restore or a RESET MASTER. The binlog does
// not show that variable, so the error is certain only after a response of the source.
func (d *Dump) checkGap(had gtid.GTID) error {
	ctx, cancel := context.WithTimeout(d.ctx, d.server.cfg.CatchUp)
	defer cancel()
	now, err := d.server.askSource(ctx, time.Now())
	switch {
	case errors.Is(err, errNobodyToAsk):
	case err != nil:
		return &gapError{had, err.Error()}
	case !isSource(now, d.binlog.Status().Source):
		return &gapError{had, fmt.Sprint("another server responds: server_id ", now.ServerID)}
	case slices.Contains(now.Applied.All(), had):
		return nil
	}
	return &fatalError{text: fmt.Sprintf(textMariaGap, had), complete: true}
}

// gapError means that only the source can decide about a strict client, and did not respond.
type gapError struct {
	had gtid.GTID
	why string
}

func (e *gapError) Error() string {
	return fmt.Sprintf("the binlog lacks the replica's GTID %v, and kingbus cannot find out whether the source "+
		"has it in gtid_slave_pos (%s)", e.had, e.why)
}

func (e *gapError) Unwrap() error { return errComeBack }
