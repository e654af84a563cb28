package health

import (
	"kingbus/internal/base/input"
	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/instance"
)

// Distrust has the reasons why the data of a server may not match its GTIDs. A new reason is a field here, and a
// row in rules. All uses of a server read that row: a promotion and a copy through Judge, and the others through Gate.
type Distrust struct {
	// Rewinding describes an unfinished rewind and the way on, or is "".
	Rewinding string
	// Removed says that it has transactions which a rewind has removed from another server, or is "".
	Removed string
	// SkipsSyncs means that kingbus has let the server skip syncs, and knows of no restart since.
	SkipsSyncs bool
	// Crash identifies a time without syncs during which the server has restarted, or is "".
	Crash string
	// Relaxed is zero unless it has crashed with relaxed syncs.
	Relaxed RelaxedCrash
	// NonTransactional names tables that its crash as the source may have left half changed, or is "".
	NonTransactional string
	// HiddenErrant is zero unless its binlog has shown errant transactions that its GTID state lacks.
	HiddenErrant HiddenErrant
	// Partial is zero unless it has replicated with table grants.
	Partial Partial
	// Filtered is zero unless it has had a replication filter.
	Filtered Filtered
}

// Partial identifies the mark of a server that has replicated with the table grants of a user.
type Partial struct{ ID, User string }

// Finding returns the finding for the mark.
func (p Partial) Finding(name string) Finding {
	f := Finding{
		ID: PartialReplica, Server: name, Detail: p.ID,
		Text: "it has replicated with the table grants of " + p.User + ", so it may lack rows whose GTIDs it has",
	}
	f.Next = "`kingbus server rejoin " + input.Shell(name) + " --rebuild` gives a managed MySQL all data. " +
		"If you have replaced its data yourself, run `" + f.AcceptCommand() + "`"
	return f
}

func partialReplica(c *Case) Findings { return when(c.Partial.ID != "", c.Partial.Finding(c.Name)) }

// HiddenErrant names a hidden errant transaction of a MariaDB, and the first binlog file that can have such ones.
type HiddenErrant struct{ GTID, File string }

// Text describes the transactions, and how to keep them.
func (h HiddenErrant) Text() string {
	return "it has errant transactions such as " + h.GTID + ", which a crash has removed from gtid_binlog_state. " +
		"First copy " + h.File + " and its later binlog files. kingbus can neither save nor rewind these transactions"
}

// hiddenErrant has no Detail, because no operator can accept a proof.
func hiddenErrant(c *Case) Findings {
	return when(c.HiddenErrant.GTID != "", Finding{
		Text: c.HiddenErrant.Text(),
		Next: "replace its data and its binlog as in docs/errant-transactions.md, and then run `" + c.rejoin() + "`",
	})
}

// Gate returns the reasons that block a use of a server: BlocksReads, BlocksFollowing or BlocksBackup.
func (d Distrust) Gate(use Effect, name string, maria bool) (all Findings) {
	c := Case{State: instance.Of(nil, maria), Name: name, Standing: Standing{Distrust: d}}
	if use == BlocksBackup {
		c.Backup = &Backup{}
	}
	for _, r := range rules {
		distrusts := r.replica&gated != 0 || r.id == CrashedRelaxed || r.id == RemovedFilter
		if !distrusts || r.replica&use == 0 {
			continue
		}
		for _, f := range r.test(&c) {
			f.ID, f.Server, f.Effects = r.id, name, use
			all = append(all, f)
		}
	}
	return all
}

func rewinding(c *Case) Findings { return when(c.Rewinding != "", Finding{Text: c.Rewinding}) }

func rewoundGTIDs(c *Case) Findings {
	return when(c.Removed != "", Finding{Text: "it needs a new copy of the data. " + c.Removed, Command: c.rejoin()})
}

// Crashed returns the finding for Distrust.Crash.
func Crashed(name, crash string, maria bool) Finding {
	f := Finding{
		ID: CrashedUnsynced, Server: name, Detail: crash,
		Text: "it has restarted while it skipped syncs for a failover, so its data may not match its GTIDs",
	}
	rebuild := "rebuild it with `kingbus server rejoin " + input.Shell(name) + " --rebuild`"
	if maria {
		rebuild = "replace its data first: see docs/errant-transactions.md"
	}
	f.Next = "if its machine has kept running, its tables equal those of another server, or you have replaced its " +
		"data since, run `" + f.AcceptCommand() + "`. Otherwise, " + rebuild + ". If it is the last server, " +
		"restore a backup there first, or accept the finding and the risk"
	return f
}

func crashedUnsynced(c *Case) Findings {
	if c.Backup != nil && c.SkipsSyncs { // it can restart during the copy
		return Findings{{
			Text: "it skips syncs for a failover, or has restarted meanwhile, so its data may not match its GTIDs",
			Next: "see `kingbus check`. If you have removed this server, run `kingbus server add` before that check",
		}}
	}
	f := Crashed(c.Name, c.Crash, c.MariaDB())
	if c.Managed && (c.Source == nil || c.Replicating) { // no rejoin works before the finding has ended
		f.Next += ". " + c.compareAdvice("")
	}
	return when(c.Crash != "", f)
}

// MoreTables ends a Distrust.NonTransactional that does not name all tables. It is stored, so it must not change.
const MoreTables = " and others"

// CrashedWith describes Distrust.NonTransactional.
func CrashedWith(tables string) string {
	return "a crash may have left changes that are in no binlog in its tables without transactions: " + tables
}

// crashedTables begins with the rejoin. Before it, even a sound table differs from the source's, and the server would
// later apply changes that a copy already has.
func crashedTables(c *Case) Findings {
	if c.NonTransactional == "" {
		return nil
	}
	f := Finding{ID: CrashedTables, Server: c.Name, Detail: c.NonTransactional, Text: CrashedWith(c.NonTransactional)}
	scope := crashedScope(c.Records)
	flags := tableFlags(scope)
	if c.Source == nil {
		f.Next = "it is the source now, so check these rows with your application. " + c.compareAdvice(flags) +
			". If the finding stays, run `" + f.AcceptCommand() + "`"
		return Findings{f}
	}
	if !c.Replicating {
		f.Next = "first run `" + c.rejoin() + "`. Then "
	}
	f.Next += "run `" + CompareCommand(c.Name) + flags + "`, which ends this finding if the tables are equal. If " +
		"you have checked them yourself, run `" + f.AcceptCommand() + "`. If they differ, or if a corrupt table " +
		"stops its replication, "
	switch {
	case c.MariaDB():
		f.Next += c.replaceData() + ", and compare again"
	case scope.More:
		f.Next += "convert all tables without transactions to InnoDB on the source, and " + c.replaceData()
	default:
		f.Next += convert(scope.Tables) + ", and " + c.replaceData()
	}
	return Findings{f}
}

// crashedScope returns the tables that a crash may have left half changed, by the open records of a server.
func crashedScope(records []distrust.Record) (scope distrust.Scope) {
	for _, r := range records {
		if r.Reason == distrust.Crashed {
			scope = scope.Join(r.Scope)
		}
	}
	if scope.Empty() { // a record needs the UUID of the server
		return distrust.AllTables
	}
	return scope
}
