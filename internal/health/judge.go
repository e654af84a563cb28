package health

import (
	"strconv"
	"time"

	"kingbus/internal/health/distrust"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
)

// Parts are the parts of a state that the rules need for a server in any role, and with any account.
const Parts = instance.Settings | instance.GTIDs | instance.Channels | instance.Applier | instance.Privileges |
	instance.Plugins | instance.Start | instance.BinlogFilter | instance.Zone

// Case is a server to judge. A rule is skipped if its part of the state was not requested.
type Case struct {
	instance.State
	Name string
	// Source is the source that the server would replace. If it is nil, the server is the source.
	Source *instance.State
	// LacksZone means that the server does not know its NeededZone.
	LacksZone bool
	// Recipient is the server that would get a copy of this one, or nil.
	Recipient *instance.State
	// Backup is set if the server is judged only as the donor of a backup: see OfDonor.
	Backup *Backup
	// Mark is the end of the binlog from which it replicates, read before its state. It may be zero.
	Mark Mark
	// Twin names another replica with the same server_id, or is "".
	Twin string
	// Managing means that the account is that of kingbus, so its privileges count.
	Managing bool
	// Following means that the account is that of the link, or may become it.
	Following bool
	// Rewinds means that the cluster is set to rewind a former source.
	Rewinds bool
	// Rebuilds means that it is also set to rebuild one that cannot be rewound.
	Rebuilds bool
	// OwnSyncs means that kingbus has set sync_binlog = 0, for kingbus_source_syncs. The nodes have each confirmed
	// commit, and a copy replaces the server after a crash. So that value loses nothing.
	OwnSyncs bool
	// Pinned means that the nodes remember the public keys of the servers.
	Pinned bool
	// Expiring is the end of a certificate that a CA verifies, if that end is near or past. Otherwise, it is zero.
	Expiring time.Time
	// Nodes are the addresses of the nodes. They are needed only for a server with ProxyNetworks.
	Nodes []NodeAddress
	// Own are the users with which kingbus logs in, if they differ from that of the state. The first is that of the
	// link. The others are for reads and backups, and may be "".
	Own      []string
	Accepted Accepted
	Standing
}

// Standing is what a cluster knows about one of its managed servers. It is zero for other servers.
type Standing struct {
	// Managed means that the other fields are valid.
	Managed bool
	// Stored are the transactions that kingbus has. The source has got Imported without a binlog.
	Stored, Imported gtid.Set
	// Surplus are the errant transactions. Harm is why they matter, or nil if they change no data.
	Surplus gtid.Set
	Harm    error
	// Emptied are the MEMORY tables for which Surplus has a TRUNCATE after a restart.
	Emptied []string
	// Scan is how many bytes of its binlog the server reads after a promotion, because of Surplus.
	Scan uint64
	// OutsideHistory is why the nodes refuse the server in the newest history, or "".
	OutsideHistory string
	// Unverified is why the last copy to the server may be incomplete, or "".
	Unverified string
	// Differences are those that comparisons have found.
	Differences []Difference
	// Records are its open ones in the table of package distrust, and SourceRecords are those of the source.
	Records, SourceRecords []distrust.Record
	// Leader says what the leader does about the suspect tables of each of the Records, by its ID.
	Leader map[string]Settling
	// Untracked is why kingbus would not notice a crash with relaxed syncs, or "".
	Untracked string
	// Left is why kingbus does not rejoin this former source by itself, or "".
	Left string
	// Rejoining means that it is a former source which kingbus is still trying to rejoin by itself.
	Rejoining bool
	// Never means that the priority of the server is never.
	Never bool
	// LeftAlone means that the leader does not change the server by itself.
	LeftAlone bool
	// Final means that the source writes nothing more that the server has to get.
	Final bool
	// Diverged means that the source no longer continues the binlog of kingbus.
	Diverged bool
	// HasEvents means that the source has enabled events.
	HasEvents bool
	// Remembered is an earlier result of Case.ShutOut.
	Remembered []Application
	// Inherited are the lacks that the source has from its time as a replica, or from an earlier source.
	Inherited []Lack
	// Shown is nil before the first login. Expected is that of the source, or at a source the stored one.
	Shown    *Shown
	Expected Expected
	Distrust
}

// Judge returns the findings of a server.
func Judge(c Case) (all Findings) {
	for _, r := range rules {
		effects := r.source
		if c.Source != nil {
			effects = r.replica
		}
		if effects = c.Backup.effects(effects); effects == 0 {
			continue
		}
		for _, f := range r.apply(&c) {
			f.ID, f.Server, f.Effects = r.id, c.Name, effects&^f.spares
			if f.Unknown { // it blocks no action, because the grants of earlier releases must keep working
				f.Effects &= Claims | Unready | Remark
				if effects&BlocksCopy != 0 {
					f.Effects |= Doubt
				}
			}
			if f.Goals == nil {
				f.Goals = f.Effects.goals()
			}
			if f.Goals == nil {
				f.Goals = []Goal{Failover}
			}
			f.Intended = c.Never && c.Source != nil && OnlyForCandidates(r.id)
			f.Acceptable = f.Detail != ""
			if f.Accepted = c.Accepted.Covers(f); f.Accepted {
				f.Effects = Warning
			}
			all = append(all, c.withCaution(c.atService(f)))
		}
	}
	return all
}

// apply returns the findings of one rule.
func (r rule) apply(c *Case) Findings {
	if _, hidden := c.Hidden(r.part); hidden && r.unseen != "" {
		return Findings{c.unknown(r.part, r.unseen)}
	}
	if !c.Knows(r.part) {
		return nil
	}
	return r.test(c)
}

// when returns a finding if a condition holds.
func when(broken bool, f Finding) Findings {
	if !broken {
		return nil
	}
	return Findings{f}
}

// unknown returns the finding for a hidden part.
func (c *Case) unknown(part instance.Part, what string) Finding {
	f := Finding{Unknown: true, Text: "it is unknown " + what + ", because "}
	switch grant, _ := c.Hidden(part); {
	case grant == "":
		f.Text, f.Next = f.Text+"the query has failed or timed out", "check again in a minute"
	case c.Account == "":
		f.Text += "the account of kingbus lacks " + grant
	default:
		f.Text, f.SQL = f.Text+"the account "+c.Account+" may not see that", c.grant(grant)
	}
	return f
}

// grant returns the statements that give privileges to the account that has asked.
func (c *Case) grant(what string) []string { return c.ofAccount("GRANT " + what + " TO " + c.Account) }

// ofAccount returns account statements in a form that is no errant transaction.
func (c *Case) ofAccount(statements ...string) []string {
	if c.Source != nil && c.Service() == "" {
		return c.Unlogged(statements...)
	}
	return c.Writing(statements...)
}

// setting returns a finding that another value of a dynamic variable removes.
func (c *Case) setting(name, value, text string) Finding {
	expression := value
	if _, err := strconv.ParseUint(value, 10, 64); err != nil && value != "ON" && value != "OFF" {
		expression = instance.Literal(value)
	}
	f := Finding{Text: text, SQL: []string{c.Set(name, expression)}}
	if !c.Persists() {
		f.Config = []string{name + " = " + value}
	}
	return f
}

// atService replaces a fix that a managed service does not allow. Account statements work there.
func (c *Case) atService(f Finding) Finding {
	service := c.Service()
	if service != "" && !f.Unknown && f.ID != "privileges" && f.ID != "password_expires" &&
		f.ID != NoAccount && len(f.SQL)+len(f.Config) > 0 {
		f.SQL, f.Config = nil, nil
		f.Next = "change this in the parameters of " + service + ", if it offers that: " +
			"see docs/source.md#follow-rds-aurora-cloud-sql-or-azure"
	}
	return f
}
