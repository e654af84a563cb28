package health

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/version"
)

// This file has the tests that compare a replica with its source, or with the cluster.

func otherBinlogFilter(c *Case) Findings {
	has, want := string(cmp.Or(c.Filter, "none")), string(cmp.Or(c.Source.Filter, "none"))
	f := Finding{
		Text: "its binlog filter (" + has + ") differs from that of the source (" + want + ")", Next: removeFilter,
		Detail: has + " after " + want,
	}
	if c.Filter == "" {
		f.Next, f.spares = "it lacks the commits that the source does not log: copy these databases to it", Avoid
	}
	return when(c.Source.Knows(instance.BinlogFilter) && has != want, f)
}

func otherFlavour(c *Case) Findings {
	if c.Source.Version != "" && c.MariaDB() != c.Source.MariaDB() {
		return Findings{{
			Text: fmt.Sprintf("its version is %s, which cannot replace %s", c.Version, c.Source.Version),
			Next: "install the version of the source",
		}}
	}
	return when(c.Managed && c.MariaDB() && !c.Stored.IsMaria(), Finding{
		Text: "kingbus does not know the GTIDs of a MariaDB source yet", Next: "run FLUSH BINARY LOGS on the source",
	})
}

// olderVersion: MySQL does not support that an older server replicates from a newer one. It works as long as
// nobody uses what only the newer one has.
func olderVersion(c *Case) Findings {
	return when(c.MariaDB() == c.Source.MariaDB() && version.Older(c.Version, c.Source.Version), Finding{
		Text: fmt.Sprintf("its version is older than that of the source: %s after %s", c.Version, c.Source.Version),
		Next: "install the version of the source. To downgrade after an upgrade, switch with --older",
	})
}

func newerVersion(c *Case) Findings {
	source, known := version.Parse(c.Source.Version)
	return when(known && c.MariaDB() == source.MariaDB && version.Older(c.Source.Version, c.Version), Finding{
		Text: fmt.Sprintf("it has the newer version %s. With it as the source, servers with %d.%d may stop "+
			"replicating, and no failover promotes them", c.Version, source.Major, source.Minor),
		Next: "upgrade those servers, too",
	})
}

// sameServerID proposes an id that depends only on the server, so each report names the same one.
func sameServerID(c *Case) Findings {
	const least = 1000 // people choose smaller ones
	other, has := c.Twin, c.Variables["server_id"]
	if has == c.Source.Variables["server_id"] {
		other = "the source"
	}
	id := least + crc32.ChecksumIEEE([]byte(c.Identity()))%(1<<31)
	return when(other != "" && !c.On("wsrep_on"),
		c.setting("server_id", fmt.Sprint(id), "it has the same server_id as "+other+", "+has))
}

// differs returns a text if a variable has another value than at the source, or "".
func (c *Case) differs(name string) string {
	if c.Source == nil || !c.Has(name) || !c.Source.Has(name) || c.Variables[name] == c.Source.Variables[name] {
		return ""
	}
	return fmt.Sprintf("its %s is '%s', and that of the source is '%s'", name, c.Variables[name],
		c.Source.Variables[name])
}

// logs returns the test of a variable that determines what the binlog has of each row. CDC tools may stop, or
// miss columns, if a new source has another value. need is the value that they need, or "".
func logs(name, need string) func(*Case) Findings {
	return func(c *Case) Findings {
		if text := c.differs(name); text != "" {
			f := c.setting(name, c.Source.Variables[name], text)
			f.spares, f.Lacks = ClaimCDC, c.lacks(LacksVariable, name)
			return Findings{f}
		}
		has, who := c.Variables[name], "CDC tools and undo"
		if has == RowsWithoutDuplicates {
			who = "CDC tools"
		}
		f := c.setting(name, need, fmt.Sprintf("its %s is %s, and %s need %s", name, has, who, need))
		f.Next, f.spares = "open sessions keep the old value, so let the applications connect again", BlocksSwitchover
		return when(need != "" && c.Has(name) && has != need, f)
	}
}

// RowsWithoutDuplicates is the binlog_row_image of MariaDB that logs an unchanged value once. Undo can use it.
const RowsWithoutDuplicates = "FULL_NODUP"

func noColumnNames(c *Case) Findings {
	return when(c.Has(RowMetadata) && c.Variables[RowMetadata] != "FULL" && c.Backup == nil, Finding{
		Text: "its binlog lacks the names of columns, so a search or an undo cannot decode old rows after a migration",
		Next: "run `kingbus server prepare` for all servers with --full-row-metadata, unless you use Maxwell 1.22",
	})
}

// refusesWrites finds settings that a promotion does not change. At a MariaDB, it ends read-only transactions.
// A rebuild turns them on, until its end.
func refusesWrites(c *Case) (all Findings) {
	for _, name := range []string{"offline_mode", "transaction_read_only"} {
		f := c.setting(name, "OFF", "it would refuse the writes of applications, because "+name+" is ON")
		f.Detail, f.Lacks = name, c.lacks(LacksVariable, name)
		all = append(all, when(c.On(name) && !c.MariaDB() && !c.Source.On(name) && c.Rewinding == "", f)...)
	}
	return all
}

func (c *Case) rejoin() string { return "kingbus server rejoin " + input.Shell(c.Name) }

// ErrantText returns errant GTIDs for people. All servers of a MariaDB domain share its sequence numbers, so a range
// such as 1-1-36-77 can stand for only two transactions.
func ErrantText(set gtid.Set) string {
	isRange := func(sid gtid.SID) bool { return set.First(sid).GNO > 1 && set.First(sid) != set.Last(sid) }
	if set.IsMaria() && slices.ContainsFunc(set.SIDs(), isRange) {
		return set.Line() + " (a range of sequence numbers, of which this server may have used only a few)"
	}
	return set.Line()
}

// PrepareAgain returns the advice for servers that have lost the accounts of kingbus. Each one is NAME=ADDRESS, and
// the first one is the source.
func PrepareAgain(servers ...string) string {
	command := "kingbus server prepare"
	for _, s := range servers {
		command += " " + input.Shell(s)
	}
	return "If the account no longer exists, for example after a dump has replaced the schema mysql, `" + command +
		"` creates it again"
}

func errantTransactions(c *Case) Findings {
	f := Finding{
		Text:    fmt.Sprintf("it has transactions that no other server has: %s; %v", ErrantText(c.Surplus), c.Harm),
		Command: c.rejoin(), Next: "the command lists the errant transactions, and asks before it replaces any data",
	}
	switch {
	case c.Rejoining && !c.Replicating:
		f.Command, f.Next = "", rejoinsByItself
	case c.Replicating:
		f.Next += "; --rewind can work only if the server has applied nothing after them"
	case !strings.Contains(c.Left, NeedsRebuild):
		f.Next += "; if they only change rows, try --rewind"
	}
	return when(c.Harm != nil, f)
}

// diverged: the newest transactions of the source may have GTIDs that the other servers have for older ones.
func diverged(c *Case) Findings {
	return when(c.Diverged, Finding{
		Text: "the source no longer continues the binlog of kingbus, so a switchover could lose its " +
			"newest transactions",
		Next: "`kingbus status` says how to go on",
	})
}

// outsideHistory leaves out a server that replicates, because a node has admitted it.
func outsideHistory(c *Case) Findings {
	return when(c.OutsideHistory != "" && !c.Replicating,
		Finding{Text: "it needs a new copy of the data. " + c.OutsideHistory, Command: c.rejoin()})
}

func notImported(c *Case) Findings {
	lacks := c.Imported.Subtract(c.Executed)
	return when(!lacks.IsEmpty(), Finding{
		Text:  "it lacks transactions that the source has imported, and that are in no binlog: " + lacks.Line(),
		Next:  "load the same dump on it, or copy the source's data to it",
		Lacks: c.lacks(lacksImport, lacks.String()),
	})
}

func eventsStayDisabled(c *Case) (all Findings) {
	for _, definer := range slices.Sorted(maps.Keys(c.Definers)) {
		all = append(all, Finding{
			Text: "the events of " + definer + " will stay disabled: " + c.Definers[definer], Detail: definer,
		})
	}
	return all
}

func replicaWriters(c *Case) Findings {
	return when(len(c.Writers) > 0, Finding{
		Text: "these accounts can write to replicas: " + some(c.Writers), Detail: some(c.Writers),
		Next: "REVOKE READ_ONLY ADMIN ON *.* FROM those of applications",
	})
}

// mostNames limits the names in a finding.
const mostNames = 20

func some(names []string) string { return input.Some(names, mostNames) }
