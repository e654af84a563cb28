package backup

import (
	"context"
	"errors"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/stream"
)

// differenceOf describes the finding rows_differ of the server with a UUID, or returns "".
func differenceOf(state archive.State, source stream.Source, uuid string) string {
	found := roster.Read(meta.Settings{Values: state.Settings}).Differing(uuid, mysqlctl.UUIDOf(source))
	if len(found) == 0 {
		return ""
	}
	return roster.Clip(found[0].Text())
}

// markDiffering sets the field differs of some donors.
func (a *Archive) markDiffering(ctx context.Context, all ...*donor) error {
	state, err := a.state(ctx)
	if err != nil && !errors.Is(err, archive.ErrNoState) {
		return err
	}
	for _, d := range all {
		d.differs = differenceOf(state, a.status().Source, d.state.UUID)
	}
	return nil
}
