package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/doubtmark"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/version"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/stream"
)

// This file asks the archive's copy of the table of reasons about donors, backups and snapshots.

// doubtsOf returns why a backup that a server gave now would have wrong rows, and why a replay of it would lack some.
// Either can be "".
func doubtsOf(state archive.State, source stream.Source, uuid string) (own, replay string) {
	r, now := roster.Read(meta.Settings{Values: state.Settings}), time.Now()
	if found := r.Differing(uuid, mysqlctl.UUIDOf(source)); len(found) > 0 {
		return roster.Clip(found[0].Text()), ""
	}
	all := r.Wrong.Doubting(distrust.Copy{UUID: uuid, Source: uuid == mysqlctl.UUIDOf(source), From: now, To: now})
	// A refusal says more. The source is not refused for each such reason, so doubtRecords looks again.
	return describeDoubts(slices.DeleteFunc(all, func(d distrust.Doubt) bool { return d.Reason.Refused() }))
}

// describeDoubts returns the results of doubtsOf.
func describeDoubts(all []distrust.Doubt) (own, replay string) {
	for _, d := range all {
		switch {
		case d.Replay:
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
func (a *Archive) markDiffering(ctx context.Context, all ...*donor) error {
	state, err := a.state(ctx)
	if err != nil && !errors.Is(err, archive.ErrNoState) {
		return err
	}
	for _, d := range all {
		d.differs, d.unproven = doubtsOf(state, a.status().Source, d.state.UUID)
		d.intended = distrust.Read(state.Settings).Intended
	}
	return nil
}

// doubtRecords repeats in the manifest of a finished copy what the table says about it, for readers without the table.
func (c *creation) doubtRecords(ctx context.Context, a *Archive) error {
	state, err := a.state(ctx)
	if err != nil && !errors.Is(err, archive.ErrNoState) {
		return err
	}
	m := &c.manifest
	b := backups.Backup{Manifest: *m}
	b.Began, b.Ended = cmp.Or(m.Began, c.to.Began), time.Now()
	marked, _ := a.mark(state, []backups.Backup{b})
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

// doubtMark gives a doubt to the copy of a restored server whose mark the table lacks, as that of an unmanaged server.
// The source is left out: an operator has accepted its restore, and no command could end that doubt.
func (c *creation) doubtMark(ctx context.Context, s *scratch.Server) error {
	var mark doubtmark.Mark
	err := s.On(ctx, func(conn mysqlctl.Conn) (err error) {
		mark, err = doubtmark.Read(ctx, conn)
		return err
	})
	if err != nil || len(mark.Doubts) == 0 {
		return err
	}
	m := &c.manifest
	return c.awaitArchive(ctx, func(a *Archive) error {
		state, _ := a.state(ctx) // without it, the mark counts
		from := time.Now()
		if m.Method == backups.Handed {
			from = m.Committed
		}
		found := distrust.Read(state.Settings).Unrecorded(m.Server.UUID, mark, from)
		if len(found) > 0 && m.Server.UUID != mysqlctl.UUIDOf(a.status().Source) && (m.Doubt == "" || m.Recorded) {
			m.Doubt, m.Recorded = roster.Clip(found[0].Why()+", for "+found[0].Names()), false
		}
		return nil
	})
}

// identify returns the UUID of the server of a user's copy, or "". Only the binlog shows that of a MariaDB.
func (c *creation) identify(ctx context.Context, h handed) string {
	if !version.IsMariaDB(h.version) || h.binlog == "" {
		return h.uuid
	}
	log, err := openLogs(ctx, c.FromDir, h.lastFiles(1), c.Progress)
	if err != nil { // the recovery reports that
		return ""
	}
	return instance.MariaUUID(fmt.Sprint(log.Brief().Source.ServerID))
}

// preferSound puts the backups whose rows may be wrong behind the others, and those whose replay may lack rows between
// them. Those of foreign servers stay the last choice.
func (c *choice) preferSound(ctx context.Context) error {
	if len(c.left) < 2 {
		return nil
	}
	listed, err := c.marked(ctx)
	rank := func(b backups.Backup) int {
		switch marked, _ := (backups.Listing{Backups: listed}).Find(b.ID); {
		case b.Foreign():
			return 0
		case marked.Doubted():
			return 1
		case len(marked.Wrong) > 0:
			return 2
		}
		return 3
	}
	slices.SortStableFunc(c.left, func(a, b backups.Backup) int { return cmp.Compare(rank(a), rank(b)) })
	return err
}

// moment returns the latest time that the result of a plan stands for.
func (c *choice) moment(p Plan) time.Time {
	switch {
	case p.WithoutBinlog:
		return p.manifest.Began
	case p.Next == nil:
		return backups.Latest
	case c.Moment.Time != stream.When{}:
		at, _ := c.from.Catalogue().Timestamp(c.Moment.Time)
		return at
	}
	return cmp.Or(p.Next.Committed, backups.Latest)
}

// doubtSnapshot adds what the table says about a clone, once its place in the binlog is known.
func (c *choice) doubtSnapshot(ctx context.Context, p *Plan) {
	if p.manifest.Position.File == "" {
		return
	}
	b := backups.Backup{Manifest: p.manifest}
	b.Method, b.Server.UUID, b.Doubt = backups.Handed, c.clone.copy.manifest.Server.UUID, ""
	state, _ := c.from.state(ctx) // a lost state must not prevent a restore
	marked, _ := c.from.mark(state, []backups.Backup{b})
	b.Wrong = marked[0].Wrong
	p.doubtRows(b.DoubtsAt(c.moment(*p), "the clone"))
}

// doubtRows adds doubts to a plan, with their tables.
func (p *Plan) doubtRows(all []backups.Doubt) {
	for _, d := range all {
		if slices.Contains(p.Doubts.Texts(), d.Text) {
			continue
		}
		p.Doubt("backup", d.Text)
		p.Doubts[len(p.Doubts)-1].Tables = tableNames(d.Scope)
	}
}

// tableNames returns the tables of a scope, or nil for any table. A name with a second dot could mean several.
func tableNames(s distrust.Scope) (names []lexer.TableName) {
	for _, name := range s.Tables {
		schema, table, found := strings.Cut(name, ".")
		if s.More || !found || strings.Contains(table, ".") {
			return nil
		}
		if table == "*" {
			table = ""
		}
		names = append(names, lexer.TableName{Schema: schema, Table: table})
	}
	return names
}
