package undo

import "kingbus/internal/storage/scan"

// needs reports whether a frame of the archive can have a chosen transaction, or anything that collector.event
// and collector.query do not ignore.
func (c *collector) needs(f *scan.Frame) bool {
	if c.next.File != "" && f.To.After(c.next) {
		return true
	}
	if id := f.List.ServerID; id != 0 && id != c.writer { // the script may have to check for the newest one
		return true
	}
	for name := range f.Tables() {
		if c.tables[name] != nil {
			return true
		}
	}
	for s := range f.Statements() {
		effect := s.Effect()
		mayLoseKey := effect.DropsConstraint || effect.Drops || len(effect.Moves) > 0
		if c.copier != nil || mayLoseKey || effect.Triggered != "" {
			return true
		}
		for name := range c.tables {
			if effect.Touches(name.Schema, name.Table) {
				return true
			}
		}
	}
	return false
}
