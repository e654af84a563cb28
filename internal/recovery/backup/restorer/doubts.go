package restorer

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/doubtmark"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/stream"
)

// DoubtsOf returns why a backup may have wrong rows, whatever its tests say.
func DoubtsOf(ctx context.Context, a *archived.Archive, id string) ([]string, error) {
	all, err := a.Backups.List(ctx)
	if err != nil {
		return nil, err
	}
	listed, err := (&restoreJob{from: a, listed: all.Backups}).marked(ctx)
	b, _ := backups.Listing{Backups: listed}.Find(id)
	return b.Doubts(), err
}

// preferSound puts the backups whose rows may be wrong behind the others, and those whose replay may lack rows between
// them. A disputed backup of the source is better than these, because a repair needs it. Those of foreign servers stay
// the last choice.
func (j *restoreJob) preferSound(ctx context.Context) error {
	if len(j.left) < 2 {
		return nil
	}
	listed, err := j.marked(ctx)
	rank := func(b backups.Backup) int {
		switch marked, _ := (backups.Listing{Backups: listed}).Find(b.ID); {
		case b.Foreign():
			return 0
		case marked.Doubted():
			return 1
		case slices.ContainsFunc(marked.Wrong, func(d distrust.CopyDoubt) bool { return !d.EndsWithRepair() }):
			return 2
		case len(marked.Wrong) > 0:
			return 3
		}
		return 4
	}
	slices.SortStableFunc(j.left, func(a, b backups.Backup) int { return cmp.Compare(rank(a), rank(b)) })
	return err
}

// moment returns the latest time that the result of a plan stands for.
func (j *restoreJob) moment(p Plan) time.Time {
	switch {
	case p.WithoutBinlog:
		return p.manifest.Began
	case p.Next == nil:
		return backups.Latest
	case j.Moment.Time != stream.When{}:
		at, _ := j.from.Catalogue().Timestamp(j.Moment.Time)
		return at
	}
	return cmp.Or(p.Next.Committed, backups.Latest)
}

// doubtSnapshot adds what the table says about a clone, once its place in the binlog is known.
func (j *restoreJob) doubtSnapshot(ctx context.Context, p *Plan) {
	if p.manifest.Position.File == "" {
		return
	}
	b := backups.Backup{Manifest: p.manifest}
	b.Method, b.Server.UUID, b.Doubt = backups.Handed, j.clone.copy.Manifest.Server.UUID, ""
	state, _ := j.from.State(ctx) // a lost state must not prevent a restore
	marked, _ := j.from.Mark(state, []backups.Backup{b})
	b.Wrong = marked[0].Wrong
	j.doubtRows(ctx, p, b.Server.UUID, b.DoubtsAt(j.moment(*p), "the clone"))
}

// doubtRows adds doubts to the plan for a copy of the server with a UUID, with their tables. A replica needs the rows
// of its source, so a dispute about that server is no doubt for it. The operator has decided for the source.
func (j *restoreJob) doubtRows(ctx context.Context, p *Plan, uuid string, all []backups.RowsDoubt) {
	j.followMoves(ctx, *p, all)
	repairs := j.replica && uuid != "" && strings.EqualFold(uuid, mysqlctl.UUIDOf(j.from.Status().Source))
	for _, d := range all {
		if repairs && d.EndsWithRepair {
			p.repairs = p.repairs.Join(d.Scope)
			continue
		}
		if slices.Contains(p.Doubts.Texts(), d.Text) {
			continue
		}
		p.Doubt("backup", d.Text)
		p.Doubts[len(p.Doubts)-1].Tables = tableNames(d.Scope)
	}
}

// mark returns the mark for a server that has got the result of a plan, with some doubts.
func (p *Plan) mark(doubts restore.Doubts) doubtmark.Mark {
	m := doubtmark.Mark{Restored: time.Now().UTC(), Doubts: doubts.Inherited()}
	if !p.repairs.Empty() {
		m.Doubts = append(m.Doubts, doubtmark.Entry{Kind: distrust.RepairKind, Tables: tableNames(p.repairs)})
	}
	return m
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

// doubtZone names the indexes that a replay of rows may have filled in another zone than that of the source.
func doubtZone(ctx context.Context, r *Restored) error {
	return r.On(ctx, func(c mysqlctl.Conn) error {
		m := r.Plan.manifest
		session, err := instance.Row(ctx, c, "SELECT @@GLOBAL.time_zone AS zone")
		if err != nil || session["zone"] != "SYSTEM" {
			return err
		}
		have, err := instance.ReadZone(ctx, c)
		if err != nil || have == m.TimeZone || m.TimeZone == "" && archived.ZoneNamed(os.Getenv("TZ"), time.Local) {
			return err
		}
		tables, err := schema.ZonedIndexes(ctx, c)
		for _, table := range tables {
			r.Doubts.Add("zone", fmt.Sprintf("an index of %s may miss rows, because it depends on the time zone, and "+
				"this machine may have another zone than the source. Drop the index, and add it in "+
				"the zone of the source with a second statement, or restore again with that zone in TZ", table))
		}
		return err
	})
}
