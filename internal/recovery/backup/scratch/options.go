package scratch

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
)

// Inherited are the variables that a scratch server takes over from the original. A manifest has their values, and
// is not encrypted. So none of them may be a secret, or the path of one.
var Inherited = slices.Concat(startVariables, replayVariables, keyVariables)

// startVariables decide whether a data directory starts, or whether CLONE accepts a recipient.
var startVariables = []string{
	"lower_case_table_names", "innodb_page_size", "innodb_data_file_path", "innodb_undo_tablespaces",
	"aria_block_size", "character_set_server", "collation_server",
}

// replayVariables change what a replica accepts or stores. The binlog does not have them, or not with each event.
var replayVariables = []string{
	// definitions
	"default_storage_engine", "innodb_default_row_format", "innodb_file_per_table", "innodb_strict_mode",
	"innodb_compression_default", "explicit_defaults_for_timestamp", "mysql56_temporal_format", "max_heap_table_size",
	"myisam_data_pointer_size", "aria_page_checksum", "mhnsw_default_m", "mhnsw_default_distance",
	// full-text indexes
	"innodb_ft_min_token_size", "innodb_ft_max_token_size", "innodb_ft_enable_stopword",
	"innodb_ft_server_stopword_table", "ngram_token_size", "ft_min_word_len", "ft_max_word_len", "ft_stopword_file",
	// privileges
	"partial_revokes", "automatic_sp_privileges",
	// rows events
	"time_zone", "replica_type_conversions", "slave_type_conversions", "slave_run_triggers_for_rbr",
	// the results of statements and of generated columns
	"div_precision_increment", "group_concat_max_len", "default_week_format", "block_encryption_mode", "old_mode",
	"max_sort_length", "default_regex_flags", "windowing_use_high_precision", "innodb_autoinc_lock_mode",
	// the limits of statements
	"cte_max_recursion_depth", "max_recursive_iterations", "max_sp_recursion_depth", "thread_stack",
	"sort_buffer_size", "regexp_time_limit", "regexp_stack_limit", "max_points_in_geometry",
}

// keyVariables count only with a keyring.
var keyVariables = []string{
	"innodb_redo_log_encrypt", "innodb_undo_log_encrypt", "innodb_encrypt_tables", "innodb_encrypt_log",
	"innodb_default_encryption_key_id", "aria_encrypt_tables", "file_key_management_encryption_algorithm",
	"file_key_management_digest", "file_key_management_use_pbkdf2",
	"innodb_sys_tablespace_encrypt", // Percona Server starts only with the value of its initialization
}

// unsetValues are what a server shows for variables without a value. As options, they would mean something else.
var unsetValues = map[string]string{"innodb_ft_server_stopword_table": "", "ft_stopword_file": "(built-in)"}

// permissive turns off checks that only refuse statements. A session at the source can do that without a trace in
// the binlog, and the source has accepted each statement of a replay.
var permissive = []string{
	"--max-allowed-packet=1G", "--log-bin-trust-function-creators=ON", "--innodb-strict-mode=OFF",
	"--loose-restrict-fk-on-non-standard-key=OFF", "--loose-system-versioning-alter-history=KEEP",
	"--loose-strict-password-validation=OFF",
}

// noPolicy lets MySQL's component validate_password accept each password. No option can disable a component.
var noPolicy = []string{
	"--loose-validate-password.policy=LOW", "--loose-validate-password.length=0",
	"--loose-validate-password.mixed-case-count=0", "--loose-validate-password.number-count=0",
	"--loose-validate-password.special-char-count=0", "--loose-validate-password.check-user-name=OFF",
}

// optionName returns the option that sets a variable.
func optionName(variable string) string {
	if variable == "time_zone" {
		return "default-time-zone"
	}
	return strings.ReplaceAll(variable, "_", "-")
}

// inherit returns the options for those of some variables that the original has.
func (s *Server) inherit(names []string) (args []string) {
	for _, name := range names {
		value, set := s.cfg.Options[name] // an empty old_mode is not the default
		if unset, has := unsetValues[name]; set && (!has || value != unset) {
			args = append(args, "--loose-"+optionName(name)+"="+value)
		}
	}
	return args
}

// relayLog is a name that the original has not used. Its index of relay logs may have absolute paths.
const relayLog = "kingbus-scratch-relay"

// identityFiles have the UUID and the channels of a server.
var identityFiles = []string{"auto.cnf", relayLog + "*", "master*.info", "multi-master.info", "relay-log*.info"}

// common returns the options that an initialization needs too. --no-defaults must be the first.
func (s *Server) common() []string {
	args := []string{"--no-defaults", "--datadir=" + s.cfg.DataDir, "--tmpdir=" + s.temp.Path}
	args = append(args, s.inherit(startVariables)...)
	if s.cfg.Binlog == "" {
		args = append(args, "--skip-log-bin")
	} else {
		args = append(args, "--log-bin="+s.cfg.Binlog, "--loose-binlog-expire-logs-seconds=0")
	}
	if s.cfg.Program.MariaDB() {
		return args
	}
	return append(args, "--auto-generate-certs=OFF", "--loose-sha256-password-auto-generate-rsa-keys=OFF",
		"--loose-caching-sha2-password-auto-generate-rsa-keys=OFF")
}

// options returns the command line of the server.
func (s *Server) options(here installation) []string {
	args := append(s.common(), "--skip-networking", "--socket="+s.socket(), "--init-file="+s.initFile(),
		"--pid-file="+filepath.Join(s.run.Path, "pid"), "--secure-file-priv="+s.temp.Path,
		fmt.Sprint("--server-id=", 1<<31+rand.Uint32N(1<<31-1)), "--relay-log="+relayLog, "--loose-skip-symbolic-links",
		"--innodb-buffer-pool-load-at-startup=OFF", "--innodb-buffer-pool-dump-at-shutdown=OFF")
	if s.cfg.Recipient == nil { // an empty server lacks the tables of time zones and stopwords
		args = append(args, s.inherit(replayVariables)...)
	}
	if Keyring(s.cfg.DataDir) != "" {
		args = append(args, s.inherit(keyVariables)...)
	}
	if s.cfg.Program.MariaDB() {
		// With DISABLED, MariaDB refuses the statements about events.
		args = append(args, "--skip-slave-start", "--event-scheduler=OFF", "--loose-wsrep-on=OFF", "--skip-ssl")
	} else {
		args = append(args, "--skip-replica-start", "--event-scheduler=DISABLED", "--persisted-globals-load=OFF",
			"--gtid-mode=ON", "--enforce-gtid-consistency=ON", "--loose-mysqlx=OFF",
			"--loose-group-replication-start-on-boot=OFF", "--loose-mysql-native-password=ON")
		args = append(args, noPolicy...)
	}
	return slices.Concat(args, permissive, s.pluginOptions(here), s.cfg.Args, s.keyringOptions())
}
