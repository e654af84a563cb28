package restore

import (
	"fmt"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/stream"
)

// importsUpTo returns the imports that the source may have had at a place. An import is in no binlog, so
// its place is not known exactly. It is certainly later if the source had more transactions before it.
func (r *Restorer) importsUpTo(place stream.Place) (list stream.Imports) {
	for _, i := range r.Binlog.Status().Imports {
		if place.Executed.ContainsSet(i.Before) {
			list = append(list, i)
		}
	}
	return list
}

// known returns all transactions that a backup of this cluster can have.
func (r *Restorer) known() gtid.Set {
	now := r.Binlog.Status()
	now.Executed.AddSet(now.Imports.GTIDs())
	return r.whole(stream.Place{Position: now.End, Executed: now.Executed}).Executed
}

// importWarnings says in which imports a restored server can differ from the source. has are the
// transactions of the server, and lacks those that it will replay.
func importWarnings(list stream.Imports, has, lacks gtid.Set) (warnings []string) {
	for _, i := range list {
		missing := i.GTIDs.Subtract(has).Subtract(lacks)
		switch {
		case !missing.IsEmpty():
			warnings = append(warnings, fmt.Sprintf("the server will lack the rows of %s, which are in no binlog. "+
				"The source imported them at or before %s. For a moment after the import, use a later backup, or "+
				"load the same dump on the server first", brief(missing), timeText(i.Noticed)))
		case lacks.IsEmpty(): // no transaction shows that the moment is after the backup
			warnings = append(warnings, fmt.Sprintf("the server has the rows of %s, which the source imported at or "+
				"before %s. For a moment before the import, use an older backup", brief(i.GTIDs), timeText(i.Noticed)))
		}
	}
	return warnings
}

// gapWarnings names the gaps that a replay from some transactions to a place may cross. A backup is known to be
// from after a gap only if it has a later transaction.
func (r *Restorer) gapWarnings(has gtid.Set, to stream.Place) (warnings []string) {
	st := r.Binlog.Status()
	has = has.Subtract(st.Imports.GTIDs())
	for _, g := range st.Gaps {
		if (to.Position.After(g.From) || hasAll(to.Executed, g.Executed)) && hasAll(g.Executed, has) {
			warnings = append(warnings, g.String()+". The server will lack any changes in them. Use a backup of the "+
				"source from after a later commit")
		}
	}
	return warnings
}
