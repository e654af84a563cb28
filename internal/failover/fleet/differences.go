package fleet

import (
	"context"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/gtid"
)

// Differing returns the reasons for health.RowsDiffer at a server.
func (f *Fleet) Differing(s mysqlctl.Server) []health.Difference {
	return f.Now().Differing(s.UUID, mysqlctl.UUIDOf(f.Stream.Status().Source))
}

// DifferenceFindings returns the findings health.RowsDiffer of all managed servers, without asking them.
func (f *Fleet) DifferenceFindings() (all health.Findings) {
	source := mysqlctl.UUIDOf(f.Stream.Status().Source)
	for _, s := range f.Now().Managed() {
		for _, d := range f.Differing(s) {
			all = append(all, d.Finding(s.Name, s.UUID == source, s.Maria()))
		}
	}
	return all
}

// endsDifference reports whether a copy ends a difference of its recipient. The server with the finding may get it
// from any donor, whose own doubts it then inherits. The other server must get it from that one, as the source.
func endsDifference(d roster.Difference, to, donor, source string) bool {
	return d.UUID == to || d.UUID == donor && donor == source
}

// differenceCopy adds a rebuild to the differences that it will end.
func (f *Fleet) differenceCopy(
	ctx context.Context, c mysqlctl.Conn, s, donor mysqlctl.Server, copied gtid.Set,
) (err error) {
	for _, old := range f.Now().Differences(s.UUID) {
		d := old
		switch {
		case endsDifference(d, s.UUID, donor.UUID, mysqlctl.UUIDOf(f.Stream.Status().Source)):
			if d.Recipient != s.UUID {
				d.Recipient, d.Rebuild = s.UUID, roster.Rebuild{}
			}
			if d.Rebuild, err = f.nextRebuild(ctx, c, d.Rebuild, copied); err != nil {
				return err
			}
		case d.Recipient == s.UUID: // an earlier attempt had another donor
			d.Recipient, d.Rebuild = "", roster.Rebuild{}
		}
		if err := f.Store.SwapDifference(ctx, old, d); err != nil {
			return err
		}
	}
	return nil
}

// EndDifferences removes the differences that a rebuild of a server has ended. No copy may be running.
func (f *Fleet) EndDifferences(ctx context.Context, c mysqlctl.Conn, s mysqlctl.Server) error {
	for _, d := range f.Now().Differences(s.UUID) {
		if d.Recipient != s.UUID {
			continue
		}
		arrived, err := isRebuilt(ctx, c, d.Rebuild)
		if err != nil {
			return err
		}
		var rest roster.Difference
		if !arrived { // once its binlog has expired, a restart would look like that copy
			rest = d
			rest.Recipient, rest.Rebuild = "", roster.Rebuild{}
		}
		if err := f.Store.SwapDifference(ctx, d, rest); err != nil {
			return err
		}
	}
	return nil
}
