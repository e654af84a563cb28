// Package config has the list of all settings. Flags, environment variables and the keys of the
// YAML file come from it, so each setting has the same name, values, default and help text
// everywhere:
//
//	flag         --mysql-listen 127.0.0.1:3307
//	environment  KINGBUS_MYSQL_LISTEN=127.0.0.1:3307
//	file         mysql-listen: 127.0.0.1:3307
//
// A flag overrides the environment, the environment overrides the file, and the file overrides the
// default. An unknown setting is an error. Passwords come from files or from the environment, never
// from arguments or the YAML file. No error or String method of this package contains a password.
package config

import (
	"fmt"
	"log/slog"
	"time"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/variable"
)

// Config has the values of all settings. Load creates it; the zero value is not valid.
type Config struct {
	DataDir     string
	DataKey     DataKey
	MySQLListen string // host:port
	// MySQLAdvertise is the host:port at which MySQL servers reach this node, or "".
	MySQLAdvertise string
	// PrimaryListen is the address where applications reach the source; "" if there is none.
	PrimaryListen string

	// Variables has the node's own values of the variables that the cluster can override.
	Variables variable.Values

	Admin   Admin
	Source  Source
	Reads   Reads
	Replica Replica
	TLS     wire.TLSFiles // certificate for replicas; if empty, the keys in the data folder are used
	// Compression has the algorithms that clients and replicas may use.
	Compression wire.Algorithms
	Peers       Peers
	CA          CA
	Archive     Archive

	DiskReserve        uint64 // bytes
	MaxConnections     int
	MaxUserConnections int    // how many connections an account may have; 0: no limit
	MemoryLimit        uint64 // bytes; 0 means budget.Default

	LogFormat       string // "text" or "json"
	LogLevel        slog.Level
	AuditLog        string        // see logging.Config.Audit
	SlowCommit      time.Duration // 0 disables the log of slow commits
	ShutdownTimeout time.Duration
	DrainTimeout    time.Duration

	// HoldFormat is the value of formats.HoldEnv, or 0.
	HoldFormat uint16
	// newer has the given settings and spellings that need a recent release.
	newer []novelty

	// CommandFlags are the flags with which commands on this machine reach the node. They are no
	// setting: `kingbus serve` takes them from its own flags.
	CommandFlags []string

	passwords map[string]setValue // secret settings, or the names of their files
	texts     map[string]string   // see Texts
	warnings  []string            // found by Load
	given     []Given
}

// Source is the server from which kingbus reads the binlog. Without a source, Host is "" and the
// node serves the binlog that it has.
type Source struct {
	User, Host string
	Port       uint16
	Password   Secret
	// PasswordCommand is a program with its arguments that prints the password for each login.
	PasswordCommand string
	// TLS is what the node's own source-tls means for Host. The cluster can override it: see logins.SourceOf.
	TLS      wire.TLSMode
	TLSFiles wire.TLSFiles
	// Compression has the algorithms that the connection may use.
	Compression wire.Algorithms
	ZstdLevel   int
	// Start is where an empty binlog begins, in the format of follow.ParseStart.
	Start     string
	Heartbeat time.Duration
	// SwitchHook is a program to run before and after the source is switched.
	SwitchHook string
}

// Addr returns host:port, "" without a source.
func (s Source) Addr() string {
	if s.Host == "" {
		return ""
	}
	return joinHostPort(s.Host, s.Port)
}

// Replica is the account for replicas in the settings of the node. User is "" if there is none. The
// cluster may have further accounts.
type Replica struct {
	User     string
	Password Secret
}

// Reads selects the account with which kingbus forwards reads of tables. If User is "", kingbus
// forwards no reads.
type Reads struct {
	User        string
	Connections int
}

// Archive says where the binlog is archived, and in which form.
type Archive struct {
	// URL is "" if there is no archive. Package store parses it, because a wrong URL must not stop a node.
	URL string
	// Recipients are the public keys of age for which everything is encrypted, separated by commas. "": it
	// is not encrypted.
	Recipients string
	// IdentityFile has private keys of age. "": encrypted files cannot be read.
	IdentityFile string
	Compression  string // "zstd" or ""
	Lag          time.Duration
}

// hidden replaces the text of a Secret in all output.
const hidden = "(hidden)"

// Secret is a password. Only Reveal returns its text, so it cannot get into a log, an error or JSON
// by accident.
type Secret struct{ text string }

// Reveal returns the password.
func (s Secret) Reveal() string { return s.text }

// IsZero reports whether there is no password.
func (s Secret) IsZero() bool { return s.text == "" }

// String hides the password.
func (s Secret) String() string { return hidden }

// GoString hides the password from %#v.
func (s Secret) GoString() string { return hidden }

// Format hides the password from all other verbs.
func (s Secret) Format(f fmt.State, _ rune) { _, _ = f.Write([]byte(hidden)) }

// LogValue hides the password from slog.
func (s Secret) LogValue() slog.Value { return slog.StringValue(hidden) }

// MarshalText hides the password from JSON and YAML.
func (s Secret) MarshalText() ([]byte, error) { return []byte(hidden), nil }
