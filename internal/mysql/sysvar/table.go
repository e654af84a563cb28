package sysvar

// CopyMode is the SQL mode that accepts each value which a table can have.
const CopyMode = "NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES,NO_ENGINE_SUBSTITUTION"

// Handshake is an option without a variable. If it is OFF, a server ignores the character set that a client announces
// at its login. Package instance finds that out, and adds it to the variables.
const Handshake = "character_set_client_handshake"

const week = "604800"

// table has each variable once. The patterns come last.
var table = []row{
	// The data directory. Percona Server starts only with the innodb_sys_tablespace_encrypt of its initialization.
	{names: "lower_case_table_names character_set_server collation_server", is: Start | Statements},
	{names: "character_set_collations " + Handshake, is: Statements},
	{names: "innodb_page_size aria_block_size", is: Start},
	{names: "innodb_data_file_path innodb_undo_tablespaces", is: Start | Ignored},
	{names: "innodb_log_checksums", is: Start | Ignored, stays: Durability},
	{is: Keyring, names: `innodb_redo_log_encrypt innodb_undo_log_encrypt innodb_encrypt_tables innodb_encrypt_log
		innodb_default_encryption_key_id aria_encrypt_tables file_key_management_encryption_algorithm
		file_key_management_digest file_key_management_use_pbkdf2 innodb_sys_tablespace_encrypt`},

	// Definitions.
	{names: "default_storage_engine innodb_default_row_format", is: Statements | Replay},
	{names: "innodb_strict_mode", is: Statements | Replay, replay: "OFF"},
	{names: "explicit_defaults_for_timestamp", is: Statements | Replay, copy: "ON"},
	{names: "sql_require_primary_key innodb_force_primary_key disabled_storage_engines", is: Statements},
	{names: "sql_generate_invisible_primary_key", is: Statements, copy: "OFF"},
	{names: "restrict_fk_on_non_standard_key", is: Statements, replay: "OFF", copy: "OFF"}, // replicas ignore it
	{names: "system_versioning_alter_history", is: Statements, replay: "KEEP", copy: "KEEP"},
	{names: "log_bin_trust_function_creators", is: Statements, replay: "ON"},
	{names: "sql_quote_show_create show_gipk_in_create_table_and_information_schema", copy: "ON"},
	{is: Replay, names: `innodb_file_per_table innodb_compression_default mysql56_temporal_format max_heap_table_size
		myisam_data_pointer_size aria_page_checksum mhnsw_default_m mhnsw_default_distance`},

	// Full-text indexes.
	{is: Statements | Replay, names: `innodb_ft_min_token_size innodb_ft_max_token_size innodb_ft_enable_stopword
		innodb_ft_server_stopword_table ngram_token_size ft_min_word_len ft_max_word_len ft_stopword_file`},

	// Logins and privileges.
	{names: "partial_revokes automatic_sp_privileges", is: Statements | Replay},
	{names: "require_secure_transport mandatory_roles activate_all_roles_on_login local_infile", is: Statements},
	{names: "init_connect", is: Statements | Secret},
	{names: "strict_password_validation", replay: "OFF"},
	{names: "max_connections max_user_connections max_prepared_stmt_count", is: Limit},

	// Rows, and the results of statements and of generated columns.
	{names: "sql_mode", is: Statements, copy: "'" + CopyMode + "'"},
	{names: "time_zone", is: Statements | Replay, copy: "'+00:00'"},
	{names: "foreign_key_checks check_constraint_checks", is: Statements, copy: "OFF"},
	{names: "sql_log_bin system_versioning_insert_history", copy: "ON"},
	{names: "replica_type_conversions slave_type_conversions slave_run_triggers_for_rbr", is: Replay},
	{names: "innodb_autoinc_lock_mode", is: Replay},
	{names: "auto_increment_increment", is: Statements},
	{is: Statements | Replay, names: `div_precision_increment group_concat_max_len default_week_format old_mode
		block_encryption_mode max_sort_length default_regex_flags windowing_use_high_precision`},
	{is: Statements, names: `autocommit completion_type transaction_isolation innodb_snapshot_isolation lc_time_names
		innodb_rollback_on_timeout sql_safe_updates sql_auto_is_null unique_checks`},

	// The limits of statements.
	{names: "max_allowed_packet", is: Statements, replay: "1G"},
	{names: "wait_timeout", is: Statements, copy: week},
	{names: "net_write_timeout", copy: week},
	{names: "lock_wait_timeout", copy: "1"}, // applications queue behind DDL that waits
	{names: "innodb_lock_wait_timeout sql_select_limit max_execution_time max_statement_time", is: Statements},
	{names: "thread_stack sort_buffer_size", is: Replay},
	{is: Statements | Replay, names: `cte_max_recursion_depth max_recursive_iterations max_sp_recursion_depth
		regexp_time_limit regexp_stack_limit max_points_in_geometry`},

	// Variables with rules of their own.
	{is: Ignored, names: `tx_isolation binlog_row_metadata binlog_row_value_options *expire_logs_*`},
	{is: Ignored, stays: SetByKingbus, names: `log_bin log_*_updates binlog_format binlog_row_image
		binlog_error_action max_connect_errors persisted_globals_load`},
	{is: Ignored, stays: Durability, names: `sync_binlog innodb_flush_log_at_* innodb_doublewrite* sync_*_info
		sync_relay_log`},
	// The identity of a server, its addresses and its files.
	{is: Ignored, stays: OfMachine, names: `server_id server_uuid server_uid hostname version* build_id port
		*_port *socket *_address report_* *dir *_directory innodb_directories pid_file *_key_path *ssl_ca *ssl_capath
		*ssl_cert *ssl_key *ssl_crl* aria_log_dir_path log_bin_basename log_bin_index wsrep_node_*
		wsrep_provider_options general_log_file slow_query_log_file log_slow_query_file log_error innodb_ft_aux_table
		system_time_zone`},
	// Its role and its position.
	{is: Ignored, stays: OfRole, names: `read_only super_read_only gtid_* rpl_* replica_* slave_* replicate_*
		*relay_log* clone_* init_replica init_slave skip_*_start sql_*_skip_counter wsrep_start_position
		event_scheduler offline_mode transaction_read_only tx_read_only`},
	// Logs and measurements.
	{is: Ignored, names: `general_log* slow_query_log* log_slow_* long_query_time log_error* log_warnings log_output
		performance_schema* innodb_monitor_*`},
	// Speed. A server derives many of these from its machine.
	{is: Ignored, stays: Sized, names: `innodb_buffer_pool_* innodb_log_* innodb_redo_log_capacity innodb_flush*
		innodb_io_* innodb_*_threads innodb_page_cleaners innodb_*_aio innodb_numa_interleave *open_files*
		innodb_dedicated_server table_*_cache* thread_cache_size thread_pool_* host_cache_size key_buffer_size
		back_log temptable_max_* large_page* server_memory query_cache_size aria_pagecache_buffer_size
		rocksdb_block_cache_size`},
}

// notPortable has the other options that are never copied. Those that are variables are compared all the same,
// because an operator has to give both servers such a value, or to accept the difference.
var notPortable = []row{
	{names: "unix_socket auth_socket"}, // these are plugins, although a pattern of the table matches them
	{stays: OfMachine, names: `user chroot daemonize console memlock skip_networking ssl mysqlx log_basename log_tc
		log_isam *_info_file innodb_temp_data_file_path innodb_undo_tablespaces table_cache language des_key_file`},
	{stays: OfRole, names: "master_* *_info_repository"},
	{stays: SetByKingbus, names: "enforce_gtid_consistency binlog_transaction_dependency_tracking"},
	{stays: Durability, names: "sync_frm debug_no_sync"},
	{stays: Filter, names: "binlog_do_db binlog_ignore_db"},
	{stays: Emergency, names: `innodb_force_* innodb_read_only tc_heuristic_recover grant_tables skip_grant_tables
		upgrade initialize* bootstrap`},
	{stays: AtStart, names: "init_file"},
	{stays: NoSetting, names: "help verbose validate_config *_defaults defaults_* login_path"},
	{stays: OfGroup, names: "wsrep* group_replication*"},
	{stays: Keys, names: `keyring* early_plugin_load *_key_management* *_encrypt encrypt_* innodb_encrypt*
		binlog_encryption binlog_rotate_encryption_* default_table_encryption`},
}
