package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/settings/slot"
	"kingbus/internal/storage/archive/upload"
)

// List returns the findings that a node knows without asking MySQL. `kingbus check`, the problems of the
// console and the metrics all select from them.
func List(c Cluster) []health.Finding {
	var f findings
	f.collect(c, func() {})
	return slices.Concat(f.obstacles, f.warnings, f.notes)
}

// collect adds the findings in an order in which their fixes work. servers adds those of the MySQL servers.
func (f *findings) collect(c Cluster, servers func()) {
	f.nodes(c)
	if c.Source == "" {
		f.block(health.Finding{
			ID: "no_source", Goals: health.Goals(), Text: "the cluster has no source",
			Command: "kingbus server prepare SOURCE REPLICA", Next: prepareLogin,
		})
	} else {
		f.link(c)
		f.acknowledgements(c)
		f.waits(c)
		f.voters(c.Voters, c.Facts)
		f.ports(c)
		f.paths(c)
		f.distantLeader(c)
		servers()
	}
	f.failover(c)
	f.recovery(c)
	f.warn(c.Comparing...)
	f.cdc(c)
	f.slots(c.Slots)
	f.rotations(c.Rotating)
	f.loggedPasswords(c.Exposure)
	f.encryption(c)
	f.closedPorts(c.Voters)
	f.maintenance(c)
	for _, n := range c.Removed {
		f.warn(n.Finding())
	}
}

// rotations adds the accounts whose password rotation is unfinished.
func (f *findings) rotations(users []string) {
	for _, user := range users {
		f.warn(health.Finding{
			ID: "rotation_unfinished", Command: "kingbus server rotate-password --account " + input.Shell(user),
			Text: "the password rotation of " + user + " is unfinished, so servers may still accept the old password",
			Next: "first update other clients of the account. Repeat the flags of the first run, except --keep-old " +
				"and --skip",
		})
	}
}

// nodes adds the findings that hold with and without a leader.
func (f *findings) nodes(c Cluster) {
	if c.Leaderless {
		f.block(health.Finding{
			ID: "no_leader", Goals: health.Goals(), Unknown: true, About: health.AboutNode, Name: c.Node,
			Text: "no leader is known", Explained: true,
			Next: cmp.Or(c.Summary.Writes.Next, "start the other nodes, or ask one of them with --admin"),
		})
	}
	for _, reason := range c.NotReady {
		f.warn(health.Finding{ID: "not_ready", About: health.AboutNode, Name: c.Node, Brief: "not ready", Text: reason})
	}
	voters := 0
	for _, m := range c.Members {
		if !m.Learner {
			voters++
		}
		switch {
		case !m.Self && !m.Up:
			f.warn(health.Finding{
				ID: "node_down", About: health.AboutNode, Name: m.Name, Explained: c.Leaderless && !m.Learner,
				Text: "it is down: " + cmp.Or(m.Error, "not heard from"), Next: "start it, or fix the network",
			})
		case m.Hangs:
			f.warn(health.Finding{
				ID: "disk_hangs", About: health.AboutNode, Name: m.Name,
				Text: "its disk does not respond, or refuses a part of the log", Next: "replace the disk",
			})
		case m.Full:
			f.warn(health.Finding{
				ID: "disk_full", About: health.AboutNode, Name: m.Name, Explained: c.StoresNothing,
				Text: "its disk is full", Next: verdict.FreeSpace,
			})
		}
	}
	if c.FullDir != "" {
		f.note(health.Finding{
			ID: "disk_full", About: health.AboutNode, Name: c.Node, Brief: "disk full", Explained: c.StoresNothing,
			Text: "its free space is below the reserve: kingbus receives nothing from the source",
			Next: "free space on the disk of " + c.FullDir,
		})
	}
	if voters == 1 || voters == 2 {
		f.warn(health.Finding{
			ID: "few_nodes", Next: "add nodes until there are three: see docs/install.md#create-a-cluster",
			Text: fmt.Sprintf("the cluster has %s: while a node is down, replicas get nothing new, no failover "+
				"happens, and commits wait with semi-sync", []string{"a single node", "only two voters"}[voters-1]),
		})
	}
	if c.Corrupt {
		f.warn(CorruptLog(c.Node))
	}
	f.warn(c.Notifying...)
	f.wholeCluster(c)
}

// CorruptLog returns the finding for a node whose log has corrupt entries.
func CorruptLog(node string) health.Finding {
	return health.Finding{
		ID: "log_corrupt", About: health.AboutNode, Name: node, Brief: "corrupt log",
		Text: "its log has corrupt entries, which it has not been able to fetch from another node yet",
		Next: "check its disk, and start all other nodes. If this lasts, or if it is the only node, " +
			"keep its data directory, and see docs/errant-transactions.md#corrupt-data",
	}
}

// wholeCluster adds those findings of nodes that concern no single node.
func (f *findings) wholeCluster(c Cluster) {
	if c.Held {
		f.warn(health.Finding{
			ID:   "upgrade_held", // no Command, because operators paste those, and this one cannot be undone
			Text: "the upgrade is held, so some protections of this version are off",
			Next: "once you no longer need a downgrade, run `kingbus upgrade finish`: see docs/upgrade.md",
		})
	}
	if !c.Retains {
		f.warn(health.Finding{
			ID: "no_retention", Command: "kingbus config set retain-age=14d",
			Text: "no retention is set, so the disks fill up. With semi-sync, all commits then wait",
			Next: "retain-size limits the size: see docs/archive.md#retention-on-the-nodes",
		})
	}
	if w := c.Summary.Writes; w.Code == verdict.WritesBlocked {
		f.warn(health.Finding{
			ID: "writes_blocked", About: c.aboutSource(), Brief: c.Summary.Headline, Explained: true,
			Text: c.Summary.Headline + ": " + w.Text, Next: w.Next,
		})
	}
}

// aboutSource returns the About of a stopped link or of blocked writes. During a switch, they are no fault.
func (c Cluster) aboutSource() string {
	if c.SwitchStep != "" {
		return ""
	}
	return health.AboutSource
}

// link adds what keeps the cluster from receiving the binlog.
func (f *findings) link(c Cluster) {
	readers, explained := goals(health.Recovery, health.CDC), c.Summary.Writes.Code != verdict.WritesFree
	switch {
	case c.Facts.Stopped:
		stopped := health.Finding{
			ID: "stopped", Goals: goals(health.Failover, health.Recovery, health.CDC),
			About: c.aboutSource(), Brief: "stopped", Explained: explained, Mild: c.SwitchStep != "",
			Text:    "replication from the source is stopped, so kingbus has only earlier commits",
			Command: "kingbus source start",
		}
		if !c.Facts.Managed {
			stopped.Next = verdict.AfterLeaving
		}
		f.block(stopped)
	case !c.Facts.Linked:
		f.block(health.Finding{
			ID: "not_connected", Goals: readers, About: c.aboutSource(), Brief: "sends nothing", Explained: explained,
			Text: strings.TrimSuffix("kingbus does not receive the binlog, and has only earlier commits: "+
				c.LinkError, ": "),
			Next: cmp.Or(c.LinkNext, "`kingbus source show` shows the connection"), Mild: c.SwitchStep != "",
		})
	case c.Summary.Failover.Next != "": // without a link, LinkNext has it
		f.note(hindered(c.Summary.Failover))
	}
	if c.SwitchStep != "" {
		f.note(health.Finding{
			ID: "switching", About: health.AboutSource,
			Text: "kingbus is making " + cmp.Or(c.SwitchTo, "another server") + " the source; step: " + c.SwitchStep,
		})
	}
	if u := c.Upstream; u != nil && u.Stale != "" {
		f.block(health.Finding{
			ID: "stale_source", Goals: readers, About: health.AboutSource, Brief: "stale", Text: u.Text(),
			Next: u.NextStep,
		})
	}
	if k := c.Kept; k != nil && k.Warning != "" {
		f.note(health.Finding{
			ID: "source_binlog_short", About: health.AboutSource, Brief: "keeps little binlog", Text: k.Warning,
			Next: k.NextStep,
		})
	}
}

// waits adds the replicas for which commits wait in vain.
func (f *findings) waits(c Cluster) {
	s, blocked := c.SemiSync, c.Summary.Writes.Code == verdict.WritesBlocked
	if s == nil {
		return
	}
	few := health.Finding{
		ID: "few_semi_sync_replicas", About: health.AboutSource, Explained: blocked, Next: verdict.WantOne,
		Text: fmt.Sprintf("it wants %d replicas to acknowledge, and has %d", s.Wanted, s.Clients),
	}
	if s.Starved() {
		few.Next = s.Advice()
	}
	if s.Starved() || s.Enabled && s.Wanted > max(s.Clients, 1) {
		f.note(few)
	}
	switch chain := s.Chain; {
	case chain == nil:
	case chain.State == semisync.ChainHolds:
		f.note(health.Finding{
			ID: "replicas_hold_commits", About: health.AboutSource, Brief: "waits for replicas", Explained: blocked,
			Text: string(chain.State), Next: verdict.StartLagging,
		})
	case chain.State == semisync.ChainDegraded:
		f.warn(health.Finding{
			ID: "replicas_late", About: health.AboutSource, Brief: "does not wait for replicas",
			Text: "acknowledgements wait for " + string(chain.State), Next: "start the replicas that lag",
		})
	}
}

// acknowledgements adds why kingbus is not the replica for which the source waits.
func (f *findings) acknowledgements(c Cluster) {
	const turnOn = "kingbus config set semi-sync=on"
	both := goals(health.NoLoss)
	if !c.Facts.AcceptLoss {
		both = append(both, health.Failover)
	}
	switch s := c.SemiSync; {
	case !c.Acknowledges:
		f.block(health.Finding{
			ID:      "no_acknowledgements",
			Goals:   both,
			Text:    "semi-sync is off in the settings of kingbus",
			Command: turnOn,
		})
	case s == nil:
	case s.State == semisync.StateAside:
		f.block(health.Finding{
			ID: "no_acknowledgements", Goals: both, Text: string(s.State), Command: turnOn,
			Next: "first make sure that no other tool promotes these replicas",
		})
	case s.Enabled && s.Clients > s.Wanted:
		f.block(health.Finding{
			ID: "other_semi_sync_replica", Goals: both,
			Text: "another semi-sync replica of the source can acknowledge what kingbus lacks",
			Next: "let the source's other replicas replicate from kingbus, or turn semi-sync off on them",
		})
	}
}

// failover adds what keeps the cluster from acting by itself.
func (f *findings) failover(c Cluster) {
	failover := goals(health.Failover)
	if c.Facts.Follow {
		f.release(health.Failover, func(found health.Finding) bool {
			return !slices.Contains([]string{"no_source", "stopped", "not_managed", "no_replica"}, found.ID)
		})
		f.block(health.Finding{
			ID: "failover_follow", Goals: failover, Unknown: c.Facts.NoCandidate == "",
			Text: "the failover is done " + cmp.Or(c.Summary.Failover.Text, "by another tool"),
			Next: "kingbus cannot check that tool. With `kingbus config set failover=auto`, kingbus fails over itself",
		})
		return
	}
	if c.Facts.Pause > 0 {
		paused := health.Finding{
			ID: "failover_paused", Goals: failover, Text: c.Facts.PauseText(),
			Command: "kingbus source resume-failover", Next: "or wait until the pause ends by itself",
		}
		if c.Facts.Awaited != "" {
			paused.Text += ", because the source was about to stop, and " + c.Facts.Awaited
			paused.Command, paused.Next = "", "start the source, or repair the replica. Either ends the pause"
		}
		f.block(paused)
	}
	if c.Facts.Replaced {
		f.block(health.Finding{
			ID: "replaced", Goals: failover, Command: verdict.Rejoin(c.Facts.Former),
			Text: c.Facts.LimitText(), Next: "first find out why it was lost. " + verdict.LimitAdvice,
		})
	}
	if !c.Facts.Auto {
		f.block(health.Finding{
			ID: "failover_off", Goals: failover, Text: "the setting failover is off",
			Command: "kingbus config set failover=auto",
		})
	}
}

// recentGap is how long a gap in the archive is critical. The alert KingbusArchiveGap has the same limit.
const recentGap = 7 * 24 * time.Hour

// recovery adds what a point-in-time recovery lacks.
func (f *findings) recovery(c Cluster) {
	recovery, a := goals(health.Recovery), c.Archive
	if a == nil {
		f.warn(health.Finding{
			ID: "no_archive", Goals: recovery,
			Text: "there is no archive, so only the binlog on the nodes can be replayed",
			Next: "add `archive: URL` to the settings of each node, and restart one at a time: see docs/archive.md",
		})
		return
	}
	if lost := a.Incomplete; lost != nil {
		f.warn(health.Finding{
			ID: "archive_incomplete", Goals: recovery, About: health.AboutArchive, Brief: "objects are missing",
			Text:    fmt.Sprintf("it is incomplete: %s. Missing or corrupted objects: %d", lost.Last, lost.Objects),
			Command: "kingbus archive verify",
			Next:    "copy the objects back, or make a new backup: see docs/errant-transactions.md#corrupt-data",
		})
	}
	if a.Upkeep {
		f.warn(health.Finding{ID: "archive_upkeep", Goals: recovery, About: health.AboutArchive, Text: a.Error})
	} else if a.Error != "" {
		f.block(health.Finding{
			ID: "archive_fails", Goals: recovery, About: health.AboutArchive, Explained: c.Leaderless, Text: a.Error,
		})
	}
	for _, name := range a.Differs {
		f.block(health.Finding{
			ID: "archive_differs", Goals: recovery, About: health.AboutArchive,
			Text: "node " + name + " has another archive or none", Next: "give all nodes the same setting archive",
		})
	}
	f.access(a)
	f.backups(a.Backups, c.Source)
	if e := a.Expiring; e != nil {
		f.warn(health.Finding{
			ID: "archive_expiring", Goals: recovery, About: health.AboutArchive, Brief: "files expire soon",
			Text: "a shorter retention removes " + e.With("the files up to "+e.Newest) + " at " +
				e.At.UTC().Format(time.RFC3339),
			Next: "to keep them, undo the change before that time",
		})
	}
	for _, g := range a.Missing {
		f.warn(health.Finding{
			ID: "archive_gaps", Goals: recovery, About: health.AboutArchive, Brief: "files are missing",
			Text: fmt.Sprintf("files between %s and %s are missing: no moment from %s to %s can be restored",
				g.After, g.Before, g.From.UTC().Format(time.RFC3339), g.To.UTC().Format(time.RFC3339)),
			Command: "kingbus archive list", Next: "make a backup, if there is none from after the last gap",
			Mild: time.Since(g.To) >= recentGap,
		})
	}
	if a.Locked != nil {
		f.warn(health.Finding{
			ID: "archive_locked", Goals: recovery,
			Next: "give each restore `--archive URL`, and the key with `--archive-identity-file FILE`",
			Text: fmt.Sprintf("no node has the private key for %d files of the archive", a.Locked.Files),
		})
	}
}

// access adds the nodes that could not continue the archive as leaders.
func (f *findings) access(a *upload.Status) {
	for _, node := range a.Others {
		switch {
		case node.Access == nil:
			f.block(health.Finding{
				ID: "archive_access", Goals: goals(health.Recovery), Unknown: true,
				Text: "node " + node.Name + " has not shown that it can read the archive",
				Next: "check again in some seconds. If this lasts, check that its storage responds, and that the " +
					"archive has its first file",
			})
		case node.Access.Error != "" && (a.Error == "" || a.Upkeep):
			f.block(health.Finding{
				ID: "archive_access", Goals: goals(health.Recovery), About: health.AboutArchive,
				Brief: node.Name + " cannot read it",
				Text:  "node " + node.Name + " cannot read it: " + node.Access.Error,
				Next:  "fix that on " + node.Name + ". Nothing is archived while it leads",
			})
		}
	}
}

// cdc adds what tools such as Debezium lack.
func (f *findings) cdc(c Cluster) {
	cdc := goals(health.CDC)
	switch {
	case c.Reads == nil && c.OwnLogins:
	case c.Reads == nil:
		f.block(health.Finding{
			ID: "no_reads", Goals: cdc, Text: "this node forwards no reads of tables, which most CDC tools need",
			Next: "add reads-user and reads-password-file to the settings of each node, and restart one at a time. " +
				"`kingbus server prepare SOURCE` then creates that account: see docs/cdc.md#forward-reads",
		})
	case c.Reads.Error != "":
		f.block(health.Finding{
			ID: "reads_fail", Goals: cdc, About: health.AboutNode, Name: c.Node, Brief: "cannot forward reads",
			Text:      "it cannot forward reads: " + c.Reads.Error,
			Explained: c.Reads.Address == c.Source && !c.Facts.Linked,
			Next:      "if the account of reads-user is missing, `kingbus server prepare SOURCE` creates it",
		})
	case c.Reads.Checked.IsZero():
		f.block(health.Finding{
			ID: "reads_fail", Goals: cdc, Unknown: true, Text: "this node has not tried to forward reads yet",
			Next: "check again in some seconds",
		})
	case len(c.Reads.Readable) == 0:
		f.block(health.Finding{
			ID: "reads_no_select", Goals: cdc,
			Text: "the account of reads-user has no SELECT privilege at " + c.Reads.Address,
			Next: "GRANT SELECT to that account there. `kingbus server prepare SOURCE` grants it for all " +
				"databases. " + instance.UnloggedFirst,
		})
	}
	if !c.CDCAccount {
		f.block(health.Finding{
			ID: "no_cdc_account", Goals: cdc, Text: "no account of kingbus may read both the binlog and tables",
			Command: "kingbus user add cdc --privileges 'replication slave,replication client,select,reload'",
		})
	}
}

// slots adds the lost slots, and those whose consumer is down and that have used half of a limit.
func (f *findings) slots(all []slot.Status) {
	half := func(used, limit uint64) bool { return limit > 0 && used > limit/2 }
	for _, s := range all {
		switch {
		case s.Lost != "":
			f.block(health.Finding{
				ID: "slot_lost", Goals: goals(health.CDC), About: health.AboutSlot, Name: s.Name,
				Text: "it is lost: " + s.Lost, Command: "kingbus slot drop " + input.Shell(s.Name),
				Next: "its consumer may need a new snapshot; then create the slot again",
			})
		case !s.Connected && (half(s.HeldBytes, s.MaxBytes) || half(s.HeldSeconds, s.MaxSeconds)):
			f.warn(health.Finding{
				ID: "slot_filling", Goals: goals(health.CDC), About: health.AboutSlot, Name: s.Name,
				Text: "its consumer is not connected, and the slot has used more than half of its limit",
				Next: "start the consumer",
			})
		}
	}
}
