package check

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/replication/readproxy"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/slot"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/archive/upload"
	"kingbus/test/kit/instancetest"
)

// protected returns a cluster that reaches all goals, without its summary.
func protected() Cluster {
	return Cluster{
		Facts: verdict.Facts{
			Auto: true, Linked: true, Managed: true, Candidate: "db2", Guarantee: &verdict.Guarantee{SemiSync: true},
		},
		Servers: Servers{
			Source:   Server{Name: "db1", Address: "db1:3306", Managed: true},
			Replicas: []Server{{Name: "db2", Address: "db2:3306", Managed: true}},
		},
		Members:  []cluster.MemberStatus{{Up: true}, {Up: true}, {Up: true}},
		SemiSync: &semisync.Status{Enabled: true, State: semisync.StateWaiting, Wanted: 1, Clients: 1},
		Archive:  &upload.Status{}, Reads: &readproxy.Status{Checked: time.Unix(1, 0), Readable: []string{"*.*"}},
		Source: "db1:3306", Acknowledges: true, Retains: true, CDCAccount: true,
	}
}

// brief returns the answers in the order of the goals, the obstacles, and the warnings.
func brief(r Report) string {
	var words []string
	for _, result := range r.Goals {
		words = append(words, string(result.Answer))
	}
	for _, list := range [][]health.Finding{r.Obstacles, r.Warnings} {
		words = append(words, "|")
		for _, f := range list {
			words = append(words, f.ID)
		}
	}
	return strings.Join(words, " ")
}

// judged returns the findings of a source with other variables.
func judged(variables string) health.Findings {
	st := instance.Of(instancetest.MySQL("").Set("binlog_row_metadata=FULL "+variables).Variables, false)
	return health.Judge(health.Case{State: st, Name: "db1"})
}

func lack(id string, effects health.Effect) health.Findings {
	return health.Findings{{ID: id, Goals: goals(health.Failover), Effects: effects}}
}

func withoutSemiSync(c *Cluster) {
	c.Facts.Guarantee = &verdict.Guarantee{Risks: []string{"off"}, Bypasses: []string{"off"}}
	c.Servers.Source.Findings = judged("rpl_semi_sync_source_enabled")[:1]
}

// briefAfter returns the report of a protected cluster after a change.
func briefAfter(change func(*Cluster)) string {
	c := protected()
	change(&c)
	c.Summary = verdict.Summarize(c.Facts, verdict.Situation{
		Binlog: verdict.Binlog{Oldest: time.Unix(1, 0), Newest: time.Unix(2, 0)},
	})
	return brief(OfCluster(c))
}

func TestOfCluster(t *testing.T) {
	for _, tc := range []struct {
		want   string
		change func(*Cluster)
	}{
		{"yes yes yes yes | |", func(*Cluster) {}},
		{"unknown unknown unknown unknown | no_leader |", func(c *Cluster) { c.Leaderless = true }},
		{"no no no no | no_source |", func(c *Cluster) { c.Source = "" }},
		{"yes yes yes yes | | few_nodes no_retention no_archive", func(c *Cluster) {
			c.Members, c.Retains, c.Archive = c.Members[:1], false, nil
		}},
		{"yes yes yes yes | | upgrade_held", func(c *Cluster) { c.Held = true }},
		{"yes yes yes yes | | rotation_unfinished", func(c *Cluster) { c.Rotating = []string{"kingbus_admin"} }},
		{"yes yes yes yes | | passwords_in_binlog", func(c *Cluster) { c.Exposure.Users = []string{"kingbus_admin"} }},
		{"unknown no no no | stopped verdict_loss | writes_blocked", func(c *Cluster) {
			c.Facts.Linked, c.Facts.Stopped = false, true
		}},
		{"unknown unknown no no | not_connected not_inspected | writes_blocked", func(c *Cluster) {
			c.Facts.Linked, c.Servers.Source.Error = false, "refused"
		}},
		// The source refuses new logins. The status and the check agree, with and without the leader's queries.
		{"yes unknown unknown unknown | not_inspected |", func(c *Cluster) { c.Servers.Source.Error = "denied" }},
		{"unknown unknown unknown unknown | not_inspected |", func(c *Cluster) {
			c.Servers.Source.Error, c.Facts.Unseen = "denied", true
		}},
		{"no no yes yes | semi_sync_plugin |", withoutSemiSync},
		{"no yes yes yes | semi_sync_plugin |", func(c *Cluster) { withoutSemiSync(c); c.Facts.AcceptLoss = true }},
		{"no unknown yes yes | semi_sync_plugin failover_follow |", func(c *Cluster) {
			withoutSemiSync(c)
			c.Facts.Auto, c.Facts.Follow = false, true
		}},
		{"no no yes yes | other_semi_sync_replica |", func(c *Cluster) { c.SemiSync.Clients = 2 }},
		{"no no yes yes | no_acknowledgements |", func(c *Cluster) { c.SemiSync.State = semisync.StateAside }},
		{"yes no no yes | gtid_mode |", func(c *Cluster) { c.Servers.Source.Findings = judged("gtid_mode=OFF") }},
		{"yes no yes yes | not_managed starts_writable |", func(c *Cluster) {
			c.Servers.Source.Managed, c.Servers.Source.Findings = false, lack("starts_writable", health.ClaimFailover)
		}},
		// No obstacle has a rule of its own here, so the verdict is quoted.
		{"no yes yes yes | verdict_loss |", func(c *Cluster) { c.Facts.Unimported = "db2" }},
		{"yes no yes yes | verdict_failover |", func(c *Cluster) { c.Facts.Unguarded = "why" }},
		{"yes unknown yes yes | verdict_failover |", func(c *Cluster) { c.Facts.Candidate = "" }},
		{"yes no yes yes | failover_paused |", func(c *Cluster) { c.Facts.Pause = 1 }},
		{"yes no yes yes | replaced failover_off |", func(c *Cluster) { c.Facts.Auto, c.Facts.Replaced = false, true }},
		// One fit replica is enough.
		{"yes yes yes yes | | not_inspected", func(c *Cluster) {
			c.Servers.Replicas = append(c.Servers.Replicas, Server{Name: "db3", Managed: true, Error: "refused"})
		}},
		{"yes no yes yes | not_inspected |", func(c *Cluster) { c.Servers.Replicas[0].Error = "refused" }},
		{"yes yes yes yes | | other_binlog_filter", func(c *Cluster) {
			c.Servers.Replicas[0].Findings = lack("other_binlog_filter", health.BlocksSwitchover)
		}},
		{"yes no yes yes | errant_transactions |", func(c *Cluster) { // the leader has not seen them yet
			c.Servers.Replicas[0].Findings = lack("errant_transactions", health.BlocksFailover)
		}},
		{"yes yes no no | stale_source |", func(c *Cluster) { c.Upstream = &source.Upstream{Stale: "it lags"} }},
		{"yes yes no yes | archive_fails archive_differs | archive_gaps", func(c *Cluster) {
			c.Archive = &upload.Status{Error: "denied", Differs: []string{"k2"}, Missing: []inspect.Gap{{}}}
		}},
		{"yes yes yes yes | | archive_incomplete archive_upkeep", func(c *Cluster) {
			c.Archive.Error, c.Archive.Upkeep, c.Archive.Incomplete = "denied", true, &upload.Incomplete{Objects: 1}
		}},
		{"yes yes yes yes | |", func(c *Cluster) { c.Archive.Backups = &backups.Summary{} }},
		{"yes yes no yes | backup_unusable backup_test_failed | backup_damaged backup_locked", func(c *Cluster) {
			c.Archive.Backups = &backups.Summary{Count: 2, Damaged: 1, Locked: 1, Test: &backups.Result{Failure: "x"}}
		}},
		{"yes yes yes yes | | backup_untested backup_old", func(c *Cluster) {
			ranges := []backups.Range{{From: time.Unix(1, 0)}}
			c.Archive.Backups = &backups.Summary{Count: 1, Ranges: ranges, Old: true, Untested: true}
		}},
		{"yes yes yes no | reads_no_select |", func(c *Cluster) { c.Reads.Readable = nil }},
		{"yes yes unknown yes | archive_access |", func(c *Cluster) {
			c.Archive.Others = []upload.Other{{Name: "k2"}}
		}},
		{"yes yes no yes | archive_access |", func(c *Cluster) {
			c.Archive.Others = []upload.Other{{Access: &upload.Access{}}, {Access: &upload.Access{Error: "denied"}}}
		}},
		{"yes yes yes no | reads_fail slot_lost |", func(c *Cluster) {
			c.Reads.Error, c.Slots = "denied", []slot.Status{{}}
			c.Slots[0].Lost = "too old"
		}},
	} {
		if got := briefAfter(tc.change); got != tc.want {
			t.Errorf("got  %s\nwant %s", got, tc.want)
		}
	}
}

// TestOnly: the answer and the findings are those of the selected goals.
func TestOnly(t *testing.T) {
	r := OfServers(Servers{Source: Server{Findings: judged("binlog_format=MIXED")}})
	for _, tc := range []struct {
		goals []health.Goal
		want  string
	}{
		{health.Goals(), "no: yes unknown yes no | binlog_format no_replica |"},
		{goals(health.NoLoss, health.Failover), "unknown: yes unknown | no_replica |"},
		{goals(health.Recovery), "yes: yes | |"},
	} {
		only := r.Only(tc.goals)
		if got := fmt.Sprint(only.Answer, ": ", brief(only)); got != tc.want {
			t.Errorf("%v: got %s, want %s", tc.goals, got, tc.want)
		}
	}
}

// TestLimitsOfYes: a yes says what was not checked.
func TestLimitsOfYes(t *testing.T) {
	c := protected()
	c.Reads.Readable = []string{"`shop`.*"}
	c.Summary = verdict.Summarize(c.Facts, verdict.Situation{
		Binlog: verdict.Binlog{Oldest: time.Unix(1, 0), Newest: time.Unix(2, 0)},
	})
	for goal, want := range map[health.Goal]string{
		health.Recovery: "checked only on the leader", health.CDC: "may read only `shop`.*",
	} {
		if got := OfCluster(c).Only(goals(goal)).Goals[0]; got.Answer != Yes || !strings.Contains(got.Text, want) {
			t.Errorf("%+v, want %q", got, want)
		}
	}
}

// TestUnusedCDC: CDC counts from the first sign of its use, and on request.
func TestUnusedCDC(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*Cluster)
		want   Answer
	}{
		"unused":           {func(*Cluster) {}, Yes},
		"without reads":    {func(c *Cluster) { c.Reads = nil }, Yes},
		"another goal":     {func(c *Cluster) { c.Facts.Auto = false }, No},
		"a locked account": {func(c *Cluster) { c.TableReaders = true }, No},
		"a slot":           {func(c *Cluster) { c.Slots = []slot.Status{{}} }, No},
		"reads fail":       {func(c *Cluster) { c.CDCAccount, c.Reads.Error = true, "denied" }, No},
	} {
		c := protected()
		c.CDCAccount = false
		tc.change(&c)
		c.Summary = verdict.Summarize(c.Facts, verdict.Situation{
			Binlog: verdict.Binlog{Oldest: time.Unix(1, 0), Newest: time.Unix(2, 0)},
		})
		if r := OfCluster(c); r.Answer != tc.want || r.Only(goals(health.CDC)).Answer != No {
			t.Errorf("%s: %s: %s", name, r.Answer, brief(r))
		}
	}
}
