package health

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/instance"
)

// This file has the tests of replication channels.

func sourceChannels(c *Case) (all Findings) {
	for _, channel := range append([]instance.Channel{c.Channel}, c.Others...) {
		from := net.JoinHostPort(channel["Source_Host"], channel["Source_Port"])
		all = append(all, when(channel != nil && !c.ReadOnly, Finding{
			Text: "it has a replication channel from " + from + ", which the next source will not have",
			Next: "if it is a leftover, run " + strings.Join(c.RemoveChannel(channel.Name()), "; "), Detail: from,
		})...)
	}
	return all
}

// sourceChannelRuns: a MariaDB refuses a new gtid_slave_pos while any of its channels runs.
func sourceChannelRuns(c *Case) (all Findings) {
	for _, channel := range c.Source.Others {
		name, t := instance.Literal(channel.Name()), channel.Threads()
		all = append(all, when(c.Source.MariaDB() && (t.Receiving || t.Applying), Finding{
			Text: "the source could not become a replica, because its replication channel " + name + " runs",
			Next: "run STOP SLAVE " + name + " on the source", Detail: name,
		})...)
	}
	return all
}

func otherChannels(c *Case) (all Findings) {
	for _, channel := range c.Others {
		name := instance.Literal(channel.Name())
		f := Finding{
			Text: "it has another replication channel, " + name + ", and a source must have none",
			SQL:  c.RemoveChannel(channel.Name()), Next: "or choose another replica",
		}
		if channel.IsTrial() { // it has applied nothing, and a promotion removes it
			f.spares = BlocksFailover
		}
		all = append(all, f)
	}
	return all
}

func replicationDelay(c *Case) Findings {
	sql := []string{
		"STOP REPLICA SQL_THREAD FOR CHANNEL ''", "CHANGE REPLICATION SOURCE TO SOURCE_DELAY = 0 FOR CHANNEL ''",
		"START REPLICA SQL_THREAD FOR CHANNEL ''",
	}
	if c.MariaDB() || !c.Manageable() {
		sql = []string{"STOP SLAVE", "CHANGE MASTER TO MASTER_DELAY = 0", "START SLAVE"}
	}
	return when(c.Channel.Delay() > 0, Finding{
		Text: "it replicates with a delay of " + c.Channel["SQL_Delay"] + " s", SQL: sql,
		Next: "or keep the delay, choose another replica, and " + c.exclude(),
	})
}

func skipsErrors(c *Case) (all Findings) {
	for _, v := range [][2]string{{"replica_skip_errors", "OFF"}, {"replica_exec_mode", "STRICT"}} {
		name := c.Spelled(v[0])
		has := name + " = " + c.Variables[name]
		all = append(all, when(c.Variables[name] != "" && c.Variables[name] != v[1], Finding{
			Text: "its applier ignores errors (" + has + "), so its data may differ from those of the source",
			Next: "remove that setting. " + c.compareAdvice(""), Detail: has,
		})...)
	}
	return all
}

// outOfOrder is MariaDB's ER_GTID_STRICT_OUT_OF_ORDER.
const outOfOrder = "1950"

// replaceData returns the advice for a managed replica whose rows are wrong.
func (c *Case) replaceData() string {
	if c.MariaDB() {
		return "replace its data as in docs/errant-transactions.md"
	}
	return "replace its data with `" + c.rejoin() + " --rebuild --force-copy`"
}

func notReplicating(c *Case) Findings {
	f := Finding{Text: "it does not replicate", SQL: []string{"START REPLICA"}}
	if !c.Manageable() {
		f.SQL = []string{"START SLAVE"}
	}
	hidesFilters := !c.MariaDB() && c.Channel.Own() && c.Channel.RelayLogUnopened()
	if c.Final && c.Lacks(c.Stored).IsEmpty() && !hidesFilters {
		f.spares = BlocksFailover
	}
	switch t := c.Channel.Threads(); {
	case c.Replicating, t == nil && c.Harm != nil, c.Rewinding != "": // another rule has the fix
		return nil
	case t == nil && c.Rejoining:
		f.SQL, f.Next = nil, rejoinsByItself
	case t == nil && c.Managed:
		f.SQL, f.Command, f.Next = nil, c.rejoin(), "it must have a copy of the data"
	case t == nil:
		f.SQL, f.Next = nil, "`kingbus server prepare` copies the data to an empty MySQL. If it has a copy of the "+
			"data, `kingbus server rejoin` makes it a replica"
	case c.Managed && c.Channel.Own() && c.Channel.RelayLogUnreadable():
		f.Text += ": its applier cannot read the relay log (" + cmp.Or(
			t.ApplierError,
			"a file is missing or torn",
		) + ")"
		f.SQL, f.Command = nil, c.rejoin()
		f.Next = "that fetches the relay log again, if kingbus has its transactions. If the error returns, " +
			"find its cause in the server's error log"
		if c.Channel.DelayLost() {
			f.Next = "if it had a delay, that is lost: first run RESET REPLICA, and set the delay again"
		}
	case c.MariaDB() && c.Channel["Last_SQL_Errno"] == outOfOrder && !c.Surplus.IsEmpty() && c.Managed:
		f.Text += ": gtid_strict_mode has stopped its applier, because it has the errant transactions " +
			ErrantText(c.Surplus)
		f.SQL, f.Command = nil, c.rejoin()+" --rewind"
		f.Next = "that saves and removes them. At a replica, run statements such as FLUSH only after " +
			"SET sql_log_bin = 0"
	case t.ApplierError != "":
		f.Text += ": its applier has stopped with " + t.ApplierError
		f.Next = "first find the cause with SHOW REPLICA STATUS and in its error log, and remove it"
		if c.Managed {
			f.Next += ". If that is not possible, " + c.replaceData()
		}
	case c.Managed && c.Channel.Own() && c.Channel.Denied():
		f.Text += ": the nodes refuse its login (" + t.ReceiverError + ")"
		f.SQL, f.Command, f.Next = nil, c.rejoin(), "that gives it a new password"
	case !t.Receiving && t.ReceiverError != "":
		f.Text, f.Next = f.Text+": its receiver has stopped: "+t.ReceiverError, "remove the cause first"
	case t.Receiving:
		f.Text += ": its applier was stopped"
	case t.Applying:
		f.Text += ": its receiver was stopped"
	case c.Channel.Own() && c.SemiSync && LeaderStarts(c.State):
		f.Text += ": its replication has not started yet"
		f.Next = "the leader does that within 10 s, unless you have run STOP SLAVE, or failover is follow"
	default:
		f.Text += ": its replication was stopped"
	}
	return Findings{f}
}

// The lags from which a wait of the applier counts.
const (
	lockedLag  = 5 * time.Second
	blockedLag = 30 * time.Second
	// longLag ends the promise of a failover. One attempt waits for a minute.
	longLag = 10 * time.Minute
)

// serverLocked takes SUPER as a sign of SYSTEM_USER, because the account cannot see dynamic privileges.
func serverLocked(c *Case) Findings {
	b := c.Block
	if b.Lock == "" || !b.Lasting && c.Channel.Lag() < lockedLag {
		return nil
	}
	f := Finding{
		Text: "it is blocked by " + b.String(), spares: ClaimFailover,
		Next: "a failover ends that session. For a switchover, wait for it, or end it with KILL",
	}
	holders := b.Sessions
	if !b.Certain {
		holders = holders[:1]
	}
	if !c.MariaDB() && len(c.Grants.Missing("SYSTEM_USER")) > 0 &&
		slices.ContainsFunc(holders, func(s instance.Session) bool { return s.Super }) {
		f.spares, f.Next = 0, "wait for that session, or end it with KILL. To end it in a failover, kingbus needs "+
			"GRANT SYSTEM_USER ON *.* TO "+c.Account
	}
	if b.Lacks != "" {
		f.Next += ". To see which session has a lock, kingbus needs " + b.Lacks
	}
	return Findings{f}
}

func applierBlocked(c *Case) Findings {
	f := Finding{
		Text:   fmt.Sprintf("its applier waits for a %s, and is %s behind", c.ApplierLock, c.Channel.Lag()),
		Next:   "a failover first ends the session with the lock, such as a backup, and then waits for the applier",
		spares: ClaimFailover,
	}
	if c.Knows(instance.Locks) && c.Block.Lock == "" {
		f.spares, f.Next = 0, "kingbus sees no session that it could end: check SHOW PROCESSLIST and XA RECOVER"
	}
	return when(c.ApplierLock != "" && c.Channel.Lag() >= blockedLag, f)
}

func applierLag(c *Case) Findings {
	return when(c.Channel.Lag() >= longLag, Finding{
		Text: fmt.Sprintf("its applier is %s behind, and a failover would wait for it", c.Channel.Lag()),
		Next: "if the lag does not fall, check its load and replica_parallel_workers",
	})
}
