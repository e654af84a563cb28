package roster

import (
	"slices"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health/distrust"
)

// Suspicion returns why a replica may have other rows than the source with a UUID, or "". A doubt that both share does
// not count, because a switch cannot make it worse. Each decision about who takes over asks this method.
func (r *Roster) Suspicion(replica mysqlctl.Server, source string) string {
	found := r.Wrong.SuspectBeyond(replica.UUID, source)
	if len(found) == 0 {
		return ""
	}
	var tables distrust.Scope
	for _, x := range found {
		tables = tables.Join(x.Scope)
	}
	return replica.Name + " may have wrong rows in " + tables.Names()
}

// Doubted has the fields of verdict.Facts with these names.
type Doubted struct {
	Differing, Suspect, SuspectSpares []string
	LastResort                        string
}

// Doubted returns the servers whose data speak against "nothing is lost". candidate is "" if it is unknown.
func (r *Roster) Doubted(source mysqlctl.Server, candidate string) (d Doubted) {
	if r.Switching() && r.last.To != "" {
		candidate = r.last.To
	}
	missing := func(x distrust.Record) bool { return x.Reason == distrust.Missing }
	var choices []string // the suspicion of each replica that a failover may take
	for _, s := range r.servers {
		isSource := s.Name == source.Name
		if !isSource && s.Name != candidate && s.Priority == mysqlctl.Never {
			continue
		}
		used := isSource || s.Name == candidate || candidate == ""
		differs := len(r.Differing(s.UUID, source.UUID)) > 0 || slices.ContainsFunc(r.Wrong.Open(s.UUID), missing)
		suspicion := r.Suspicion(s, source.UUID)
		if used && !isSource && !differs {
			choices = append(choices, suspicion)
		}
		suspect := suspicion != ""
		if isSource { // another server may have the right rows
			suspect = slices.ContainsFunc(r.servers, func(other mysqlctl.Server) bool {
				return r.Suspicion(s, other.UUID) != ""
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
	if len(choices) > 0 && !slices.Contains(choices, "") {
		d.LastResort = choices[0]
	}
	return d
}
