package autocompare

import (
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/compare"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
)

const (
	// An unverified table is tried again after firstRetry, and each further pause is four times as long. So the last
	// of maxTries is about an hour and a half after the first.
	firstRetry = 15 * time.Second
	maxTries   = 6
	// maxNamed limits the tables that an attempt names for a finding. One more than the finding shows says "others".
	maxNamed = 6
)

// The reasons for which the leader skips a table. Only the first one keeps it suspect.
const (
	locking  = "its writers would wait"
	accepted = "its difference is accepted"
	filtered = "the replica has a filter for it"
)

// task is the work on one open record.
type task struct {
	distrust.Record
	// other is the UUID of the server with which it is compared, and before the stored attempt.
	other  string
	before roster.Attempt
	// unknown are those of its names that neither server has. Such a name can be a view, or the former name of a table.
	// So all tables are compared for it.
	unknown []string
	// finished is Attempt.Finished.
	finished map[string]bool
}

// broad reports whether the task is about all tables.
func (t *task) broad() bool { return t.More || len(t.unknown) > 0 }

// urgent reports whether the task goes before those that can take days.
func (t *task) urgent() bool { return !t.More }

// tasksOf returns the tasks that are due for a comparison of a server with the source.
func tasksOf(now *roster.Roster, source, replica mysqlctl.Server, at time.Time) (all tasks) {
	if source.Name == replica.Name {
		return nil
	}
	records := slices.DeleteFunc(roster.Unshared(now.Compared(source), now.Compared(replica)),
		func(x distrust.Record) bool { return !roster.ByLeader(x) })
	for _, x := range slices.Concat(now.Wrong.Open(source.UUID), now.Wrong.Open(replica.UUID)) {
		if x.Reason == distrust.Repeated && roster.Recurred(x) && at.Sub(x.Found) >= roster.RepeatEvery {
			records = append(records, x)
		}
	}
	for _, x := range records {
		other := source.UUID
		if x.IsOf(source.UUID) {
			other = replica.UUID
		}
		// A replica that may lack rows on purpose proves nothing about the source.
		useless := other == replica.UUID && (now.Filtered(replica.UUID).Exists() || now.Partial(replica.UUID).Exists())
		if a := now.Attempt(x, other); !useless && !a.Ended() && !at.Before(a.Next) {
			all = append(all, &task{Record: x, other: other, before: a})
		}
	}
	return all
}

// tasks are those of one comparison.
type tasks []*task

// first returns the urgent tasks, or all if none is urgent.
func (all tasks) first() tasks {
	if !slices.ContainsFunc(all, (*task).urgent) {
		return all
	}
	return slices.DeleteFunc(all, func(t *task) bool { return !t.urgent() })
}

// resume takes over the finished tables of an earlier comparison.
func (all tasks) resume(earlier tasks) {
	for _, t := range all {
		for _, old := range earlier {
			if old.ID == t.ID && old.other == t.other {
				t.finished = old.finished
			}
		}
	}
}

// choose is compare.Config.Select.
func (all tasks) choose(tables []lexer.TableName) []lexer.TableName {
	exists := make(map[string]bool, len(tables))
	for _, n := range tables {
		exists[roster.NameOf(n)] = true
	}
	for _, t := range all {
		t.unknown = slices.DeleteFunc(slices.Clone(t.Tables), func(name string) bool { return exists[name] })
		if t.finished == nil {
			t.finished = map[string]bool{}
			for _, name := range t.before.Finished {
				t.finished[name] = true
			}
		}
	}
	return slices.DeleteFunc(tables, func(n lexer.TableName) bool {
		name := roster.NameOf(n)
		return !slices.ContainsFunc(all, func(t *task) bool {
			return slices.Contains(t.Tables, name) || t.broad() && !t.finished[name]
		})
	})
}

// rules says which tables of two servers the leader skips.
type rules struct {
	channel  instance.Channel
	accepted distrust.Scope
	// mayLack means that an operator has accepted all that the replica lacks of the source's definitions.
	mayLack bool
}

func rulesOf(now *roster.Roster, source, replica mysqlctl.Server, channel instance.Channel) rules {
	lacks := func(x distrust.Record) bool { return x.Reason == distrust.Missing }
	acceptsLack := func(a health.Acceptance) bool { return a.ID == health.MissingTables }
	return rules{
		channel: channel, accepted: now.AcceptedTables(source.UUID, replica.UUID),
		mayLack: slices.ContainsFunc(now.Accepted, acceptsLack) &&
			!slices.ContainsFunc(now.Wrong.Open(replica.UUID), lacks),
	}
}

// Skip implements compare.Guide.
func (r rules) Skip(c compare.Candidate) string {
	locks := func(engine string) bool {
		return strings.EqualFold(engine, "MyISAM") || strings.EqualFold(engine, "Aria")
	}
	switch {
	case !r.channel.Replicates(c.Schema, c.Table):
		return filtered
	case r.accepted.Has(roster.NameOf(c.TableName)), c.Incomplete && r.mayLack:
		return accepted
	case slices.ContainsFunc(c.Engines, locks):
		return locking
	}
	return ""
}

// note takes the verdicts so far. A different table is finished, too, because it has a finding of its own.
func (all tasks) note(res compare.Result) {
	for _, t := range all {
		if !t.broad() {
			continue
		}
		for _, table := range res.Tables {
			name := roster.NameOf(table.TableName)
			if table.Verdict == compare.Unverified {
				delete(t.finished, name) // another table may have taken the name
			} else {
				t.finished[name] = true
			}
		}
	}
}

// progress returns the work so far.
func (t *task) progress() roster.Work {
	a := t.before
	a.Finished = slices.Sorted(maps.Keys(t.finished))
	return roster.Work{Record: t.Record, Attempt: a}
}

// conclude returns the work after a comparison that has not stopped.
func (t *task) conclude(res compare.Result, now time.Time) roster.Work {
	w := t.progress()
	var unverified, left []string
	cut, differs := false, false
	for _, table := range res.Tables {
		name := roster.NameOf(table.TableName)
		named := slices.Contains(t.Tables, name)
		switch {
		case !named && !t.broad():
		case table.Verdict == compare.Different:
			differs = true
		case table.Verdict == compare.Equal && named:
			w.Settled.Tables = append(w.Settled.Tables, name)
		case table.Verdict == compare.Equal:
		case table.Reason == compare.StoppedEarly:
			cut = true
		default:
			unverified = append(unverified, name)
		}
	}
	for _, table := range res.Skipped {
		name := roster.NameOf(table.TableName)
		named := slices.Contains(t.Tables, name)
		switch {
		case table.Reason == locking && (named || t.broad()):
			left = append(left, name)
		case !named:
		case table.Reason == compare.Gone: // the next comparison looks for its new name
			unverified = append(unverified, name)
		default:
			w.Settled.Tables = append(w.Settled.Tables, name)
		}
	}
	if cut { // it goes on in its next turn
		return w
	}
	// Only an equal result lets a statement recur without a suspicion.
	recurs := t.Reason == distrust.OwnValues || t.Reason == distrust.Repeated
	if len(unverified)+len(left) == 0 && !(differs && recurs) {
		w.Settled.Tables, w.Settled.More = append(w.Settled.Tables, t.unknown...), t.More
	}
	if differs && recurs {
		w.Attempt.Finished = nil
	}
	w.Attempt.Tries, w.Attempt.Next = w.Attempt.Tries+1, time.Time{}
	w.Attempt.Unverified = unverified[:min(len(unverified), maxNamed)]
	w.Attempt.Locking = left[:min(len(left), maxNamed)]
	if len(unverified) > 0 && w.Attempt.Tries < maxTries {
		w.Attempt.Next = now.Add(firstRetry << (2 * (w.Attempt.Tries - 1))).UTC()
	}
	return w
}
