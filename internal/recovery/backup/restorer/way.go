package restorer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/recovery/backup/table"
)

// A restore of some tables applies only their rows events, if nothing else can reach them. Three steps can each
// choose the full replay instead:
//
//  1. The plan reads the binlog.
//  2. The scratch server shows the ancestors and the definitions. It is still unchanged then.
//  3. The replay of the rows fails. The backup is then fetched again.

// Way says how the binlog is replayed for some tables.
type Way struct {
	// Full means that the server replicates all transactions, and Reason says why.
	Full   bool   `json:"full"`
	Reason string `json:"reason,omitempty"`
	// Tables are those whose rows events are applied otherwise. A plan knows only the requested ones.
	Tables []string `json:"tables,omitempty"`
	// Seconds is how long the replay has taken, with the search that has chosen its way. It is 0 in a plan.
	Seconds float64 `json:"seconds,omitempty"`
}

func fullWay(reason string) *Way { return &Way{Full: true, Reason: reason} }

func rowsWay(tables []lexer.TableName) *Way {
	w := new(Way)
	for _, n := range tables {
		w.Tables = append(w.Tables, n.String())
	}
	return w
}

// planWay chooses the way as far as the binlog decides it.
func (j *restoreJob) planWay(ctx context.Context, p *Plan) (err error) {
	switch {
	case len(j.Only) == 0:
	case j.FullReplay:
		p.Replay = fullWay("--full-replay asks for it")
	case slices.ContainsFunc(j.Only, lexer.TableName.IsDatabase):
		p.Replay = fullWay("a whole database is requested")
	default:
		began := time.Now()
		if p.survey, err = j.goal.Survey(j.searching(ctx), p.Executed, j.Only); err != nil {
			return err
		}
		p.Replay, p.surveyed = rowsWay(j.Only), time.Since(began)
		if why := p.survey.Obstacle(j.Only, nil); why != "" {
			p.Replay = fullWay(why)
		}
	}
	return nil
}

// fallBack chooses the full replay for a plan that was announced with the other way.
func (j *restoreJob) fallBack(p *Plan, why string) {
	p.Replay = fullWay(why)
	if j.FallsBack != nil {
		j.FallsBack(why)
	}
}

// errRows means that the replay of some tables has changed the server, and has then failed.
var errRows = errors.New("the replay of single tables has failed")

// replayRows applies the rows events of the requested tables if the server shows no obstacle. It reports whether
// it has taken that way.
func (j *restoreJob) replayRows(ctx context.Context, r *Restored) (taken bool, err error) {
	p := &r.Plan
	if p.Replay == nil || p.Replay.Full {
		return false, nil
	}
	j.Progress("looking for related tables", "", 0, 0)
	var sel *table.Selection
	err = r.On(ctx, func(conn mysqlctl.Conn) (err error) {
		sel, err = table.Select(ctx, conn, j.Only)
		return err
	})
	if ctx.Err() != nil {
		return false, context.Cause(ctx)
	}
	if err != nil { // the server may have crashed
		return false, fmt.Errorf("%w: %w", errRows, err)
	}
	if why := cmp.Or(sel.Obstacle, p.survey.Obstacle(sel.Tables, sel.Related)); why != "" {
		j.fallBack(p, why)
		return false, nil
	}
	const step = "replaying the rows of the tables"
	j.Progress(step, "", 0, p.Binlog)
	files, shown := j.from.Status().Files, binlog.Position{}
	show := func(at binlog.Position) {
		if at.File != shown.File || at.Pos>>16 != shown.Pos>>16 {
			shown = at
			j.Progress(step, "", binlogBetween(files, p.manifest.Position, at), p.Binlog)
		}
	}
	err = r.On(ctx, func(conn mysqlctl.Conn) error { return sel.Detach(ctx, conn) })
	if err == nil {
		err = r.On(ctx, func(conn mysqlctl.Conn) error {
			doubts, err := j.goal.ReplayRows(j.searching(ctx), conn, p.Executed, p.survey, sel, show)
			r.Doubts = append(r.Doubts, doubts...)
			return err
		})
	}
	if err != nil {
		return true, fmt.Errorf("%w: %w", errRows, err)
	}
	r.Selection, p.Replay = sel, rowsWay(sel.Tables)
	return true, nil
}
