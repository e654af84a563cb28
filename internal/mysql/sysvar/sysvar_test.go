package sysvar

import (
	"path"
	"strings"
	"testing"
)

// TestTable: no row hides a later one, and no pattern becomes an option or a statement.
func TestTable(t *testing.T) {
	var earlier []string
	for _, r := range table {
		for name := range strings.FieldsSeq(r.names) {
			if strings.Contains(name, "*") && r != (row{names: r.names, is: Ignored, stays: r.stays}) {
				t.Errorf("the pattern %s is not only ignored", name)
			}
			for _, pattern := range earlier {
				if hides, err := path.Match(pattern, name); hides || err != nil {
					t.Errorf("%s hides %s: %v", pattern, name, err)
				}
			}
			earlier = append(earlier, name)
		}
	}
}

// TestOtherMachine has defaults that depend on the machine, which tests with real servers cannot vary.
func TestOtherMachine(t *testing.T) {
	for name := range strings.FieldsSeq(`hostname general_log_file slow_query_log_file log_slow_query_file log_error
		pid_file relay_log relay_log_index log_bin_basename wsrep_node_name temptable_max_ram thread_pool_size
		innodb_buffer_pool_instances innodb_page_cleaners innodb_read_io_threads innodb_log_writer_threads
		innodb_buffer_pool_size_max innodb_log_file_buffering open_files_limit table_open_cache`) {
		if !Is(name, Ignored) {
			t.Errorf("%s is compared", name)
		}
	}
}

func TestNeverCopied(t *testing.T) {
	for reason, names := range map[string]string{
		"": `loose-skip-name-resolve unix_socket slave_type_conversions slow_query_log binlog_expire_logs_seconds
			validate_password.policy auto_increment_offset innodb_data_file_path plugin_load_add max_binlog_cache_size`,
		OfMachine:    "server-id skip-ssl plugin_dir system_time_zone",
		OfRole:       "gtid_domain_id plugin-rpl-semi-sync-master-enabled east.replicate_do_db skip-slave-start",
		SetByKingbus: "disable-log-bin max_connect_errors",
		Durability:   "SYNC_BINLOG skip-innodb-doublewrite",
		Emergency:    "loose-skip-grant-tables innodb_force_recovery",
		OfGroup:      "wsrep_on wsrep_node_name loose-group_replication_group_name",
		Keys:         "early-plugin-load innodb_encrypt_tables file_key_management_filekey",
		Sized:        "autoset-back-log hot.key_buffer_size",
	} {
		for name := range strings.FieldsSeq(names) {
			if got := NeverCopied(name); got != reason {
				t.Errorf("%s: got %q, want %q", name, got, reason)
			}
		}
	}
}

func TestIsSecret(t *testing.T) {
	for option, want := range map[string]bool{
		"loose-init-connect=DO 1": true, "s3_access_key=A": true, "bind_pwd=1234": true, "x=u=a;Password=b": true,
		"init_connect=": false, "mysql_native_password=ON": false, "max_seeks_for_key=100": false,
	} {
		if name, value, _ := strings.Cut(option, "="); IsSecret(name, value) != want {
			t.Errorf("%s: want %t", option, want)
		}
	}
}
