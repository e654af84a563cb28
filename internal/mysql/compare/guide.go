package compare

import (
	"context"
	"time"

	"kingbus/internal/mysql/lexer"
)

// Guide steers a comparison that nobody watches. Such a comparison looks for early verdicts: it begins its rounds
// sooner, and leaves a table at the first row that differs. Run calls the methods one at a time.
type Guide interface {
	// Skip returns why a table is not compared, or "".
	Skip(Candidate) string
	// Hold returns why the comparison must pause now, or "". It is called before each chunk and each round.
	Hold(context.Context) string
	// Enough reports whether the comparison should begin no further table. The others are then unverified.
	Enough() bool
	// Report takes the verdicts so far: at once if another table is different, and else every few seconds. An error
	// stops the comparison.
	Report(context.Context, Result) error
}

// Candidate is a table whose definitions have been read.
type Candidate struct {
	lexer.TableName
	// Engines has the engine at each server that has the table.
	Engines []string
	// Incomplete means that the replica lacks the table, or one of its columns.
	Incomplete bool
}

const (
	reportEvery = 10 * time.Second
	holdStep    = 250 * time.Millisecond
	// firstHeld is the first limit for the memory of the suspects. If all rows differ, a few hundred show that.
	firstHeld = 128 << 10
)

// guided is the state of one pass over the tables, for a Guide.
type guided struct {
	tables   []table
	reported time.Time
	// differs means that a table has become different since.
	differs bool
}

// leftOut returns why the Guide skips a table, or "".
func (r *run) leftOut(t *table) string {
	if r.Guide == nil {
		return ""
	}
	c := Candidate{TableName: t.TableName}
	c.Incomplete = t.definitions.tables[source] != nil && t.definitions.lacks() != ""
	for _, d := range t.definitions.tables {
		if d != nil {
			c.Engines = append(c.Engines, d.Engine)
		}
	}
	return r.Guide.Skip(c)
}

// hold pauses for as long as the Guide demands.
func (r *run) hold(ctx context.Context) error {
	for r.Guide != nil {
		why := r.Guide.Hold(ctx)
		if why == "" {
			break
		}
		r.Progress(why, 0, 0)
		if err := r.pause(ctx, holdStep); err != nil {
			return err
		}
	}
	return nil
}

// between follows each chunk and each table. It rests, and gives the Guide a report if one is due.
func (r *run) between(ctx context.Context) error {
	if err := r.rest(ctx); err != nil || r.Guide == nil || time.Since(r.guided.reported) < reportEvery {
		return err
	}
	if err := r.rounds(ctx); err != nil {
		return err
	}
	return r.report(ctx)
}

// report gives the Guide the tables that are finished or different.
func (r *run) report(ctx context.Context) error {
	if err := r.checkNames(ctx); err != nil {
		return err
	}
	res := Result{Began: r.result.Began}
	for _, t := range r.guided.tables {
		if t.finished || t.Different > 0 || t.whole != "" {
			r.add(&res, t)
		}
	}
	r.guided.reported, r.guided.differs = time.Now(), false
	return r.Guide.Report(ctx, res)
}
