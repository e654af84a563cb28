package sysvar

import (
	"regexp"
	"slices"
	"strings"
)

// The reasons why an option is never copied to another server. Each follows "because".
const (
	OfMachine    = "it belongs to one machine"
	Sized        = "it must fit the memory and the disks of each machine"
	OfRole       = "it belongs to the role of a server, or to its replication"
	SetByKingbus = "kingbus sets it"
	Durability   = "it decides what survives a crash"
	Filter       = "a filter drops changes"
	Emergency    = "it is only for a repair"
	AtStart      = "its statements would also run at a replica"
	NoSetting    = "it is no setting of a running server"
	OfGroup      = "it belongs to Galera or Group Replication"
	Keys         = "it needs a keyring, which each server has for itself"
)

// prefixes are those that a server accepts before the name of an option.
var prefixes = regexp.MustCompile(`^(loose|skip|disable|enable|maximum|autoset|plugin)_`)

// spellings returns the name of an option with underscores, and then without each of its prefixes in turn. The last
// one can be the name of a key cache or of a replication channel.
func spellings(option string) []string {
	name := strings.ReplaceAll(strings.ToLower(option), "-", "_")
	all := []string{name}
	for prefixes.MatchString(name) {
		name = prefixes.ReplaceAllString(name, "")
		all = append(all, name)
	}
	if dot := strings.LastIndexByte(name, '.'); dot >= 0 {
		all = append(all, name[dot+1:])
	}
	return all
}

// NeverCopied returns why another server must not get an option or a variable, or "".
func NeverCopied(option string) string {
	names := spellings(option)
	for _, name := range names {
		if Is(name, Statements|Limit|Replay) {
			return ""
		}
		if Is(name, Keyring) {
			return Keys
		}
		if r, found := find(notPortable, name); found {
			return r.stays
		}
	}
	for _, name := range names {
		if r, _ := find(table, name); r.stays != "" {
			return r.stays
		}
	}
	return ""
}

var (
	secretName = regexp.MustCompile(
		`secret|[_.](pass(word|wd|phrase)?|pwd|auth|token|(access|api|file|private)_?key|pin|credentials?)$`)
	secretValue = regexp.MustCompile(`(?i)(password|passwd|pwd|secret|token)\s*=|://[^/\s]*:[^/\s]*@`)
	// Switches such as mysql_native_password have the name of a secret.
	switchValue = regexp.MustCompile(`(?i)^(|0|1|on|off|true|false|force|force_plus_permanent)$`)
)

// IsSecret reports whether the value of an option or a variable can contain a secret.
func IsSecret(option, value string) bool {
	return secretValue.MatchString(value) || !switchValue.MatchString(value) &&
		slices.ContainsFunc(spellings(option), func(name string) bool {
			return Is(name, Secret) || secretName.MatchString(name)
		})
}

var (
	// knownOption matches the options of plugins and components whose secrets IsSecret recognizes, and the built-in
	// ones that the help of a server gives no value.
	knownOption = regexp.MustCompile(`^(secure_file_priv|ignore_db_dirs?|plugin_load(_add)?|license|have_\w+|` +
		`character_set_system|default_collation_for_utf8mb4|rbr_exec_mode|storage_engine|system_versioning_asof)$|` +
		`^(audit_log|authentication|aws_key|component_masking|connection_control|cracklib_password|dragnet|feedback|` +
		`gssapi|innodb|mroonga|mysql_firewall|mysqlx|pam|password_reuse|performance_schema|query_response|rocksdb|` +
		`s3|server_audit|simple_password|sql_error_log|syseventlog|thread_pool|validate_password)[_.]`)
	numberValue = regexp.MustCompile(`(?i)^-?\d+(\.\d+|[kmgt])?$`)
)

// MayBeSecret is IsSecret for a server whose built-in options are the keys of builtIn. An unknown plugin can give its
// secret any name. So each of its values counts, except for switches and numbers.
func MayBeSecret(option, value string, builtIn map[string]string) bool {
	if len(builtIn) == 0 || switchValue.MatchString(value) || numberValue.MatchString(value) {
		return IsSecret(option, value)
	}
	return IsSecret(option, value) || !slices.ContainsFunc(spellings(option), func(name string) bool {
		_, built := builtIn[OptionName(name)]
		_, listed := find(table, name)
		return knownOption.MatchString(name) || (built || listed) && !strings.Contains(option, ".")
	})
}
