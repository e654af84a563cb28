package backup

import (
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"kingbus/internal/mysql/service"
)

// A backup records the settings of its server that matter for the recovery and the replay. A user's copy lacks the
// option files, so it shows only those that a MySQL has persisted, and those that a backup tool has noted.

// addPersisted completes the options of a MySQL's copy from its mysqld-auto.cnf.
func (h *handed) addPersisted(dir string) {
	options := inheritedOf(service.Persisted(dir))
	// No server starts with a collation of another character set, and each statement in the binlog has its own.
	delete(options, "collation_server")
	maps.Copy(options, h.options)
	h.options = options
}

// settingsText tells the user which settings the restore of a clone uses.
func (h handed) settingsText() string {
	var known []string
	for _, name := range slices.Sorted(maps.Keys(h.options)) {
		known = append(known, name+"="+h.options[name])
	}
	text := "assumes that the snapshot's server had the default settings"
	if len(known) > 0 {
		text = "uses " + strings.Join(known, ", ") + ", and assumes the defaults for all other settings"
	}
	return "the restore " + text + ". If the server's my.cnf has others that affect the stored data, give them " +
		"with --variable"
}

// fulltextDoubts returns a doubt if a clone has FULLTEXT indexes of InnoDB, and none of their settings is known. Both
// the recovery and the replay add words to them, and with other settings, searches would miss rows.
func (h handed) fulltextDoubts(dir string) []string {
	for name := range h.options {
		if strings.HasPrefix(name, "innodb_ft_") || name == "ngram_token_size" {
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
