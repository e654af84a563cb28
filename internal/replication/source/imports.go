package source

import (
	"context"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// The source's gtid_purged can have GTIDs that the stream lacks, for two reasons:
//
//   - The source has removed binlog that kingbus has not read. That is a gap.
//   - The GTIDs were never in its binlog, as after SET GLOBAL gtid_purged. That is an import.
//
// The stream has all logged GTIDs from before its current file, and a source removes its oldest files
// first. So the GTIDs are an import if the source still has that file after it has reported them. A
// reset or restored source can have another file with the same name. So only the file's format
// description is proof, and only a new connection gets it.

// unexplained returns the GTIDs that the source has purged, and that are neither in the stream nor
// known as imported.
func (s *standing) unexplained(f *facts) gtid.Set {
	if f.gtidMode == "OFF" { // see checkHistory
		return gtid.Set{}
	}
	return f.purged.Subtract(s.executed).Subtract(s.imported)
}

// withImported returns the transactions of the stream, and the known imports that the source has.
func (s *standing) withImported(f *facts) gtid.Set {
	set := s.executed.Clone()
	set.AddSet(s.imported.Intersect(f.purged))
	return set
}

// checkPurged refuses a source with unexplained GTIDs.
func checkPurged(f *facts, s standing) error {
	if missing := s.unexplained(f); !missing.IsEmpty() {
		return lostHistory(s.at, missing)
	}
	return nil
}

func lostHistory(at binlog.Position, missing gtid.Set) *Problem {
	return &Problem{
		Kind: KindLostHistory, Diverged: true,
		At:     at,
		Reason: "the source no longer has history that kingbus does not have: it has purged " + clip(missing),
		Action: restoreFiles,
	}
}

// continuePlan returns the plan for a source that seems to have the stream's current file.
func continuePlan(f *facts, s standing) (plan, error) {
	p := plan{at: s.at, imported: s.unexplained(f)}
	// At the beginning of a file, no format description is stored yet.
	if s.at.Pos <= binlog.MagicSize || s.replaced == s.at {
		return p, checkPurged(f, s)
	}
	return p, nil
}

// adopt records the plan's imported GTIDs. proved means that the source has sent the stored format
// description.
func (r *receiver) adopt(ctx context.Context, proved bool) error {
	gtids := r.plan.imported
	if gtids.IsEmpty() {
		return nil
	}
	if !proved {
		return lostHistory(r.plan.at, gtids)
	}
	if err := r.link.Import(ctx, gtids, r.s.p.beforeImport); err != nil {
		return err
	}
	r.s.p.here().Warn("the source has GTIDs that are in no binlog; replicas do not get their rows",
		"gtids", clip(gtids), "next_step", "load the same dump on each replica")
	return nil
}

// importPause is the minimum time between two new connections because of imports. The gtid_purged of
// a source that replicates without log_replica_updates grows all the time.
const importPause = 10 * time.Second

// noticeImport renews the connection if the source has imported GTIDs since the connection began.
func (a *asker) noticeImport(ctx context.Context) error {
	if a.was.gtidMode != "ON" {
		return nil
	}
	before := a.cfg.Stream.Executed()
	purged, err := (&talk{ctx: ctx, c: a.client, cfg: a.cfg}).gtids("SELECT @@GLOBAL.GTID_PURGED")
	if err != nil {
		return err
	}
	added := purged.Subtract(before)
	if !added.Subtract(a.was.purged).IsEmpty() {
		return a.renewForImport(ctx)
	}
	if added.IsEmpty() || a.cfg.Stream.HasExecuted(added) { // otherwise, the receiver has yet to adopt them
		a.p.beforeImport = before
	}
	return nil
}

// renewForImport renews the connection, but only if a new one can continue in the same file. The
// source may have removed a file whose end is still on its way over this connection.
func (a *asker) renewForImport(ctx context.Context) error {
	if a.cfg.Now().Sub(a.p.renewedForImport) < importPause {
		return nil
	}
	f, err := factsOver(ctx, a.client, a.cfg, false)
	if err != nil {
		return err
	}
	here := standingOf(a.cfg.Stream.Status())
	p, refusal := makePlan(f, here, a.cfg.Start, a.cfg.maxAsk)
	if refusal == nil && p.at == here.at && !here.executed.ContainsSet(f.purged) {
		a.p.renewedForImport = a.cfg.Now()
		a.renewal.ask("the source's gtid_purged has new GTIDs")
	}
	return nil
}
