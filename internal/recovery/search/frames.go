package search

import (
	"kingbus/internal/storage/archive/tablelist"
	"kingbus/internal/storage/scan"
)

// needs reports whether a frame can have a match, the cause of a note, or DDL of a table that can match. It
// must agree with collector.event: see TestFrames.
func (r *run) needs(f *scan.Frame) bool {
	if r.named.wanted != nil || len(r.connections) > 0 || r.statement != nil && f.List.LongComment {
		return true
	}
	kinds := r.rowKinds()
	for name, changes := range f.Tables() {
		if changes&kinds != 0 && r.wants(name, f.From) {
			return true
		}
	}
	return r.needsDDL(f)
}

// needsDDL reports whether a statement in a frame may change a table that can match, give it a name, or drop the
// foreign key of one of its ancestors.
func (r *run) needsDDL(f *scan.Frame) bool {
	for s := range f.Statements() {
		e := s.Effect()
		unlinks := e.DropsConstraint || e.Drops && e.Object == scan.TableObject
		if r.touches(e, f.From) || !r.req.ByName && (len(e.Moves) > 0 || unlinks) {
			return true
		}
	}
	return false
}

// skip records what reading a frame would have. It gets the newest frame first.
func (r *run) skip(f *scan.Frame) error {
	in := scan.Range{From: f.From, To: f.To}
	for name, changes := range f.Tables() {
		a := r.hints.saw(name)
		a.changes |= changes
		if changes&tablelist.CascadingDeletes != 0 {
			a.deleted.skipped(in)
		}
		if changes&tablelist.CascadingUpdates != 0 {
			a.updated.skipped(in)
		}
	}
	for s := range f.Statements() {
		e := s.Effect()
		for _, name := range e.Tables {
			r.hints.saw(name).changes |= bitOf(e.Kind)
		}
	}
	if !f.First.IsZero() {
		r.oldest = f.First
	}
	r.reached(f.Last)
	r.summary.From = f.From
	r.summary.Bytes += f.To.Pos - f.From.Pos
	r.progress.File = f.From.File
	r.progress.Done = max(r.progress.Done, min(r.summary.Bytes, r.progress.Total))
	if err := r.report(); err != nil || !r.pacer.due() {
		return err
	}
	return r.pacer.rest(r.ctx)
}
