package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// A restored MariaDB has an empty binlog, and only its gtid_slave_pos says which transactions its data contain.
// A promoted replica looks the same after RESET MASTER. But its gtid_slave_pos is as old as the promotion, and
// its sequence numbers begin again at 1. This file decides when kingbus can rely on that variable.

// appliedVariable is the note with the source's gtid_slave_pos at the start of the last link.
const appliedVariable = stream.NotePrefix + "gtid_slave_pos"

// keepApplied keeps the note as it is if a link would continue in a file that has only the name of the stream's file.
// That link is going to fail, and the old note is then the only evidence that the server was restored.
func (s *session) keepApplied(ctx context.Context, f *facts, here standing, p plan) {
	before, noted := here.source.Variables[appliedVariable]
	if !noted || before == f.variables[appliedVariable] || p.at != here.at || p.at.Pos <= binlog.MagicSize {
		return
	}
	// If the file is unreadable, the new value is safer: it makes kingbus ask, where an outdated one could mislead it.
	if same, err := hasRead(ctx, s.cfg, f, p.at.File); err == nil && !same {
		f.variables[appliedVariable] = before
	}
}

// forgetApplied is the next step after a reset. It would not be enough to ignore the variable here, because
// backups and rejoins read it, too. gtid_strict_mode refuses an empty value once the server has written.
const forgetApplied = "run `SET GLOBAL gtid_slave_pos = @@gtid_binlog_pos` on it, and run the command again " +
	"(if it still replicates from another server, first read docs/source.md#mariadb-restored-or-reset, " +
	"because that statement erases its replication position)"

// Applied is what a comparison has found out about the gtid_slave_pos of a MariaDB.
type Applied struct {
	// Unlogged are its GTIDs that the server's binlog does not confirm. The history relies on them.
	Unlogged gtid.Position
	// stale means that the server may have had these GTIDs there while it was the source.
	stale bool
	// circular means that these GTIDs may have come back to the server from its own replica.
	circular bool
	// lower is a transaction of the binlog that the history would leave out because of its low number, or zero.
	lower gtid.GTID
	// noted means that kingbus knows which value the variable had while the server was the source.
	noted bool
}

// Obstacle returns why the history must not rely on gtid_slave_pos, or "". restored is history.Request.Restored.
func (a Applied) Obstacle(restored bool) string {
	ask := fmt.Sprintf("it is unknown whether the server was restored or reset. Its gtid_slave_pos has %s, "+
		"but RESET MASTER keeps an outdated value there. If its binlog was reset, %s. If it was restored to that "+
		"position, add --restored (in SQL: RESTORED)", a.Unlogged, forgetApplied)
	switch {
	case a.lower.Valid() && a.stale && a.noted:
		return fmt.Sprintf("the server was reset: its binlog has gone back to %s, while its gtid_slave_pos still "+
			"has %s. So that kingbus skips no commit, %s", a.lower, a.Unlogged, forgetApplied)
	case restored:
		return ""
	case a.lower.Valid():
		return fmt.Sprintf("%s. kingbus then skips its transactions with lower numbers, such as %s, so these must "+
			"come from loading the backup", ask, a.lower)
	case a.stale, a.circular:
		return ask
	}
	return ""
}

// judgeApplied collects the evidence about gtid_slave_pos. h is the history that relies on the variable.
// sameAddress means that the server has the address of the last source.
func (d difference) judgeApplied(h history.History, reused gtid.Set, sameAddress bool) (a Applied, _ error) {
	applied, f := d.f.applied, *d.f
	if applied.IsEmpty() || h.WithoutGTIDs {
		return a, nil
	}
	f.applied, d.f = gtid.Position{}, &f
	common, err := d.common(d.st.WithImported(), reused)
	if err != nil {
		return a, err
	}
	gone, err := d.goneBefore(f.files[0].name)
	if err != nil {
		return a, err
	}
	wasSource := sameAddress || !d.here.other(&f)
	note, noted := d.here.source.Variables[appliedVariable]
	before, err := gtid.ParsePosition(note)
	a.noted = noted && wasSource && err == nil
	suspect := (wasSource || history.Wrote(f.id(), h.Abandoned)) && !d.showsRestore(applied, before, a.noted)
	// With a new address and a new server_id, the last source still shows the value that it had.
	suspect = suspect || !wasSource && noted && note == applied.String() && !h.Abandoned.IsEmpty()
	// A reset removes all domains from the binlog, so one domain that has survived rules it out.
	survived := slices.ContainsFunc(common.Position().All(), func(g gtid.GTID) bool {
		return f.executed.Contains(g) && g.GNO >= lastIn(applied, g).GNO
	})
	for _, g := range applied.All() {
		shared, first := lastIn(common.Position(), g), lastIn(gone.Position(), g)
		if max(shared.GNO, first.GNO) >= g.GNO {
			continue
		}
		if !first.Valid() && lastIn(f.executed.Position(), g).Valid() {
			if first, err = d.first(g.SID); err != nil {
				return a, err
			}
		}
		lower := first.Valid() && first.GNO <= g.GNO
		if lower && f.executed.Contains(g) { // it is in the files, which were compared
			continue
		}
		a.Unlogged.Add(g)
		if lower && (suspect || !shared.Valid()) { // a replica without log_slave_updates can have an old binlog
			a.lower = first
		}
		// Replication keeps the variable current, but does not record what the server wrote in other domains.
		replicated := a.noted && g != lastIn(before, g) && h.Abandoned.IsEmpty()
		a.stale = a.stale || suspect && !survived && !replicated
	}
	a.circular = wasSource && !survived && !a.stale && !a.Unlogged.IsEmpty() && !h.Abandoned.IsEmpty() &&
		d.hasChannel()
	return a, nil
}

// hasChannel reports whether a MariaDB is set up to replicate from a server other than kingbus. The statement has its
// own connection and little time, because it can wait for a commit of that channel.
func hasChannel(ctx context.Context, cfg *Config) bool {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	c, err := dial(ctx, cfg)
	if err != nil {
		return true // the operator is asked
	}
	defer func() { _ = c.Quit() }() // the result does not depend on it
	channels, err := instance.Rows(ctx, c, "SHOW ALL SLAVES STATUS")
	if err != nil {
		return !errors.As(err, new(*wire.Error)) // the account need not have the privilege
	}
	own := fmt.Sprint(cfg.Stream.Status().Identity.ServerID)
	return slices.ContainsFunc(channels, func(row map[string]string) bool { return row["Master_Server_Id"] != own })
}

// showsRestore reports whether gtid_slave_pos has changed in a way that replication does not explain: it has gone
// back, or it names a transaction that the source wrote itself. before is its earlier value, if noted is set.
func (d difference) showsRestore(applied, before gtid.Position, noted bool) bool {
	return slices.ContainsFunc(applied.All(), func(g gtid.GTID) bool {
		own := history.Writes(MariaUUID(d.here.source.ServerID), g.SID)
		if !noted { // an earlier restore or a rejoin can have left an own GTID there
			return own && gtid.Progress{Applied: applied}.HasPosition(d.st.Executed.Position())
		}
		return g.GNO < lastIn(before, g).GNO || own && g != lastIn(before, g)
	})
}

// lastIn returns the GTID that a position has in the domain of g, or zero.
func lastIn(p gtid.Position, g gtid.GTID) gtid.GTID {
	last, _ := p.Last(domainOf(g.SID))
	return last
}

// hasAddress reports whether a source has the configured address.
func (c *Config) hasAddress(s stream.Source) bool { return s.Host == c.Host && s.Port == c.Port }

// checkApplied refuses another server that has the stream's end only in gtid_slave_pos, and counts from 1 after
// a reset. It would leave out these commits. Loading a dump leaves such transactions, too, so an unknown server
// passes if it has replicated since.
func (s *session) checkApplied(ctx context.Context, f *facts, here standing) error {
	sameAddress := s.cfg.hasAddress(here.source)
	if sameAddress && !f.applied.IsEmpty() && here.source.Variables[appliedVariable] == f.applied.String() &&
		!slices.ContainsFunc(here.executed.Position().All(), f.executed.Contains) {
		// If the server still has the stream's file, only its server_id has changed.
		if same, err := hasRead(ctx, s.cfg, f, here.at.File); same || err != nil && !unreadable(err) {
			return err
		}
		return &Problem{
			Kind: KindReset, Diverged: true,
			Reason: "the source was reset or restored: it has new binlog files, but still its old gtid_slave_pos",
			Action: newHistory,
		}
	}
	for _, g := range f.applied.All() {
		if g != lastIn(here.executed.Position(), g) || f.executed.Contains(g) {
			continue
		}
		first := lastIn(f.executed.Position(), g)
		if first.GNO > g.GNO {
			oldest, err := s.readFirst(ctx, f, g)
			if err != nil {
				s.p.log.Warn("cannot check whether the new source was reset", "error", err)
			}
			first = oldest.gtid
		}
		if !first.Valid() || first.GNO > g.GNO || here.executed.Contains(first) {
			continue
		}
		known := sameAddress || s.cfg.Managed != nil && s.cfg.Managed(f.id()) && history.Writes(f.id(), first.SID)
		if known || !s.replicatedSince(ctx, f, g) {
			return &Problem{
				Kind: KindReset, Diverged: true,
				Reason: fmt.Sprintf("the source was reset or restored: it has %s only in gtid_slave_pos, and would "+
					"not send its transactions with lower numbers, such as %s", g, first),
				Action: newHistory,
			}
		}
		s.p.log.Warn("the new source leaves out its transactions with numbers below its gtid_slave_pos",
			"gtid_slave_pos", g, "example", first)
	}
	return nil
}

// readFirst returns the source's first transaction in the domain of g. Commits may be waiting for the link,
// so it has little time.
func (s *session) readFirst(ctx context.Context, f *facts, g gtid.GTID) (sample, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	return readFirst(ctx, s.cfg, f, g.SID)
}

// replicatedSince reports whether the stream has a later transaction than the source's first one in the domain of g.
// The source has all of the stream, so it was still a replica when its binlog began. A first transaction that cannot
// be read is no evidence of a reset, because it may have expired long ago.
func (s *session) replicatedSince(ctx context.Context, f *facts, g gtid.GTID) bool {
	first, err := s.readFirst(ctx, f, g)
	if err != nil {
		s.p.log.Warn("cannot check whether the new source was reset", "error", err)
		return true
	}
	if s.cfg.Stored == nil {
		return false
	}
	place, err := s.cfg.Stored.Find(ctx, stream.Target{Time: stream.At(time.Unix(int64(first.began)+1, 0))})
	return errors.Is(err, stream.ErrPurged) || err == nil && !place.Next.GTID.IsZero()
}

// wholeDomains returns the domains that a request by GTID must not name, so that the source sends all that it
// has of them. If MariaDB has a requested GTID only in gtid_slave_pos, it skips the domain up to the next
// transaction with its present server_id (check_slave_start_position in sql/sql_repl.cc). So it would leave out
// what it has committed between a restore and a change of that id.
func (s *session) wholeDomains(ctx context.Context, f *facts, here standing, p plan) (whole []uint32, _ error) {
	for _, g := range p.after.All() {
		if !p.byDomain || lastIn(f.applied, g) != g || f.executed.Last(g.SID) == g {
			continue
		}
		domain, logged := domainOf(g.SID), f.executed.Contains(g)
		if !lastIn(f.executed.Position(), g).Valid() {
			whole = append(whole, domain)
			continue
		}
		awaited := gtid.MariaSID(domain, f.serverID)
		if logged {
			awaited = g.SID
		}
		if !slices.ContainsFunc(f.executed.BinlogState(), func(e gtid.GTID) bool {
			return domainOf(e.SID) == domain && e.SID != awaited && e.GNO > g.GNO && !here.executed.Contains(e)
		}) {
			continue
		}
		switch first, err := firstLoggedAt(ctx, s.cfg, f)(g.SID); {
		case first.GNO > g.GNO:
			whole = append(whole, domain)
		case logged:
		case err != nil && !unreadable(err):
			return nil, err
		default:
			return nil, &Problem{
				Kind: KindRefused, Diverged: true, Err: err,
				Reason: fmt.Sprintf("the source has %s only in gtid_slave_pos, and would not send the later "+
					"transactions that it has written with another server_id", g),
				Action: "to get its whole binlog, run `SET GLOBAL gtid_slave_pos = @@gtid_binlog_pos` on it. Then " +
					newHistory,
			}
		}
	}
	return whole, nil
}
