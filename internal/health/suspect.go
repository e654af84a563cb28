package health

import (
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/health/distrust"
)

// This file has the findings for the records of package distrust whose reasons have no key of their own.

// SuspectTables is the code for a server with tables that may be wrong, until a comparison shows whether they are.
const SuspectTables = "suspect_tables"

// tableFlags returns the flags with which `kingbus server compare` selects a scope, or "" for all tables.
func tableFlags(s distrust.Scope) (flags string) {
	special := func(name string) bool { return strings.Count(name, ".") != 1 || strings.ContainsAny(name, "*?[\\`,") }
	if s.More || slices.ContainsFunc(s.Tables, special) {
		return ""
	}
	for _, name := range s.Tables {
		flags += " --table " + input.Shell(name)
	}
	return flags
}

// Settling is how far the leader has got with the suspect tables of a record.
type Settling struct {
	// Ended means that it compares them no more.
	Ended bool
	// Unverified had no verdict at its last attempt. Locking are left to the timer.
	Unverified, Locking distrust.Scope
}

// text returns a sentence that precedes the advice for an operator.
func (s Settling) text() string {
	switch {
	case !s.Unverified.Empty() && s.Ended:
		return "the leader could not verify " + s.Unverified.Names() + ", and has given up. By hand, "
	case !s.Unverified.Empty():
		return "the leader could not verify " + s.Unverified.Names() + ", and will try again. By hand, "
	case !s.Locking.Empty():
		return "the leader leaves " + s.Locking.Names() + " to the timer, because writers of MyISAM and Aria " +
			"tables would wait. Before that, "
	case s.Ended:
		return ""
	}
	return "wait until the leader has compared the tables. The status shows its progress. By hand, "
}

func suspectTables(c *Case) (all Findings) {
	for _, r := range c.Records {
		if !r.Reason.Suspect() || r.Reason.HasKey() {
			continue
		}
		f := Finding{ID: SuspectTables, Server: c.Name, Detail: r.ID}
		f.Text = "it may have wrong rows in " + r.Names() + ", because " + r.Why()
		accept := "check the tables with your application, and then run `" + f.AcceptCommand() + "`"
		switch {
		case c.Source == nil:
			f.Next = c.compareAdvice(tableFlags(r.Scope)) + ". That ends this finding if the tables are equal, and " +
				"the replica does not have the same doubt. Otherwise, " + accept
		case r.SharedBy(c.SourceRecords):
			f.Next = "the source has the same doubt, so it blocks no switch. To end it, " + accept
			f.spares = lastResort | Suspect
		default:
			f.Next = c.compareAdvice(tableFlags(r.Scope)) + ", and ends this finding for each equal table. " +
				"If a difference does not matter, run `" + f.AcceptCommand() + "`"
		}
		if s, byLeader := c.Leader[r.ID]; byLeader && c.Source != nil && c.Channel.Delay() == 0 {
			f.Next = s.text() + f.Next
		} else if !r.Recurs.IsZero() {
			f.Next = "such a statement has run repeatedly, so stop or change it, and wait for a minute after the " +
				"last one. Then, " + f.Next
		}
		all = append(all, f)
	}
	return all
}

func missingObjects(c *Case) (all Findings) {
	for _, r := range c.Records {
		if r.Reason == distrust.Missing {
			all = append(all, OfMissing(r, c.Name, c.Source == nil))
		}
	}
	return all
}

// OfMissing returns the finding for a record of the reason distrust.Missing. source is the role of its server.
func OfMissing(r distrust.Record, name string, source bool) Finding {
	f := Finding{
		ID: MissingTables, Server: name, Detail: r.ID, Acceptable: true, Goals: []Goal{Failover, Recovery},
		Text: "it has caught up, but lacks objects of the source: " + r.Text,
		Next: missingAdvice(name) + ". If that is intended, run `",
	}
	if source {
		f.Text, f.Goals = "it has lacked objects of the former source: "+r.Text, []Goal{NoLoss}
		f.Next = "it is the source now. Copy these objects to it before you rebuild another server, and then run `"
	}
	f.Next += f.AcceptCommand() + "`"
	return f
}
