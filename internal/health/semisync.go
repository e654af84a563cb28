package health

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/wire"
)

// Forever is the smallest rpl_semi_sync_source_timeout that counts as waiting forever.
const Forever = 24 * time.Hour

// The timeout and the wait point of strict semi-sync.
const endless, afterSync = "4294967295", "AFTER_SYNC"

// timeoutOf returns a timeout of semi-sync, and at most Forever.
func timeoutOf(milliseconds string) time.Duration {
	ms, err := strconv.ParseUint(milliseconds, 10, 32)
	if err != nil {
		return Forever
	}
	return min(time.Duration(ms)*time.Millisecond, Forever)
}

func noSemiSyncPlugin(c *Case) Findings {
	source, _, installed := c.SemiSyncWords()
	f := Finding{
		Text: "it lacks the semi-sync plugin",
		SQL:  c.Writing(fmt.Sprintf("INSTALL PLUGIN rpl_semi_sync_%s SONAME 'semisync_%[1]s.so'", source)),
	}
	if c.Source != nil && !c.Source.SemiSync {
		f.spares = promotion
	}
	return when(!installed, f)
}

func semiSyncTimeout(c *Case) Findings {
	name := c.SemiSyncVariable("timeout")
	wait := timeoutOf(c.Variables[name])
	if _, _, installed := c.SemiSyncWords(); !installed {
		wait = 10 * time.Second // the default of the plugin
	}
	return when(wait < Forever,
		c.setting(name, endless, fmt.Sprintf("the source waits for an acknowledgement for only %s (%s)", wait, name)))
}

func semiSyncNoWait(c *Case) Findings {
	name := c.SemiSyncVariable("wait_no_replica")
	return when(
		c.Off(name),
		c.setting(name, "ON", "the source does not wait while kingbus is not connected ("+name+")"),
	)
}

func semiSyncWaitPoint(c *Case) Findings {
	name := c.SemiSyncVariable("wait_point")
	text := fmt.Sprintf("other sessions see transactions before kingbus has them (%s = %s)", name, c.Variables[name])
	return when(c.Has(name) && c.Variables[name] != afterSync, c.setting(name, afterSync, text))
}

func semiSyncCount(c *Case) Findings {
	name := c.SemiSyncVariable("wait_for_replica_count")
	return when(!c.SemiSync && c.Has(name) && c.Variables[name] != "1",
		c.setting(name, "1", "semi-sync would wait for "+c.Variables[name]+" replicas, and kingbus counts as one"))
}

// tooEarly is an invalid value, which the server repeats in its error.
const tooEarly = "ON before kingbus is connected"

// NoSemiSyncReplica reports whether the statement that turns semi-sync on has failed for want of a replica.
func NoSemiSyncReplica(err error) bool {
	refusal, is := errors.AsType[*wire.Error](err)
	return is && refusal.Code == wire.ErWrongValueForVar && strings.Contains(refusal.Message, tooEarly)
}

func semiSyncOff(c *Case) Findings {
	name, schema := c.SemiSyncVariable("enabled"), "performance_schema"
	if c.MariaDB() {
		schema = "information_schema"
	}
	f := c.setting(name, "ON", "semi-sync is off at the source ("+name+")")
	// Commits would hang without a semi-sync replica, so the statement fails then.
	f.SQL = []string{c.Set(name, fmt.Sprintf("(SELECT IF(variable_value > 0, 'ON', '"+tooEarly+"') "+
		"FROM %s.global_status WHERE variable_name = '%s')", schema, c.SemiSyncVariable("clients")))}
	f.Next = "let kingbus follow it first; until then, the statement fails"
	return when(!c.SemiSync, f)
}

// semiSyncAtReplica leaves out a MariaDB: it starts with semi-sync, and kingbus turns that off. It also leaves
// out a former source, which has no channel: the statement would confirm the commits that wait.
//
// A replica stays a candidate if its own replicas acknowledge, or if its wait ends within an attempt of a failover.
// One that waits longer can be promoted only while it has nothing to apply.
func semiSyncAtReplica(c *Case) Findings {
	f := c.setting(c.SemiSyncVariable("enabled"), "OFF",
		"it waits for semi-sync replicas of its own, which can stop its replication")
	if !c.Unacknowledged || timeoutOf(c.Variables[c.SemiSyncVariable("timeout")]) < time.Minute {
		f.spares = ClaimFailover | promotion
		return when(c.SemiSync && !c.MariaDB() && c.Channel != nil, f)
	}
	f.Text = "its applier cannot commit, because it waits for semi-sync replicas of its own, and has too few"
	if c.Lacks(c.Stored).IsEmpty() {
		f.spares = promotion
	}
	return Findings{f}
}
