package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/distrust"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/stream"
)

// This file asks the archive's copy of the table of reasons about donors and their copies.

// doubtsOf returns why a backup that a server gave now would have wrong rows, and why a replay of it would lack some.
// Either can be "".
func doubtsOf(state archive.State, source stream.Source, uuid string) (own, replay string) {
	r, now := roster.Read(meta.Settings{Values: state.Settings}), time.Now()
	if found := r.Differing(uuid, mysqlctl.UUIDOf(source)); len(found) > 0 {
		return roster.Clip(found[0].Text()), ""
	}
	all := r.Wrong.Doubting(distrust.Copy{UUID: uuid, Source: uuid == mysqlctl.UUIDOf(source), From: now, To: now})
	// A refusal says more. The source is not refused for each such reason, so doubtRecords looks again. A disputed
	// source is still the best donor, because the repair needs its backup.
	return describeDoubts(slices.DeleteFunc(all, func(d distrust.CopyDoubt) bool {
		return d.Reason.Refused() || d.Bearing == distrust.Disputed
	}))
}

// describeDoubts returns the results of doubtsOf.
func describeDoubts(all []distrust.CopyDoubt) (own, replay string) {
	for _, d := range all {
		switch {
		case d.Bearing != distrust.Own: // later evidence can end it, so it stays out of the manifest
			replay = cmp.Or(replay, d.Describe("its backup"))
		case d.Pending:
		case len(d.Tables) > 0:
			own = cmp.Or(own, roster.Clip(d.Why()+", for "+d.Names()))
		default:
			own = cmp.Or(own, roster.Clip(d.Why()))
		}
	}
	return own, replay
}

// markDiffering sets the fields differs and unproven of some donors.
func markDiffering(ctx context.Context, a *archived.Archive, all ...*donor) error {
	state, err := a.State(ctx)
	if err != nil && !errors.Is(err, archive.ErrNoState) {
		return err
	}
	for _, d := range all {
		d.differs, d.unproven = doubtsOf(state, a.Status().Source, d.state.UUID)
		d.intended = distrust.Read(state.Settings).Intended
	}
	return nil
}

// doubtRecords repeats in the manifest of a finished copy what the table says about it, for readers without the table.
func (c *creation) doubtRecords(ctx context.Context, a *archived.Archive) error {
	state, err := a.State(ctx)
	if err != nil && !errors.Is(err, archive.ErrNoState) {
		return err
	}
	m := &c.copy.Manifest
	b := backups.Backup{Manifest: *m}
	b.Began, b.Ended = cmp.Or(m.Began, c.to.Began), time.Now()
	marked, _ := a.Mark(state, []backups.Backup{b})
	own, replay := describeDoubts(marked[0].Wrong)
	if replay != "" {
		c.Warn(replay)
	}
	if m.Doubt == "" {
		m.Doubt, m.Recorded = own, true
	}
	m.Recorded = m.Recorded && own != ""
	return nil
}
