package past

import (
	"regexp"
	"slices"
	"strings"
)

// place says which servers have a trait. The names are those of their first roles.
type place uint8

const (
	source place = 1 << iota
	replica
	both  // all servers
	third // another replica, which only such a case has
)

var placeNames = map[place]string{source: "source", replica: "replica", both: "both", third: "third"}

// trait is something from the past of a server.
type trait struct {
	name string
	// on has one place in a case. In the list of traits, it has each place that is worth a case.
	on place
	// uses has words. Two traits with a common word contradict each other, or break replication without kingbus.
	uses string
	// named is a regular expression for a text that names the trait. Without it, the trait justifies no refusal.
	named string
	// warned is a part of the warning that the trait must cause before the switchover.
	warned string

	args    string // options of mysqld
	local   string // statements without a binlog, before replication begins
	channel string // options of the replication channel
	// table is another table of the ledger, which local creates. If it is still, only the set-up writes to it.
	table string
	still bool
	// before runs when replication works, and before applications write. later runs after `server prepare`.
	before, later func(*server)
	// cure is what a refusal, or the page for MariaDB, asks for before a server is rebuilt.
	cure func(*server)

	// unlogged is a table that the server leaves out of its binlog. unapplied is one that it does not replicate.
	unlogged, unapplied string
}

func (tr trait) String() string { return tr.name + "@" + placeNames[tr.on] }

func (tr trait) goesWith(other trait) bool {
	common := func(word string) bool { return slices.Contains(strings.Fields(other.uses), word) }
	return tr.name != other.name && !slices.ContainsFunc(strings.Fields(tr.uses), common)
}

func (tr trait) namedIn(text string) bool {
	return tr.named != "" && regexp.MustCompile(tr.named).MatchString(text)
}

// past has the traits of a case, or of a server.
type past []trait

func (p past) String() string {
	var names []string
	for _, tr := range p {
		names = append(names, tr.String())
	}
	return strings.Join(names, "+")
}

func (p past) at(role place) past {
	return slices.DeleteFunc(slices.Clone(p), func(tr trait) bool { return tr.on != role && tr.on != both })
}

func (p past) namedIn(text string) bool {
	return slices.ContainsFunc(p, func(tr trait) bool { return tr.namedIn(text) })
}

// dialect has the differences between MySQL and MariaDB.
type dialect struct{ maria bool }

func (d dialect) pick(mysql, maria string) string {
	if d.maria {
		return maria
	}
	return mysql
}

// change returns the statement that changes a channel. The options have MySQL's names.
func (d dialect) change(channel, options string) string {
	return d.pick("CHANGE REPLICATION SOURCE TO "+options+" FOR CHANNEL '"+channel+"'",
		"CHANGE MASTER '"+channel+"' TO "+strings.ReplaceAll(options, "SOURCE_", "MASTER_"))
}

// traits returns each trait of the flavour, once for each of its places.
func (d dialect) traits() (all []trait) {
	own := slices.Concat(mysqlSettings, mysqlReplication)
	if d.maria {
		own = mariaTraits
	}
	for _, tr := range slices.Concat(binlogTraits, d.replicaTraits(), d.dataTraits(), d.policyTraits(), own,
		loginTraits, accountTraits) {
		places := tr.on
		for tr.on = source; tr.on <= third; tr.on <<= 1 {
			if places&tr.on != 0 {
				all = append(all, tr)
			}
		}
	}
	return all
}
