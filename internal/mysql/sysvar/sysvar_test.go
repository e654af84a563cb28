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
