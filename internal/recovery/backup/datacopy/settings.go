package datacopy

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/service"
	"kingbus/internal/mysql/sysvar"
	"kingbus/internal/mysql/version"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/scratch"
)

// A backup records the settings of its server that matter for the recovery and the replay. A user's copy lacks the
// option files. So its settings come from --variable, then from what a MySQL has persisted or a backup tool has noted,
// and then from the leader's record of that server.

// addPersisted completes the options of a MySQL's copy from its mysqld-auto.cnf.
func (f *Files) addPersisted(dir string) {
	options := sysvar.OfSnapshot(service.Persisted(dir))
	// No server starts with a collation of another character set, and each statement in the binlog has its own.
	delete(options, "collation_server")
	maps.Copy(options, f.Options)
	f.Options = options
}

// settingsOf returns the leader's record of a server, or the zero value. The copy of a backup tool has no UUID, so it
// gets the settings of the source, without the syncs.
func settingsOf(ctx context.Context, a *archived.Archive, uuid string) roster.ServerSettings {
	state, _ := a.State(ctx) // a lost state is a doubt, and must not prevent a restore
	records := roster.Read(meta.Settings{Values: state.Settings})
	x := records.ServerSettings(cmp.Or(uuid, mysqlctl.UUIDOf(a.Status().Source)))
	if uuid == "" {
		x.Values = scratch.InheritedOf(x.Values)
	}
	return x
}

// Settings is the evidence for the settings of a user's copy. The zero value has no doubt.
type Settings struct {
	record roster.ServerSettings
	// given are those from --variable, and own those in the copy.
	given, own map[string]string
	// unknown means that there is neither a record nor --variable. needsSyncs means that only both syncs make the copy
	// exact. relaxed is Files.relaxed.
	unknown, needsSyncs, maria bool
	relaxed                    string
}

// takeSettings completes f.Options, and sets f.relaxed.
func (f *Files) takeSettings(given map[string]string, record roster.ServerSettings) Settings {
	k := Settings{
		record: record, given: given, own: maps.Clone(f.Options), unknown: len(given) == 0 && !record.Exists(),
		needsSyncs: f.snapshot && !f.innoDB, maria: version.IsMariaDB(f.Version),
	}
	for _, name := range sysvar.Syncs {
		values := []string{f.Options[name], record.Values[name]} // SET GLOBAL overrides a persisted value
		if given[name] != "" {
			values = []string{given[name]}
		}
		for _, value := range values {
			// With 3, MariaDB syncs its redo log even more often.
			if value != "" && value != "1" && (value != "3" || name == "sync_binlog") {
				f.relaxed = fmt.Sprintf("the snapshot is of a server with %s = %s", name, value)
			}
		}
	}
	k.relaxed = f.relaxed
	all := scratch.InheritedOf(record.Values)
	delete(all, "collation_server") // see addPersisted
	maps.Copy(all, scratch.InheritedOf(f.Options))
	maps.Copy(all, scratch.InheritedOf(given))
	f.Options = all
	return k
}

// Doubt returns why the settings may make the result wrong, or "". next is the time of the first transaction that the
// copy lacks, or zero. A value that the leader first saw after that time may not be the one of the copy.
func (k Settings) Doubt(next time.Time) string {
	later := func(seen time.Time) bool {
		if k.maria { // its binlog has whole seconds
			seen = seen.Truncate(time.Second)
		}
		return !next.IsZero() && next.Before(seen)
	}
	var lacking []string
	for _, name := range sysvar.Syncs {
		recorded := k.record.Values[name] != "" && !later(k.record.Since)
		if k.needsSyncs && k.given[name] == "" && (later(k.record.Changed[name]) || !recorded && k.own[name] == "") {
			lacking = append(lacking, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(k.record.Changed)) {
		if ofFulltext(name) && later(k.record.Changed[name]) && cmp.Or(k.given[name], k.own[name]) == "" {
			lacking = append(lacking, name)
		}
	}
	switch {
	case k.needsSyncs && k.relaxed != "":
		return k.relaxed
	case k.unknown:
		return "the archive has no record of its settings, which kingbus keeps only for managed servers. Give those " +
			"that affect the stored data with --variable, at least " +
			strings.Join(append(lacking, "lower_case_table_names"), " and ")
	case len(lacking) > 0:
		return "it is unknown which " + strings.Join(lacking, " and ") + " it had at the time of the copy. If you " +
			"know that, give it with --variable"
	}
	return ""
}

func ofFulltext(name string) bool {
	return strings.HasPrefix(name, "innodb_ft_") || name == "ngram_token_size"
}

// Text tells the user which settings the restore of a clone uses.
func (k Settings) Text() string {
	options := map[string]string{}
	maps.Copy(options, k.own)
	maps.Copy(options, k.given)
	var known []string
	for _, name := range slices.Sorted(maps.Keys(options)) {
		known = append(known, name+"="+options[name])
	}
	rest := "the default settings"
	if k.record.Exists() {
		rest = "the settings that the archive has recorded for the server"
	}
	if len(known) > 0 {
		rest = strings.Join(known, ", ") + ", and otherwise " + rest
	}
	return "the restore uses " + rest
}

// FulltextDoubts returns a doubt if a clone has FULLTEXT indexes of InnoDB, and none of their settings is known. Both
// the recovery and the replay add words to them, and with other settings, searches would miss rows.
func (f Files) FulltextDoubts(dir string) []string {
	for name := range f.Options {
		if ofFulltext(name) {
			return nil
		}
	}
	ofMySQL, _ := fs.Glob(os.DirFS(dir), "*/fts_*_index_1.ibd") // only a wrong pattern is an error
	ofMariaDB, _ := fs.Glob(os.DirFS(dir), "*/FTS_*_INDEX_1.ibd")
	if len(ofMySQL)+len(ofMariaDB) == 0 {
		return nil
	}
	return []string{"the clone has FULLTEXT indexes, and their settings are unknown, so searches may miss rows. " +
		"Restore an unchanged clone with the server's innodb_ft_* and ngram_token_size in --variable. If it has the " +
		"defaults, confirm that with --variable innodb_ft_min_token_size=3"}
}
