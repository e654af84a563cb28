package check

import (
	"slices"

	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
)

// LastCompared is the last comparison of a replica with the source.
type LastCompared struct {
	Server string `json:"server"`
	Text   string `json:"text"`
	roster.Comparison
}

// compared returns the last comparison of each replica, and adds a remark for each one without. It also adds the
// differences of the servers that could not be judged.
func (f *findings) compared(s Servers) (all []LastCompared) {
	for _, found := range s.Differing {
		said := func(x Server) bool { return x.Name == found.Server && x.Findings.Contains(found.ID) }
		if !said(s.Source) && !slices.ContainsFunc(s.Replicas, said) {
			found.Goals = goals(health.Failover)
			f.warn(found)
		}
	}
	for _, r := range s.Replicas {
		i := slices.IndexFunc(s.Compared, func(c roster.Compared) bool { return c.Server == r.Name })
		switch {
		case i < 0:
		case s.Compared[i].Last != nil:
			last := *s.Compared[i].Last
			all = append(all, LastCompared{r.Name, last.Text(len(s.Compared[i].Differences) > 0), last})
		case r.State.Replicating && !r.Findings.Contains(health.PriorityNever):
			f.warn(health.Finding{
				ID: "never_compared", Server: r.Name, Effects: health.Remark, Goals: goals(health.Failover),
				Text: "its rows were not compared with those of the source since it became a replica",
				Next: "`" + health.CompareCommand(r.Name) + "` does that, and only reads. It asks for " +
					"the password of the account for backups: see docs/compare.md",
			})
		}
	}
	return all
}
