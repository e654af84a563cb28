package rejoin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/stream"
)

// checkDomains refuses a position of a MariaDB that lacks a domain which began before it. The server would get
// that domain from its beginning, although its data probably has these transactions. A domain that began
// after the position is only lag.
func checkDomains(ctx context.Context, binlog fleet.Stream, at gtid.Position) error {
	now := binlog.Status()
	complete := now.Deleted.Complete(at)
	unnamed := func(set gtid.Set) []gtid.GTID {
		return slices.DeleteFunc(slices.Clone(set.Position().All()), func(g gtid.GTID) bool {
			domain, _, _ := g.SID.Maria()
			_, named := complete.Last(domain)
			return named
		})
	}
	if len(unnamed(now.Executed)) == 0 {
		return nil
	}
	var passed gtid.Set // the transactions before the last one of the position
	for _, g := range at.All() {
		place, err := binlog.FindGTID(ctx, g)
		switch {
		case errors.Is(err, stream.ErrPurged): // the order is unknown, and the archive may still serve the domain
			place.Executed = now.Purged
		case errors.Is(err, stream.ErrNotYet): // the nodes judge a GTID that they do not have
		case err != nil:
			return fmt.Errorf("find %s in the binlog: %w", g, err)
		}
		if place.Executed.ContainsSet(passed) {
			passed = place.Executed
		}
	}
	lacks, whole := unnamed(passed), at.Clone()
	if len(lacks) == 0 {
		return nil
	}
	for _, g := range lacks {
		whole.Add(g)
	}
	return fmt.Errorf("its position %s lacks an older domain, so it could apply the transactions up to %s twice. "+
		"If its data has them, as after a dump of a rebuilt server, run SET SESSION TRANSACTION READ WRITE; "+
		"STOP SLAVE; SET GLOBAL gtid_slave_pos = '%s' there, and rejoin it. "+
		"Otherwise, copy the data again with the script in docs/mariadb.md#rebuild-from-a-dump",
		at, gtid.FromBinlogState(lacks).Position(), whole)
}
