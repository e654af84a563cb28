package dump

import (
	"context"
	"fmt"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/stream"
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
