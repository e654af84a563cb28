package roster

import (
	"slices"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/distrust"
)

// Doubted has Differing, Suspect and SuspectSpares of verdict.Facts.
type Doubted struct{ Differing, Suspect, SuspectSpares []string }

// Doubted returns the servers whose data speak against "nothing is lost". candidate is "" if it is unknown.
func (r *Roster) Doubted(source mysqlctl.Server, candidate string) (d Doubted) {
	if r.Switching() && r.last.To != "" {
		candidate = r.last.To
	}
	missing := func(x distrust.Record) bool { return x.Reason == distrust.Missing }
	for _, s := range r.servers {
		isSource := s.Name == source.Name
		if !isSource && s.Name != candidate && s.Priority == mysqlctl.Never {
			continue
		}
		used := isSource || s.Name == candidate || candidate == ""
		differs := len(r.Differing(s.UUID, source.UUID)) > 0 || slices.ContainsFunc(r.Wrong.Open(s.UUID), missing)
		suspect := len(r.Wrong.SuspectBeyond(s.UUID, source.UUID)) > 0
		if isSource { // another server may have the right rows
			suspect = slices.ContainsFunc(r.servers, func(other mysqlctl.Server) bool {
				return len(r.Wrong.SuspectBeyond(s.UUID, other.UUID)) > 0
			})
		}
		switch {
		case differs && used:
			d.Differing = append(d.Differing, s.Name)
		case differs: // no failover takes it by itself
		case suspect && used:
			d.Suspect = append(d.Suspect, s.Name)
		case suspect:
			d.SuspectSpares = append(d.SuspectSpares, s.Name)
		}
	}
	return d
}
