package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/archive/upload"
	"kingbus/internal/health"
	"kingbus/internal/input"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/readproxy"
	"kingbus/internal/semisync"
	"kingbus/internal/settings/slot"
	"kingbus/internal/source"
	"kingbus/internal/verdict"
)

// Cluster is what one node knows about its cluster.
type Cluster struct {
	Facts   verdict.Facts
	Summary verdict.Summary
	// Servers has no source if none is configured.
	Servers Servers
	// Leaderless means that the node knows no leader, so all else may be outdated.
	Leaderless bool
	Members    []cluster.MemberStatus
	// LinkError is why the leader does not receive the binlog, and LinkNext its next step.
	LinkError, LinkNext string
	// SemiSync is the status of the leader's link, or nil.
	SemiSync *semisync.Status
	// Acknowledges is false if semi-sync is off in the settings.
	Acknowledges bool
	// Retains means that a retention removes old binlog.
	Retains bool
	// CDCAccount means that an account may read the binlog and tables.
	CDCAccount bool
	// Upstream, Archive and Reads may be nil.
	Upstream *source.Upstream
	Archive  *upload.Status
	Reads    *readproxy.Status
	Slots    []slot.Status
}

// OfCluster returns the report for a cluster.
func OfCluster(c Cluster) Report {
	var f findings
	f.nodes(c)
	if c.Leaderless {
		f.block(health.Finding{
			ID: "no_leader", Goals: health.Goals(), Unknown: true, Text: "this node knows no leader",
			Next: cmp.Or(c.Summary.Writes.Next, "start the other nodes, or ask one of them with --admin"),
		})
		return f.report(nil)
	}
	if c.Servers.Source.Address == "" {
		f.block(health.Finding{
			ID: "no_source", Goals: health.Goals(), Text: "the cluster has no source",
			Command: "kingbus server prepare SOURCE REPLICA", Next: prepareLogin,
		})
	} else {
		f.link(c)
		f.acknowledgements(c)
		f.source(c.Servers.Source)
		f.candidates(c)
	}
	f.failover(c)
	f.recovery(c)
	f.cdc(c)
	f.agree(c.Summary)
	return f.report(map[health.Goal]string{
		health.NoLoss:   strings.Replace(c.Summary.Loss.Except, "except if it", "except if the source", 1),
		health.Failover: strings.TrimPrefix(c.Summary.Failover.Text, "automatic, "),
		health.Recovery: recoveryMeaning(c),
		health.CDC:      cdcMeaning(c.Reads),
	})
}

// recoveryMeaning returns the limits of a yes for point-in-time recovery.
func recoveryMeaning(c Cluster) string {
	text := c.Summary.Restorable.Text + ". It needs a backup of the data, which kingbus cannot check"
	if c.Archive != nil && len(c.Members) > 1 {
		text += ". Each node that is up can read the archive; writing to it was checked only on the leader"
	}
	return text
}

// cdcMeaning returns the limits of a yes for CDC.
func cdcMeaning(reads *readproxy.Status) string {
	const text = "forwarded reads were checked only on this node"
	if reads == nil || slices.Contains(reads.Readable, readproxy.Everything) {
		return text
	}
	return text + ". Their account may read only " + strings.Join(reads.Readable, ", ")
}

const prepareLogin = "the command asks for the password of root; --user names another administrator"

// nodes adds the warnings about the nodes.
func (f *findings) nodes(c Cluster) {
	voters := 0
	for _, m := range c.Members {
		if !m.Learner {
			voters++
		}
		switch {
		case !m.Self && !m.Up:
			f.warn(health.Finding{ID: "node_down", Text: "node " + m.Name + " is down", Next: "start it, or fix the network"})
		case m.Full:
			f.warn(health.Finding{
				ID: "disk_full", Text: "the disk of node " + m.Name + " is full",
				Next: verdict.FreeSpace,
			})
		}
	}
	if voters == 1 || voters == 2 {
		f.warn(health.Finding{
			ID: "few_nodes", Next: "add nodes until there are three: see docs/cluster.md",
			Text: fmt.Sprintf("the cluster has %s: while a node is down, replicas get nothing new, no failover "+
				"happens, and commits wait with semi-sync", []string{"a single node", "only two voters"}[voters-1]),
		})
	}
	if !c.Retains {
		f.warn(health.Finding{
			ID: "no_retention", Command: "kingbus config set retain-age=14d",
			Text: "no retention is set, so the disks fill up. With semi-sync, all commits then wait",
			Next: "retain-size limits the size: see docs/retention.md",
		})
	}
	if w := c.Summary.Writes; w.Code == verdict.WritesBlocked {
		f.warn(health.Finding{ID: "writes_blocked", Text: c.Summary.Headline + ": " + w.Text, Next: w.Next})
	}
}

// link adds what keeps the cluster from receiving the binlog.
func (f *findings) link(c Cluster) {
	readers := goals(health.Recovery, health.CDC)
	switch {
	case c.Facts.Stopped:
		f.block(health.Finding{
			ID: "stopped", Goals: goals(health.Failover, health.Recovery, health.CDC),
			Text:    "replication from the source is stopped, so kingbus has only earlier commits",
			Command: "kingbus source start",
		})
	case !c.Facts.Linked:
		f.block(health.Finding{
			ID: "not_connected", Goals: readers, Next: cmp.Or(c.LinkNext, "`kingbus source show` shows the connection"),
			Text: strings.TrimSuffix("kingbus does not receive the binlog, and has only earlier commits: "+
				verdict.Plain(c.LinkError), ": "),
		})
	case c.Upstream != nil && c.Upstream.Stale != "":
		f.block(health.Finding{ID: "stale_source", Goals: readers, Text: c.Upstream.Text(), Next: c.Upstream.NextStep})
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

// candidates adds what keeps each managed server from replacing the source.
func (f *findings) candidates(c Cluster) {
	if c.Facts.AcceptLoss {
		f.release(health.Failover, aboutSemiSync)
	}
	src := c.Servers.Source
	named := input.Shell(src.Address)
	if src.Managed {
		named = input.Shell(src.Name + "=" + src.Address)
	} else {
		f.block(health.Finding{
			ID: "not_managed", Server: src.Name, Goals: goals(health.Failover), Text: "it is not a managed server",
			Command: "kingbus server prepare " + named, Next: prepareLogin + addInstead,
		})
		// After this fix, a MariaDB stays read-only until kingbus manages it.
		if i := slices.IndexFunc(f.obstacles, func(o health.Finding) bool { return o.ID == "starts_writable" }); i >= 0 {
			f.obstacles = slices.Concat(f.obstacles[:i], f.obstacles[i+1:], f.obstacles[i:i+1])
		}
	}
	if len(c.Servers.Replicas) == 0 {
		f.block(health.Finding{
			ID: "no_replica", Goals: goals(health.Failover), Text: "no managed server could replace the source",
			Command: "kingbus server prepare " + named + " REPLICA",
			Next:    "REPLICA is the address of a replica, or of an empty MySQL" + addInstead,
		})
	}
	chosen := ""
	if c.Summary.Failover.Code == verdict.FailoverReady {
		chosen = c.Summary.Failover.To
	}
	f.replicas(c.Servers, chosen)
}

const addInstead = ". If the server has an account for kingbus, `kingbus server add NAME HOST` is enough"

// release removes a goal from some obstacles.
func (f *findings) release(goal health.Goal, which func(health.Finding) bool) {
	for i, found := range f.obstacles {
		if which(found) {
			f.obstacles[i].Goals = slices.DeleteFunc(found.Goals, func(g health.Goal) bool { return g == goal })
		}
	}
	f.obstacles = slices.DeleteFunc(f.obstacles, func(found health.Finding) bool { return len(found.Goals) == 0 })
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
	if c.Facts.Replaced {
		f.block(health.Finding{
			ID: "replaced", Goals: failover, Command: "kingbus server rejoin OLD_SOURCE",
			Text: "kingbus has already replaced a source within the last hour", Next: "first find out why it was lost",
		})
	}
	if !c.Facts.Auto {
		f.block(health.Finding{
			ID: "failover_off", Goals: failover, Text: "the setting failover is off",
			Command: "kingbus config set failover=auto",
		})
	}
}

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
	if a.Error != "" {
		f.block(health.Finding{ID: "archive_fails", Goals: recovery, Text: "the archive fails: " + verdict.Plain(a.Error)})
	}
	if len(a.Differs) > 0 {
		f.block(health.Finding{
			ID: "archive_differs", Goals: recovery, Next: "give all nodes the same setting archive",
			Text: "these nodes have another archive or none: " + strings.Join(a.Differs, ", "),
		})
	}
	f.access(a)
	if a.MissingFiles > 0 {
		f.warn(health.Finding{
			ID: "archive_gaps", Goals: recovery, Command: "kingbus archive list",
			Text: fmt.Sprintf("the archive lacks %d binlog files", a.MissingFiles),
			Next: "make a backup, if there is none from after the last gap",
		})
	}
	if a.Locked != nil {
		f.warn(health.Finding{
			ID: "archive_locked", Goals: recovery, Next: "give the key to `kingbus restore --archive URL`",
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
				Next: "check again in some seconds. If this lasts, check that its storage responds, that the archive " +
					"has its first file, and that the node runs 0.4.0 or later",
			})
		case node.Access.Error != "":
			f.block(health.Finding{
				ID: "archive_access", Goals: goals(health.Recovery),
				Text: "node " + node.Name + " cannot read the archive: " + verdict.Plain(node.Access.Error),
				Next: "fix that on " + node.Name + ". Nothing is archived while it leads",
			})
		}
	}
}

// cdc adds what tools such as Debezium lack.
func (f *findings) cdc(c Cluster) {
	cdc := goals(health.CDC)
	switch {
	case c.Reads == nil:
		f.block(health.Finding{
			ID: "no_reads", Goals: cdc, Text: "this node forwards no reads of tables, which most CDC tools need",
			Next: "add reads-user and reads-password-file to the settings of each node, and restart one at a time. " +
				"`kingbus server prepare SOURCE` then creates that account: see docs/cdc.md",
		})
	case c.Reads.Error != "":
		f.block(health.Finding{
			ID: "reads_fail", Goals: cdc, Text: "this node cannot forward reads: " + verdict.Plain(c.Reads.Error),
			Next: "if the account of reads-user is missing, `kingbus server prepare SOURCE` creates it",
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
			Next: "GRANT SELECT to that account there. `kingbus server prepare SOURCE` grants it for all databases",
		})
	}
	if !c.CDCAccount {
		f.block(health.Finding{
			ID: "no_cdc_account", Goals: cdc, Text: "no account of kingbus may read both the binlog and tables",
			Command: "kingbus user add cdc --privileges 'replication slave,replication client,select,reload'",
		})
	}
	for _, s := range c.Slots {
		if s.Lost != "" {
			f.block(health.Finding{
				ID: "slot_lost", Goals: cdc, Text: "slot " + s.Name + " is lost: " + s.Lost,
				Command: "kingbus slot drop " + input.Shell(s.Name),
				Next:    "its consumer may need a new snapshot; then create the slot again",
			})
		}
	}
}

// agree adds the verdict's reason for each goal that the verdict denies, and that has no obstacle yet.
func (f *findings) agree(s verdict.Summary) {
	add := func(goal health.Goal, id string, unknown bool, text, next string) {
		if answer := answerFor(goal, f.obstacles); answer == Yes || answer == Unknown && !unknown {
			f.block(health.Finding{ID: id, Goals: goals(goal), Unknown: unknown, Text: text, Next: next})
		}
	}
	if s.Loss.Code != verdict.LossNothing {
		add(health.NoLoss, "verdict_loss", s.Loss.Code != verdict.LossPossible, s.Loss.Text, s.Writes.Next)
	}
	switch code := s.Failover.Code; {
	case code == verdict.FailoverUnknown || code == verdict.FailoverSwitching:
		add(health.Failover, "verdict_failover", true, "failover: "+s.Failover.Text,
			cmp.Or(s.Failover.Next, "check again in some seconds"))
	case code != verdict.FailoverReady && code != verdict.FailoverFollow:
		add(health.Failover, "verdict_failover", false, "failover: "+s.Failover.Text, s.Failover.Next)
	}
	if s.Restorable.Code == verdict.RestorableNothing {
		add(health.Recovery, "verdict_restorable", true, s.Restorable.Text, "check again after the first commit")
	}
}
