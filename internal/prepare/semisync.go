package prepare

import (
	"fmt"
	"strconv"
	"time"

	"kingbus/internal/health"
	"kingbus/internal/semisync"
)

// The IDs of lacks that need a certain order.
const (
	idSemiSyncPlugin = "semi_sync_plugin"
	idSemiSync       = "rpl_semi_sync_source_enabled"
	idSemiSyncCount  = "rpl_semi_sync_source_wait_for_replica_count"
)

// semiSyncWords returns how the semi-sync plugin of the server calls the two roles. installed is
// false if the server lacks the plugin.
func (f *Facts) semiSyncWords() (source, replica string, installed bool) {
	_, modern := f.variables["rpl_semi_sync_source_enabled"]
	_, old := f.variables["rpl_semi_sync_master_enabled"]
	if modern || !old && f.Version.MySQLAtLeast(8, 0, 26) {
		return "source", "replica", modern
	}
	return "master", "slave", old
}

// semiSyncVariable returns the name of a variable of the plugin.
func (f *Facts) semiSyncVariable(suffix string) string {
	source, _, _ := f.semiSyncWords()
	return "rpl_semi_sync_" + source + "_" + suffix
}

// semiSyncOn reports whether commits wait for semi-sync replicas.
func (f *Facts) semiSyncOn() bool { return f.on(f.semiSyncVariable("enabled")) }

func (f *Facts) pluginLack(goals ...health.Goal) Lack {
	source, _, _ := f.semiSyncWords()
	return Lack{
		ID: idSemiSyncPlugin, Goals: goals, Text: "it lacks the semi-sync plugin",
		SQL: f.writing(fmt.Sprintf("INSTALL PLUGIN rpl_semi_sync_%s SONAME 'semisync_%[1]s.so'", source)),
	}
}

// semiSyncLacks returns the settings with which a source confirms commits that kingbus lacks.
func (f *Facts) semiSyncLacks() (lacks []Lack) {
	_, replica, installed := f.semiSyncWords()
	if !installed {
		lacks = append(lacks, f.pluginLack(health.NoLoss, health.Failover))
		f = f.with(map[string]string{f.semiSyncVariable("enabled"): "OFF", f.semiSyncVariable("timeout"): "10000"})
	}
	has := func(suffix string) string { return f.variables[f.semiSyncVariable(suffix)] }
	add := func(id, suffix, value, text string, goals ...health.Goal) {
		l := f.setting(f.semiSyncVariable(suffix), value, text, goals...)
		l.ID = id
		lacks = append(lacks, l)
	}
	ms, err := strconv.ParseUint(has("timeout"), 10, 64)
	if err == nil && ms < uint64(semisync.Forever.Milliseconds()) {
		add("rpl_semi_sync_source_timeout", "timeout", "4294967295", fmt.Sprintf("semi-sync waits for only %s, and "+
			"then confirms commits without kingbus", time.Duration(ms)*time.Millisecond), health.NoLoss, health.Failover)
	}
	if has("wait_no_"+replica) == "OFF" {
		add("rpl_semi_sync_source_wait_no_replica", "wait_no_"+replica, "ON",
			"semi-sync does not wait while kingbus is not connected", health.NoLoss, health.Failover)
	}
	if has("wait_point") == "AFTER_COMMIT" {
		add("rpl_semi_sync_source_wait_point", "wait_point", "AFTER_SYNC",
			"its sessions see transactions before kingbus has them", health.NoLoss)
	}
	if f.semiSyncOn() {
		return lacks
	}
	if count := has("wait_for_" + replica + "_count"); count != "" && count != "1" {
		add(idSemiSyncCount, "wait_for_"+replica+"_count", "1",
			"semi-sync would wait for "+count+" replicas, and kingbus counts as one", health.NoLoss, health.Failover)
	}
	add(idSemiSync, "enabled", "ON", "semi-sync is off, so it confirms commits that kingbus lacks", health.NoLoss, health.Failover)
	last := &lacks[len(lacks)-1]
	last.SQL, last.Next = []string{f.enableSemiSync()}, "let kingbus follow it first; until then, the statement fails"
	return lacks
}

// enableSemiSync returns the statement that turns semi-sync on. Commits would hang without a
// semi-sync replica, so the statement fails then.
func (f *Facts) enableSemiSync() string {
	schema := "performance_schema"
	if f.Version.MariaDB {
		schema = "information_schema"
	}
	return f.set(f.semiSyncVariable("enabled"), fmt.Sprintf("(SELECT IF(variable_value > 0, 'ON', "+
		"'ON before kingbus is connected') FROM %s.global_status WHERE variable_name = '%s')",
		schema, f.semiSyncVariable("clients")))
}

// replicaSemiSyncLacks returns what a replica needs to have semi-sync once it is the source.
func (f *Facts) replicaSemiSyncLacks() []Lack {
	_, _, installed := f.semiSyncWords()
	switch {
	case !installed:
		return []Lack{f.pluginLack(health.Failover)}
	// A MariaDB starts with semi-sync, and kingbus turns it off. At a former source, which has no
	// channel, the statement would confirm the commits that wait.
	case f.semiSyncOn() && !f.Version.MariaDB && f.channel != nil:
		l := f.setting(f.semiSyncVariable("enabled"), "OFF",
			"it waits for semi-sync replicas of its own, which can stop its replication", health.Failover)
		l.ID = "semi_sync_at_replica"
		return []Lack{l}
	}
	return nil
}
