package check

import (
	"slices"

	"kingbus/internal/health"
)

var (
	// differences are the codes for a replica that would treat applications differently from the source, and for
	// a machine that is not ready.
	differences = []string{
		"other_settings", "lower_limits", "other_variables", "other_installed", "installed_not_compared",
		health.LeftBehind, "machine_incomplete", "timer_missing", "option_overridden",
		health.NoCertificate,
	}
	// uncompared are the codes with which the absence of differences proves nothing.
	uncompared = []string{"no_leader", "no_source", "not_managed", "no_replica", "not_inspected"}
)

const alikeMeaning = "in the compared variables and plugins; variables of unknown effect only at equal versions"

// WithAlike adds the goal Alike, for which each difference that is not accepted is an obstacle. It needs only the
// report, so it also works with that of an older node.
func (r Report) WithAlike() Report {
	only := goals(health.Alike)
	var blocking []health.Finding
	sift := func(list []health.Finding) (rest []health.Finding) {
		for _, f := range list {
			switch differs := slices.Contains(differences, f.ID); {
			case differs && !f.Accepted, f.ID == "machine_unknown" && f.Unknown:
				f.Goals = only
				blocking = append(blocking, f)
				continue
			case differs:
				f.Goals = slices.Concat(f.Goals, only)
			case slices.Contains(uncompared, f.ID):
				blocking = append(blocking, health.Finding{
					ID:      f.ID,
					Level:   f.Level,
					Server:  f.Server,
					Goals:   only,
					Unknown: true,
					Command: f.Command,
					Next:    f.Next,
					Text:    "the servers were not compared, because " + f.Text,
				})
			}
			rest = append(rest, f)
		}
		return rest
	}
	r.Obstacles, r.Warnings, r.Remarks = sift(r.Obstacles), sift(r.Warnings), sift(r.Remarks)
	result := Result{Goal: health.Alike, Answer: answerFor(health.Alike, blocking)}
	if result.Answer == Yes {
		result.Text = alikeMeaning
	}
	r.Goals, r.Obstacles = append(slices.Clone(r.Goals), result), append(r.Obstacles, blocking...)
	return r
}
