package formats

import "strings"

// HoldEnv is the environment variable with which a cluster keeps its data format in an upgrade. It lacks the prefix
// of the settings, because an unknown variable with that prefix stops an older node.
const HoldEnv = "HOLD_DATA_FORMAT"

// HoldKey is the setting with the last format that was held.
const HoldKey = "held-format"

// Finish is the advice for everything that waits for a newer format.
const Finish = "finish the upgrade (if it is held, with `kingbus upgrade finish`)"

// Waiting returns what a cluster of a format lacks, although all nodes have this release. Protections come first.
func Waiting(format uint16) (out []string) {
	for _, feature := range []struct {
		since uint16
		text  string
	}{
		{8, "all that docs/upgrade-steps.md#while-versions-are-mixed lists for older nodes"},
		{Drain, "the wait of a switchover for the running statements of applications"},
		{Stopping, "the handover before a planned stop of the source"},
		{AwaitedSource, "the wait for a stopped source if applications cannot log in to its replica"},
		{RelaxedSyncs, "distrust of a server that has crashed with relaxed syncs"},
		{HiddenErrant, "the record of errant transactions that a MariaDB hides"},
		{Interrupted, "the restart of a replica after its failed promotion"},
		{Scheduler, "the start of the event scheduler at a new source"},
		{LeaderStarts, "the options that keep the shutdown of a MariaDB replica from hanging"},
		{Heard, "the automatic failover of a source that returns from a power loss with a short binlog"},
		{ArchivedClock, "the source's clock in the archive"},
		{Filtered, "the record of a replication filter that was removed"},
		{Drifts, "the lasting record of a failed backup test, and the preference for backups of known servers"},
		{Differences, "the record of `kingbus server compare`, and the finding about different rows"},
		{ArchivedNodes, "the settings of the nodes in the archive, for `kingbus recover --init`"},
		{ServerSettings, "the settings of the servers in the archive, for their snapshots"},
		{FinalArchive, "the record of `kingbus server leave` that the archive ends on purpose"},
	} {
		if feature.since > format {
			out = append(out, feature.text)
		}
	}
	for _, v := range Variables() {
		if v.Since > format {
			out = append(out, "the cluster's setting "+v.Key())
		}
	}
	return out
}

// Key returns the name that one of kingbus's own variables has as a setting.
func (v Variable) Key() string {
	return strings.ReplaceAll(strings.TrimPrefix(v.Name, "kingbus_"), "_", "-")
}
