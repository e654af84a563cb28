// Package formats declares the data formats, and the records that nodes of different releases
// share: the settings of the cluster, the reports between nodes, and the objects of the archive.
// Each Record names the data format that introduced it, and the formats that added fields to it.
//
// The Go type of a record belongs to the package that uses it. A test in that package compares the
// type with the recorded fields of each format: see test/kit/formattest. docs/format/records.md is
// generated from the declarations, and says how to add a field.
package formats

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Kind is where a record is kept or sent.
type Kind string

// The kinds of records.
const (
	// Setting is a value in the settings of the cluster. Nodes ignore unknown keys, but may refuse a
	// value with an unknown field.
	Setting Kind = "setting"
	// Report is a part of the reports between nodes. Nodes ignore unknown parts and fields.
	Report Kind = "report"
	// Object is an object in the archive. Readers ignore unknown fields of its JSON.
	Object Kind = "object"
)

// Record declares one JSON value.
type Record struct {
	Kind Kind
	// Name is the key of a setting, the name of a section, or the directory in the archive. If it
	// ends with a slash, it is a prefix.
	Name string
	// Since is the data format of the first release that had the record.
	Since uint16
	// Later are the fields that came after Since, with their formats. Dots separate the names of
	// nested fields. A setting has only top-level fields here.
	Later map[string]uint16
	// Doc describes the record for docs/format/records.md.
	Doc string
}

// MixedKeys is the data format from which an archive can be encrypted for both kinds of keys of age.
const MixedKeys = 13

// NotifyURLsKey is the setting with the addresses for notifications, from the data format NotifyURLs on.
const (
	NotifyURLsKey = "notify-urls"
	NotifyURLs    = 13
)

// MaintenanceKey is the setting with the machine that is in maintenance, and RemovedNodesKey that with the secrets of
// removed nodes. Both exist from the data format Maintenance on.
const (
	MaintenanceKey  = "maintenance"
	RemovedNodesKey = "removed-nodes"
	Maintenance     = 13
)

// HeardKey is the setting with the last sign of life of an idle source that skips the sync of its binlog.
const HeardKey = "heard"

// CAFilesKey is the setting that says where the machines of the servers have the cluster's CA.
const CAFilesKey = "ca-files"

// AuthoritiesKey is the setting with the CAs that may renew pinned keys, and ExpectedKey that with the certificate
// which applications expect.
const (
	AuthoritiesKey = "server-cas"
	ExpectedKey    = "expected-certificate"
)

// SlotPrefix is the prefix of the keys of slots. The name of the slot follows it.
const SlotPrefix = "slots/"

// TokenPrefix is the prefix of the keys of named tokens.
const TokenPrefix = "api-token/"

// SharedTokensKey is the setting that says which shared tokens are valid.
const SharedTokensKey = "shared-tokens"

// RewindFilePrefix is the prefix of the only settings with row values. The archive does not get them.
const RewindFilePrefix = "rewind-file/"

// Records returns all declarations.
func Records() []Record {
	return slices.Concat(settings(), incidentSettings(), reports(), failoverReports(), objects())
}

func settings() []Record {
	return []Record{
		{
			Setting, "account/", 2, map[string]uint16{"replay": 5, "tables": 8, "reads_login": 8, "retained": 8},
			"an account, by `USER@HOST`",
		},
		{
			Setting, "source", 2, map[string]uint16{"compression": 3, "zstd_level": 3, "left": 11},
			"the source to follow",
		},
		{Setting, VariablesKey, 2, nil, "the values of the [variables](#variables), by name"},
		{Setting, "reads/", 3, nil, "the privileges of an account for forwarded reads, by `USER@HOST`"},
		{Setting, "source-public-key", 3, nil, "the fingerprint of the source's TLS key"},
		{Setting, SlotPrefix, 3, nil, "a slot, by name"},
		{Setting, "server/", 3, map[string]uint16{"unguarded": 5, "priority": 7}, "a managed server, by name"},
		{Setting, "fence/", 3, nil, "`true` for a managed server that must become read-only once it answers"},
		{
			Setting, "switch", 3,
			map[string]uint16{"lock_out": 5, "older": 5, "awaits_copy": 10},
			"the current or last switchover or failover",
		},
		{Setting, "events", 5, nil, "whether each scheduled event of the source is enabled, by name"},
		{Setting, "scheduler", 9, nil, "that the source runs events, and where kingbus starts the scheduler"},
		{Setting, "started/", 5, nil, "what the configuration of a managed MariaDB lacks, by name"},
		{Setting, "chain", 7, nil, "the replication channels of a managed source, and whether it accepts writes"},
		{Setting, "channel/", 7, nil, "the options of the replication channel of a managed server, by name"},
		{Setting, "archive", 5, nil, "the progress of the archive"},
		{Setting, "semi-sync", 6, nil, "`acknowledge`, or `aside` if the source has semi-sync replicas of its own"},
		{
			Setting, "guarantee", 6,
			map[string]uint16{"lapsed": 7},
			"whether a managed source confirms commits only after kingbus has them",
		},
		{Setting, "upstream", 6, nil, "why the source may lack transactions of the servers from which it replicates"},
		{Setting, "shutdown", 6, nil, "a shutdown of the source, until kingbus has caught up with it again"},
		{Setting, "attended", 6, nil, "the automatic failover after which an operator has rejoined a server"},
		{Setting, "failovers", 7, nil, "the automatic failovers of the hour before the last one"},
		{Setting, "delay/", 7, nil, "the replication delay of a managed server during its rebuild, by name"},
		{
			Setting, "failover-pause", 7,
			map[string]uint16{"server": 11, "why": 11, "unseen": 11},
			"how long automatic failover is still paused, and for which stop of the source",
		},
		{Setting, "replica-nodes", 7, nil, "the present and former addresses of nodes that replicas may know"},
		{
			Setting, "journal/", 6, map[string]uint16{"servers": 10, "change": 10},
			"an event that `kingbus events` lists, by a rising number",
		},
		{Setting, SeenBackupsKey, 10, nil, "the archive in which a leader has seen backups, and when they vanished"},
		{Setting, NotifiedKey, 9, nil, "the events and conditions that the webhook has accepted"},
		{Setting, NotifyURLsKey, NotifyURLs, nil, "the secret addresses of the webhook and of the heartbeat"},
		{Setting, HoldKey, 9, nil, "the last data format that was [held](../upgrade.md) in an upgrade"},
		{Setting, "own-files", 6, nil, "the lowest number for a binlog file that kingbus numbers itself"},
		{Setting, "recovered", 12, nil, "the GTIDs that the binlog had after the last recovery of the cluster"},
		{Setting, "forced", 6, nil, "the last failover that may replace a source which answers"},
		{
			Setting, "archive-limits", 6,
			map[string]uint16{"applied_long_term": LongTerm, "waiting_long_term": LongTerm},
			"the retention that applies to the archive, and a shorter one that waits",
		},
		{Setting, "archive-recipients", 6, nil, "the public keys for which the archive is encrypted"},
		{Setting, "imports", 6, nil, "the GTIDs that sources have got without a binlog, as from a dump"},
		{Setting, NeedsKey, 8, nil, "when the source has got tablespaces or plugins that stop the replay of a backup"},
		{Setting, StopsKey, 9, nil, "the statements and incidents in the binlog that stop the replay of a backup"},
		{Setting, DriftsKey, Drifts, nil, "the servers whose rows have differed in a backup test, and until when"},
		{Setting, "password/", 7, nil, "the present and the next password from a rotation, by user"},
		{Setting, UnloggedPasswordsKey, 12, nil, "the accounts whose password is in no binlog"},
		{Setting, "token/", 6, nil, "a [join token](token.md), by its hash"},
		{
			Setting, TokenPrefix, 8, nil,
			"a [named token](../security.md#named-tokens) with the SHA-256 of its secret, by name",
		},
		{Setting, SharedTokensKey, 8, nil, "which shared tokens are valid: `on`, `read-only` or `off`"},
		{Setting, LoopbackKey, 9, nil, "`true` if `loopback-clients=auto` means `avoid`, as in a new cluster"},
		{Setting, PermissionsKey, 12, nil, "the open defaults that apply after a downgrade to data format 12"},
		{Setting, "server-key/", 7, nil, "the fingerprints of a server's present and next TLS key, by `HOST:PORT`"},
		{Setting, ServerSettingsKey, 12, nil, "the variables that the snapshots of each server need"},
		{Setting, CAFilesKey, 12, nil, "where the machines of the servers have the cluster's CA"},
		{Setting, AuthoritiesKey, 12, nil, "the CAs of the site that may renew the pinned keys of servers"},
		{Setting, ExpectedKey, 12, nil, "what applications may have verified at the source, for the next one"},
	}
}

// incidentSettings are the settings about incidents and their repair.
func incidentSettings() []Record {
	return []Record{
		{Setting, "emergency", 7, nil, "an emergency without a majority, until kingbus protects the source again"},
		{Setting, MaintenanceKey, Maintenance, nil, "the machine that `kingbus maintenance` has made safe to restart"},
		{Setting, RemovedNodesKey, Maintenance, nil, "hashes of the secrets that removed nodes had, by name"},
		{Setting, "gaps", 13, nil, "the places at which the source has purged files that kingbus had not read"},
		{Setting, "accepted", 7, nil, "the findings that operators have accepted"},
		{Setting, "shut-out", 8, nil, "the accounts of applications that each managed server lacks or has locked"},
		{Setting, "switch-terms", 7, nil, "what a switch overrules, and whether its server was stopped"},
		{
			Setting, "former/", 7, map[string]uint16{"pos": 8, "doubts": 8, "fenced": 8},
			"how a replaced source has ended, until it is a replica, by name",
		},
		{Setting, "interrupted/", 9, nil, "`true` for a replica that a failed promotion may have stopped"},
		{Setting, HeardKey, 11, nil, "the last sign of life of an idle source that skips the sync of its binlog"},
		{Setting, SourceValuesKey, 12, nil, "the source's time zone, `sql_mode`, character set and collation"},
		{Setting, "stopping/", 9, nil, "the last process of a server that has announced its stop, by name"},
		{Setting, "crashed/", 8, nil, "the tables without transactions of a former source that has crashed, by name"},
		{
			Setting, "rewind/", 7, map[string]uint16{"unseen": 8, "archived": 8, "copies": 8},
			"the plan and the step of a rewind or an automatic rebuild, by its number",
		},
		{Setting, RewindFilePrefix, 7, nil, "the transactions of a rewind, as a binlog file in gzip"},
		{Setting, "rewound", 7, nil, "the GTIDs that rewinds have removed"},
		{
			Setting, UnsyncedKey, 7, map[string]uint16{"copy_files": 10},
			"the servers that skip syncs, or have restarted meanwhile",
		},
		{
			Setting, RelaxedKey, 9, map[string]uint16{"own": 10},
			"the servers that have relaxed syncs, or have crashed with them",
		},
		{
			Setting, PartialKey, 8, map[string]uint16{"copy_files": 10},
			"the servers that have replicated with table grants",
		},
		{Setting, FilteredKey, 11, nil, "the replicas that have had a replication filter"},
		{Setting, HiddenKey, 9, nil, "the MariaDB servers whose GTID state hides errant transactions"},
		{Setting, DifferencesKey, 11, nil, "the pairs of servers whose rows have differed in a comparison"},
		{Setting, DistrustKey, 12, nil, "all reasons why servers may have wrong rows, with their intervals"},
		{Setting, EndedRecordPrefix, EndedRecords, nil, "an ended record of `distrust`, by a hash of its content"},
		{Setting, "ddl-read", 12, nil, "how far the leader has looked for DDL that makes tables suspect"},
		{Setting, LateKey, 12, nil, "the transactions of a MariaDB that have arrived long after their time"},
		{Setting, LateReadKey, 12, nil, "how far the leaders have looked for such transactions"},
		{Setting, "copying/", 12, nil, "the copy that a managed server is getting, by name"},
		{Setting, "compared/", 11, nil, "the last comparison of a managed server with the source, by name"},
		{Setting, CompareTimerKey, 12, nil, "the last success and the last failure of regular comparisons"},
		{Setting, CompareLoginKey, LeaderCompares, nil, "the account with which the leader compares suspect tables"},
		{Setting, SettlingKey, LeaderCompares, nil, "the tables that the leader has finished, postponed or must skip"},
		{Setting, LacksKey, 12, nil, "the variables, accounts, plugins and events that servers lack of a source"},
		{Setting, "unverified/", 7, nil, "why the last copy to a managed server may lack rows, by name"},
		{
			Setting, "histories", Histories,
			map[string]uint16{"skipped": 7},
			"how each [history](../source.md#begin-a-new-history) differs from the previous one",
		},
	}
}

// DistrustKey is the setting with the table of package distrust. The archive has a copy, for backups and restores.
const DistrustKey = "distrust"

// EndedRecordPrefix is the prefix of the keys that hold the ended records of that table, from the data format
// EndedRecords on.
const (
	EndedRecordPrefix = "distrust-ended/"
	EndedRecords      = 13
)

// The prefixes of the keys about a managed server that the table of DistrustKey follows. The server's name comes next.
const (
	ServerPrefix     = "server/"
	UnverifiedPrefix = "unverified/"
	CrashedPrefix    = "crashed/"
)

// UnsyncedKey is the setting with the servers that skip syncs. The archive has a copy, for backups.
const UnsyncedKey = "unsynced"

// RelaxedKey is the setting with the servers that have relaxed syncs. The archive has a copy, for backups.
const RelaxedKey = "relaxed"

// HiddenKey is the setting with the proofs of hidden errant transactions. The archive has a copy, for backups.
const HiddenKey = "hidden-errant"

// NotifiedKey is the setting with the progress of notifications. Like the events, it is not archived.
const NotifiedKey = "notified"

// SeenBackupsKey is the setting by which the cluster notices that all backups have vanished. It is not archived.
const SeenBackupsKey = "seen-backups"

// LoopbackKey is the setting that says what loopback-clients=auto does. The archive has a copy, for a recovery.
const LoopbackKey = "avoid-loopback"

// PermissionsKey is an empty list in a new cluster, and in its archive. Without it, 0.10.0 would verify no source, and
// admit all networks after a downgrade.
const PermissionsKey = "permissions"

// UnloggedPasswordsKey is the setting with the accounts whose password is in no binlog. The archive has a copy, for a
// recovery.
const UnloggedPasswordsKey = "unlogged-passwords"

// PartialKey is the setting with the marks of partial replicas. The archive has a copy, for backups.
const PartialKey = "partial"

// DifferencesKey is the setting with the servers whose rows differ. The archive has a copy, for backups.
const DifferencesKey = "differences"

// FilteredKey is the setting with the replicas that have had a filter. The archive has a copy, for backups.
const FilteredKey = "filtered"

// NeedsKey is the setting that ends the ranges of earlier backups. The archive has a copy, for their list.
const NeedsKey = "replay-needs"

// StopsKey is like NeedsKey, for what the binlog itself shows.
const StopsKey = "replay-stops"

// The settings of package late. The archive has them in its state, for restores.
const (
	LateKey     = "late"
	LateReadKey = "late-read"
)

// DriftsKey is the setting with the servers that have failed a backup test. The archive has a copy, for restores.
const DriftsKey = "backup-drifts"

// Drifts is the data format of DriftsKey, and of the role of a backup's server.
const Drifts = 11

func reports() []Record {
	return []Record{
		{
			Report, "extra", 2,
			map[string]uint16{"departed": 5, "process": 5, "clock": 5, "low_space": 5, "variables": 3},
			"the binlog files that a node needs, and the source's variables. `told` has the sections below",
		},
		{Report, "replicas", 2, nil, "the positions that semi-sync replicas have acknowledged"},
		{
			Report, "link", 2,
			map[string]uint16{
				"semi_sync.clients": 3, "semi_sync.noticed": 3, "semi_sync.noticed_at": 3,
				"semi_sync.risks": 3, "semi_sync.wanted_replicas": 3, "key_refused": 5,
				"oldest": 5, "semi_sync.chain.code": 5, "semi_sync.code": 5, "condition": 6, "cause": 7,
			},
			"the leader's connection to the source",
		},
		{Report, "address", 3, nil, "the address of a node for replicas"},
		{Report, "ca", 12, nil, "the cluster's CA at a node, and whether it verifies that address"},
		{Report, "slots", 3, nil, "the position of the consumer of each slot"},
		{
			Report, "reach", 3,
			map[string]uint16{"refused": 5, "locked": 7, "suspects": 8},
			"whether a node reaches the source",
		},
		{
			Report, "placement", 8,
			map[string]uint16{"sync": 9, "late": 9, "lossy": 9, "moves": 10, "moved": 10},
			"the round trips of a voter, and why the leader stays",
		},
		{Report, "notify", 9, nil, "whether a node can notify, and the findings about itself"},
		{Report, "newer", 9, nil, "the settings of a node that the previous release lacks, during an upgrade"},
		{Report, "standby", 7, nil, "whether a node has a standby session with the source"},
		{
			Report, "archive", 5,
			map[string]uint16{
				"end": 9, "access": 6, "own": 6, "status.expiring": 6, "status.keys": 6, "status.locked": 6,
				"status.backups.method": 8, "status.backups.donor": 8, "status.backups.noted": 8,
				"status.backups": Backups, "status.expiring.backups": Backups,
				"status.backups.test.left_out": 8, "status.backups.test.ignored": 8, "status.backups.test.cost": 9,
				"status.backups.proven_binlog": 10, "status.backups.untested_backups": 10,
				"status.backups.test.catch_up": 10, "status.backups.gone": 10,
				"status.backups.failed_backups": 10, "status.backups.failures": 10, "status.backups.suspects": 10,
				"status.backups.drifted": Drifts, "status.backups.settled": Drifts,
				"status.backups.doubted_backups": 12, "status.backups.doubt": 12,
				"status.backups.test.different": 12,
				"status.incomplete":             7, "status.upkeep": 7, "own.retention.long_term": LongTerm,
				"status.final": 11,
			},
			"the status of the archive, and the node's own settings for it",
		},
		{Report, "console", 5, nil, "`true` while a page of the console is open at a node"},
		{
			Report,
			"clients",
			5,
			map[string]uint16{"process": 6, "turned_away.by_grants": 9},
			"the clients of a node, for the console",
		},
		{Report, "commits", 5, nil, "the commits of the last seconds, for the console"},
	}
}

// failoverReports are the reports about the health of servers, ports and voters.
func failoverReports() []Record {
	return []Record{
		{
			Report, "watch", 6,
			map[string]uint16{"paused": 7, "watched": 7, "stalled_at": 10, "syncs": 10, "short": 11},
			"how a node has seen the source end, and which server the leader would promote",
		},
		{Report, "findings", 7, map[string]uint16{"variable": 13}, "what the leader has found at the managed servers"},
		{Report, "comparing", LeaderCompares, nil, "how far the leader has compared the suspect tables of a replica"},
		{Report, "hang", 9, nil, "how long a voter has seen a commit hang in the source"},
		{
			Report, "backlog", 7, map[string]uint16{"scan": 9},
			"the backlog and the rate of the server that a failover would choose",
		},
		{
			Report, "attempt", 7, map[string]uint16{"unanswered": 11},
			"the server, the backlog and the last error of a failover that waits, or of a promotion without a response",
		},
		{Report, "forwarded", 7, nil, "the connections of `primary-listen`, while another node runs a check"},
		{Report, "port", 8, map[string]uint16{"exact": 13}, "whether `primary-listen` of a node checks responses"},
		{Report, "forwarding", 9, map[string]uint16{"starting": 13}, "whether `primary-listen` of a node can forward"},
		{
			Report, "orphans", 9, map[string]uint16{"clean_start": 10, "stopping": 10},
			"a node's newest forwarded sessions, and the orphans that the leader leaves",
		},
		{Report, "binlog-filter", 10, nil, "the binlog filter that a node has read from one process of the source"},
		{
			Report, "encryption", 8, map[string]uint16{"exposed_archive_key": 9},
			"the public keys of a node with a data key, and what it has as plain text",
		},
		{Report, "handover", 6, nil, "why a node has just asked for another leader"},
		{
			Report, "voter", 7, map[string]uint16{"forwards": 8, "learner": 8, "loopback": 9, "closed": 13},
			"whether a voter can log in at the MySQL servers, and has its hook",
		},
	}
}

func objects() []Record {
	return []Record{
		{
			Object, "cluster/", 5,
			map[string]uint16{"fork": 6, "own_files": 6, "format": 7},
			"a cluster that writes into the archive",
		},
		{
			Object, "binlog/", 5,
			map[string]uint16{"index": 6, "inherited": 6, "unlogged_gtids": 6, "history": 7},
			"the manifest of a binlog file, beside its contents",
		},
		{Object, "parts/", 5, nil, "a part of a binlog file that is not archived as a whole yet"},
		{Object, "errant/", 8, nil, "errant transactions that kingbus has removed from a server by itself"},
		{
			Object, "settings/", 5, map[string]uint16{"nodes": 11},
			"the settings of the cluster, and those that the nodes have in common",
		},
		{
			Object, "state/", 6,
			map[string]uint16{
				"complete": 7, "retention": Backups, "retention.long_term": LongTerm, "backup_overdue": 8,
				"format": 7, "oldest": 7, "ends": 7, "copy": 7, "owner.format": 7, "clock_ahead": 9,
				"final": 11, "servers": 12, "nodes": 12,
			},
			"what the cluster knows about its binlog beyond the files; also its lease",
		},
		{
			Object, "histories/", 7,
			map[string]uint16{
				"retention.long_term": LongTerm, "backup_overdue": 8, "clock_ahead": 9,
				"final": 11, "servers": 12, "nodes": 12,
			},
			"a lasting copy of the first state with each history or import",
		},
		{
			Object, "backups/ID/details", Backups, map[string]uint16{"events": 8, "defaults": 11},
			"the tables and the variables of a backup",
		},
		{
			Object, "backups/ID/test", Backups,
			map[string]uint16{"left_out": 8, "ignored": 8, "cost": 9, "catch_up": 10, "different": 12},
			"the result of a test of a backup",
		},
		{Object, "backups/failed/", 10, nil, "the record of a failed backup"},
		{
			Object,
			"backups/",
			Backups,
			map[string]uint16{
				"plugins": 8, "keyring": 8, "pages": 8, "doubt": 9, "server.uuid": 10, "server.role": Drifts,
				"recorded": 12,
			},
			"the manifest of a [backup](backups.md), beside its pieces",
		},
	}
}

// Find returns the declaration for a name, such as the key of a setting.
func Find(kind Kind, name string) (Record, bool) {
	for _, r := range Records() {
		if r.Kind == kind && r.has(name) {
			return r, true
		}
	}
	return Record{}, false
}

func (r Record) has(name string) bool {
	return r.Name == name || strings.HasSuffix(r.Name, "/") && strings.HasPrefix(name, r.Name)
}

// ErrUndeclared is the error for a name that has no Record.
var ErrUndeclared = errors.New("this is a bug in kingbus: package formats has no declaration")

// Check returns ErrUndeclared unless a name is declared. Each path that writes records calls it.
// Readers do not, because other releases may know other names.
func Check(kind Kind, name string) error {
	if _, declared := Find(kind, name); !declared {
		return fmt.Errorf("%w of the %s %.100q", ErrUndeclared, kind, name)
	}
	return nil
}

// Descriptive reports whether a setting only describes another change, as an event does. A field that the cluster's
// format lacks is then left out, because it is no reason to refuse that change.
func (r Record) Descriptive() bool { return r.Kind == Setting && r.Name == "journal/" }

// FormatOf returns the data format that introduced a field. A nested field is not older than the
// field that contains it.
func (r Record) FormatOf(field string) uint16 {
	format := r.Since
	for name, since := range r.Later {
		if field == name || strings.HasPrefix(field, name+".") {
			format = max(format, since)
		}
	}
	return format
}
