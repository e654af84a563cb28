package ddlwatch

import (
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// This file turns the results of a scan.Follower into changes of the records of package distrust. It does no I/O.

// recurTime is for how long one change of the settings covers the repetitions of a change of rows. A comparison must
// begin after that time, so the advice of health.SuspectTables names it.
const recurTime = time.Minute

// cause is why a transaction makes tables of each replica suspect. Its scope is empty if it does not.
type cause struct {
	scope distrust.Scope
	// gtid is that of the transaction, and source the name of the server that has committed it.
	gtid, source string
	text         string
	since        time.Time
	// recurs means that an application may repeat the transaction all day.
	recurs bool
}

func causeOf(tx *scan.Transaction, source string, suspects scan.Suspects) cause {
	if len(suspects) == 0 {
		return cause{}
	}
	first := suspects[0]
	c := cause{
		gtid: tx.GTID.String(), source: source, text: "the statement in " + first.GTIDs[0] + " " + first.Why,
		since: first.Time, recurs: true,
	}
	for _, x := range suspects {
		c.scope, c.recurs = c.scope.Join(scopeOf(x.Tables, x.More)), c.recurs && x.Recurs
	}
	return c
}

// replicas returns the servers that get the suspect tables.
func (c cause) replicas(now *roster.Roster) []mysqlctl.Server {
	return slices.DeleteFunc(slices.Clone(now.Managed()), func(s mysqlctl.Server) bool {
		return c.scope.Empty() || s.Name == c.source
	})
}

// repeats returns a test for the records of a server that already have the tables of a recurring cause.
func (c cause) repeats(uuid string) func(distrust.Record) bool {
	return func(x distrust.Record) bool {
		ofStatement := x.Reason == distrust.OwnValues || x.Reason == distrust.Repeated
		return c.recurs && x.Open() && ofStatement && x.IsOf(uuid) && x.Covers(c.scope)
	}
}

// isNews reports whether add has to be stored. It need not while the record of each replica expects the repetition.
func (c cause) isNews(now *roster.Roster, at time.Time) bool {
	return slices.ContainsFunc(c.replicas(now), func(s mysqlctl.Server) bool {
		return !slices.ContainsFunc(now.Wrong.Records, func(x distrust.Record) bool {
			return c.repeats(s.UUID)(x) && x.Recurs.After(at)
		})
	})
}

// add returns the table in which each replica has the suspect tables.
func (c cause) add(now *roster.Roster, t distrust.Table, at time.Time) distrust.Table {
	since := slices.MinFunc([]time.Time{c.since, at}, time.Time.Compare) // a session can set any timestamp
	for _, s := range c.replicas(now) {
		var repeated bool
		if t, repeated = t.Recur(c.repeats(s.UUID), at.Add(recurTime)); !repeated {
			t = t.Suspect(distrust.Record{
				Reason: distrust.OwnValues, UUID: s.UUID, Server: s.Name, Scope: c.scope, Since: since,
				Origin: c.gtid + " " + s.UUID, Text: c.text,
			}, at)
		}
	}
	return t
}

func nameOf(n lexer.TableName) string { return n.Schema + "." + n.Table }

func scopeOf(tables []lexer.TableName, more bool) distrust.Scope {
	s := distrust.Scope{More: more}
	for _, name := range tables {
		s.Tables = append(s.Tables, nameOf(name))
	}
	return s
}

// movesOf returns a statement that the server with a UUID has committed, for the records that follow their rows.
func movesOf(ddl scan.Effect, source string) distrust.DDL {
	d := distrust.DDL{Source: source}
	if !ddl.Drops && len(ddl.Moves) == 0 {
		return d
	}
	d.Changes = func(of distrust.Scope) (added, ended distrust.Scope) { return changes(ddl, of) }
	for _, m := range ddl.Moves {
		d.Refilled.Tables = append(d.Refilled.Tables, nameOf(m.To))
	}
	return d
}

// changes returns the tables that get the rows of a scope, and those that lose them.
func changes(ddl scan.Effect, of distrust.Scope) (added, ended distrust.Scope) {
	var named []lexer.TableName // a scope has no quotes, so only the statement shows where a schema ends
	for _, name := range of.Tables {
		for _, n := range ddl.Tables {
			if table, within := strings.CutPrefix(name, n.Schema+"."); within && (n.Table == "" || n.Table == table) {
				named = append(named, lexer.TableName{Schema: n.Schema, Table: table})
			}
		}
	}
	before, after := scopeOf(named, false), scopeOf(ddl.After(named), false)
	return after.Without(before), before.Without(after)
}
