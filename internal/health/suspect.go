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
		if !r.Recurs.IsZero() {
			f.Next = "the REPLACE has run repeatedly, so change it to INSERT … ON DUPLICATE KEY UPDATE, and wait " +
				"for a minute after the last one. Then, " + f.Next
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
