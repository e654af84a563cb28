// Package check says for each goal of an operator whether it is reached, and names all obstacles with
// their fixes.
//
// Inspect reads the MySQL servers through package prepare. OfCluster and OfServers do no I/O. A goal
// gets a yes only if package verdict agrees, so a report never promises more than the status.
package check

import (
	"slices"

	"kingbus/internal/prepare"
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
	// Obstacles are in an order in which their fixes work.
	Obstacles []Finding `json:"obstacles"`
	// Warnings block no goal.
	Warnings []Finding `json:"warnings"`
}

// Result is the answer for one goal.
type Result struct {
	Goal   prepare.Goal `json:"goal"`
	Answer Answer       `json:"answer"`
	// Text says what a yes means, and its limits.
	Text string `json:"text,omitempty"`
}

// Finding is an obstacle or a warning, and how to remove it.
type Finding struct {
	// ID names the kind of finding for programs.
	ID string `json:"id"`
	// Server is the name of the MySQL server that Text, SQL and Config are about. It is missing for the
	// cluster.
	Server string `json:"server,omitempty"`
	// Goals are the goals that an obstacle blocks, or that a warning is about. A warning without goals is
	// about all.
	Goals []prepare.Goal `json:"goals,omitempty"`
	Text  string         `json:"text"`
	// Unknown means that the check could not see whether the goals are blocked.
	Unknown bool `json:"unknown,omitempty"`
	// SQL are statements for one session of an administrator, in their order.
	SQL []string `json:"sql,omitempty"`
	// Config are lines for [mysqld]. Without SQL, they need a restart.
	Config []string `json:"config,omitempty"`
	// Command is a command of kingbus. Words in capitals stand for values that only the operator knows.
	Command string `json:"command,omitempty"`
	// Next is a step in words, or a remark on the others.
	Next string `json:"next,omitempty"`
}

// Blocks reports whether the finding is about a goal.
func (f Finding) Blocks(goal prepare.Goal) bool { return slices.Contains(f.Goals, goal) }

// goals returns its arguments as a list.
func goals(list ...prepare.Goal) []prepare.Goal { return list }

// answerFor returns the answer for a goal with these obstacles.
func answerFor(goal prepare.Goal, obstacles []Finding) Answer {
	answer := Yes
	for _, f := range obstacles {
		switch {
		case !f.Blocks(goal):
		case f.Unknown:
			answer = Unknown
		default:
			return No
		}
	}
	return answer
}

// findings collects the parts of a Report.
type findings struct{ obstacles, warnings []Finding }

func (f *findings) block(more ...Finding) { f.obstacles = append(f.obstacles, more...) }
func (f *findings) warn(more ...Finding)  { f.warnings = append(f.warnings, more...) }

// report returns the report. meanings has the Text of a yes for each goal.
func (f *findings) report(meanings map[prepare.Goal]string) Report {
	r := Report{Obstacles: f.obstacles, Warnings: f.warnings}
	for _, goal := range prepare.Goals() {
		result := Result{Goal: goal, Answer: answerFor(goal, f.obstacles)}
		if result.Answer == Yes {
			result.Text = meanings[goal]
		}
		r.Goals = append(r.Goals, result)
	}
	return r.Only(prepare.Goals())
}

// Only returns the report for some of the goals.
func (r Report) Only(wanted []prepare.Goal) Report {
	out := Report{Answer: Yes, Obstacles: about(wanted, r.Obstacles), Warnings: about(wanted, r.Warnings)}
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

// about returns the findings that concern one of some goals.
func about(wanted []prepare.Goal, all []Finding) []Finding {
	out := []Finding{}
	for _, f := range all {
		general := len(f.Goals) == 0
		f.Goals = slices.DeleteFunc(slices.Clone(wanted), func(g prepare.Goal) bool { return !f.Blocks(g) })
		if general || len(f.Goals) > 0 {
			out = append(out, f)
		}
	}
	return out
}
