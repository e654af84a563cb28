// Package check says for each goal of an operator whether it is reached, and names all obstacles with
// their fixes.
//
// Inspect reads the MySQL servers through package prepare. OfCluster and OfServers do no I/O. A goal
// gets a yes only if package verdict agrees, so a report never promises more than the status.
package check

import (
	"slices"
	"strings"

	"kingbus/internal/health"
	"kingbus/internal/health/severity"
	"kingbus/internal/health/verdict"
)

// Answer says whether a goal is reached.
type Answer string

// The answers. No outranks Unknown.
const (
	Yes     Answer = "yes"
	No      Answer = "no"
	Unknown Answer = "unknown"
)

// Report is the result of a check.
type Report struct {
	// Answer is yes if all goals are reached, no if one is not, and otherwise unknown.
	Answer Answer   `json:"answer"`
	Goals  []Result `json:"goals"`
	// Unused has the goals that do not count for Answer, because the cluster shows no use of them.
	Unused []health.Goal `json:"unused,omitempty"`
	// Obstacles are in an order in which their fixes work.
	Obstacles []health.Finding `json:"obstacles"`
	// Warnings block no goal.
	Warnings []health.Finding `json:"warnings"`
	// Remarks say what the privileges of kingbus hide from the check, or offer an option. They block no goal.
	Remarks []health.Finding `json:"remarks,omitempty"`
	// Undo counts for none of the other fields.
	Undo *Undo `json:"undo,omitempty"`
	// FailoverTime counts for none of the other fields either. It is missing unless kingbus manages the source.
	FailoverTime *verdict.Estimate `json:"failover_time,omitempty"`
	// Compared has the replicas that `kingbus server compare` has compared with the source.
	Compared []LastCompared `json:"compared,omitempty"`
}

// Result is the answer for one goal.
type Result struct {
	Goal   health.Goal `json:"goal"`
	Answer Answer      `json:"answer"`
	// Text says what a yes means, and its limits.
	Text string `json:"text,omitempty"`
	// Brief is Text without the limits that each healthy site has, or "" if Text has none of them.
	Brief string `json:"brief,omitempty"`
	// KnownExceptions counts the exceptions to the goal that only Text names.
	KnownExceptions int `json:"known_exceptions,omitempty"`
}

// goals returns its arguments as a list.
func goals(list ...health.Goal) []health.Goal { return list }

// answerFor returns the answer for a goal with these obstacles.
func answerFor(goal health.Goal, obstacles []health.Finding) Answer {
	answer := Yes
	for _, f := range obstacles {
		switch {
		case !f.Concerns(goal):
		case f.Unknown:
			answer = Unknown
		default:
			return No
		}
	}
	return answer
}

// findings collects the parts of a Report. Only List returns the notes: a Report has the same facts from the
// servers or from the verdict.
type findings struct{ obstacles, warnings, notes []health.Finding }

func (f *findings) block(more ...health.Finding) { f.obstacles = append(f.obstacles, more...) }
func (f *findings) warn(more ...health.Finding)  { f.warnings = append(f.warnings, more...) }
func (f *findings) note(more ...health.Finding)  { f.notes = append(f.notes, more...) }

// withSubjects returns the findings with their levels, and with texts that name their part of the cluster.
func withSubjects(all []health.Finding) (out []health.Finding) {
	for _, f := range all {
		if f.About != "" && f.About != health.AboutSource {
			f.Text = strings.TrimSpace(f.About+" "+f.Name) + ": " + f.Text
		}
		f.Text, f.Level = verdict.Plain(f.Text), severity.LevelOf(f)
		out = append(out, f)
	}
	return out
}

// report returns the report. meanings has the Text of a yes for each goal.
func (f *findings) report(meanings map[health.Goal]string) Report {
	warnings := health.Findings(withSubjects(f.warnings))
	r := Report{
		Obstacles: withSubjects(f.obstacles), Warnings: warnings.Without(health.Remark),
		Remarks: warnings.With(health.Remark),
	}
	for _, goal := range health.Goals() {
		result := Result{Goal: goal, Answer: answerFor(goal, f.obstacles)}
		if result.Answer == Yes {
			result.Text = meanings[goal]
		}
		r.Goals = append(r.Goals, result)
	}
	return r.Only(health.Goals())
}

// Only returns the report for some of the goals. They count even if they are unused.
func (r Report) Only(wanted []health.Goal) Report {
	if r.Undo != nil && slices.Contains(wanted, health.Undo) {
		r = r.undoAsGoal()
	}
	out := Report{Answer: Yes, Obstacles: about(wanted, r.Obstacles), Warnings: about(wanted, r.Warnings)}
	if slices.Contains(wanted, health.Failover) {
		out.FailoverTime, out.Remarks, out.Compared = r.FailoverTime, r.Remarks, r.Compared
	}
	for _, result := range r.Goals {
		if !slices.Contains(wanted, result.Goal) {
			continue
		}
		out.Goals = append(out.Goals, result)
		if result.Answer != Yes && out.Answer != No {
			out.Answer = result.Answer
		}
	}
	return out
}

// WithUnused returns a report in which some goals do not count for the answer. Their findings stay.
func (r Report) WithUnused(unused ...health.Goal) Report {
	r.Unused = unused
	r.Answer = r.Only(slices.DeleteFunc(append(health.Goals(), health.Alike), r.IsUnused)).Answer
	return r
}

// IsUnused reports whether Unused has a goal.
func (r Report) IsUnused(goal health.Goal) bool { return slices.Contains(r.Unused, goal) }

// about returns the findings that concern one of some goals.
func about(wanted []health.Goal, all []health.Finding) []health.Finding {
	out := []health.Finding{}
	for _, f := range all {
		general := len(f.Goals) == 0
		f.Goals = slices.DeleteFunc(slices.Clone(wanted), func(g health.Goal) bool { return !f.Concerns(g) })
		if general || len(f.Goals) > 0 {
			out = append(out, f)
		}
	}
	return out
}
