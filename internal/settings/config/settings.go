package config

import (
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"kingbus/internal/base/budget"
	"kingbus/internal/base/input"
	"kingbus/internal/base/logging"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/variable"
)

// Setting describes one setting.
type Setting struct {
	// Key is the name of the setting. The flag is --key, the variable is KINGBUS_KEY with '_'
	// instead of '-', and the file has key.
	Key string
	// Value names the kind of value in help texts: ADDR, FILE, SIZE …
	Value string
	// Default is the default value as text.
	Default string
	Help    string
	// Switch says that the flag needs no value.
	Switch bool
	// Secret means that the value can only be given in the environment.
	Secret bool
	// Command means that the setting is for commands that use a node's API, and not for the node.
	Command bool

	set input.Field[Config] // nil: a secret, or the name of its file
}

// Env returns the name of the environment variable.
func (s Setting) Env() string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(s.Key, "-", "_"))
}

// hasParts reports whether a value can have several parts with commas between them.
func (s Setting) hasParts() bool {
	return slices.Contains([]string{"ALGORITHMS", "NETWORKS", "TABLES"}, s.Value) || strings.HasSuffix(s.Value, ",…")
}

// IsList reports whether a key is that of a setting whose value can have several parts.
func IsList(key string) bool {
	return slices.ContainsFunc(Settings(), func(s Setting) bool { return s.Key == key && s.hasParts() })
}

const envPrefix = "KINGBUS_"

// minElection is the shortest election timeout, because a node counts twelve ticks in that time.
const minElection = 50 * time.Millisecond

// userPrefix begins the names of the users' own variables. No setting may have it.
const userPrefix = envPrefix + "USER_"

// Settings returns all settings, in the order of the help text. Callers share the list, and must not change it.
func Settings() []Setting { return settings() }

// settings builds the list once, because each of the commands takes its flags from it.
var settings = sync.OnceValue(listSettings)

func listSettings() []Setting {
	all := slices.Concat(
		nodeSettings(), peerSettings(), caSettings(), sourceSettings(), failoverSettings(), replicaSettings(),
		readsSettings(), retentionSettings(), archiveSettings(), dataKeySettings(), notifySettings(), processSettings(),
	)
	for _, d := range variable.Definitions() {
		s := d.Setting
		next := slices.IndexFunc(all, func(other Setting) bool { return other.Key == s.Before })
		all = slices.Insert(all, next, Setting{
			Key: s.Key, Value: s.Value, Default: s.Default, Help: s.Help, Switch: s.Value == "",
			set: func(c *Config, text string) error { return s.Set(&c.Variables, text) },
		})
	}
	return all
}

// nodeSettings define the data folder and the HTTP API.
func nodeSettings() []Setting {
	return []Setting{
		{
			Key: "data-dir", Value: "DIR",
			Help: "directory for everything that kingbus stores; created if it does not exist",
			set:  text(func(c *Config) *string { return &c.DataDir }),
		},
		{
			Key: "mysql-listen", Value: "ADDR", Default: "127.0.0.1:3307",
			Help: "address for replicas, mysqlbinlog and CDC clients",
			set:  input.AddressField(func(c *Config) *string { return &c.MySQLListen }),
		},
		{
			Key: "mysql-advertise", Value: "HOST:PORT",
			Help: "address at which MySQL servers reach this node after a switchover, a rejoin or during a restore; " +
				"if not given, --mysql-listen, with the host of --peer-advertise instead of 0.0.0.0",
			set: input.Optional(mysqlAdvertise),
		},
		{
			Key: "primary-listen", Value: "ADDR",
			Help: "address for applications: kingbus forwards their connections to the MySQL server that is the " +
				"current source; if not given, this is disabled. An address other than loopback needs " +
				"--primary-networks",
			set: input.Optional(input.AddressField(func(c *Config) *string { return &c.PrimaryListen })),
		},
		{
			Key: "admin-listen", Value: "ADDR", Default: "127.0.0.1:8307",
			Help: "address of the HTTP API, metrics and health checks; without --admin-tls-cert it must be a " +
				"loopback address",
			set: input.AddressField(func(c *Config) *string { return &c.Admin.Listen }),
		},
		{
			Key: "admin-token-file", Value: "FILE",
			Help: "file with the token for the HTTP API; if not given, the first start creates DIR/keys/admin-token",
			set:  text(func(c *Config) *string { return &c.Admin.TokenFile }),
		},
		{
			Key: "admin-read-token-file", Value: "FILE",
			Help: "file with the read-only token for the HTTP API, for monitoring; if not given, the first start " +
				"creates DIR/keys/admin-read-token",
			set: text(func(c *Config) *string { return &c.Admin.ReadTokenFile }),
		},
		{
			Key: "admin-tls-cert", Value: "FILE",
			Help: "certificate (PEM) for the HTTP API, which then uses TLS; a command with --admin presents it to " +
				"the node",
			set: text(func(c *Config) *string { return &c.Admin.TLS.Cert }),
		},
		{
			Key: "admin-tls-key", Value: "FILE",
			Help: "private key (PEM) for --admin-tls-cert",
			set:  text(func(c *Config) *string { return &c.Admin.TLS.Key }),
		},
		{
			Key: "admin-tls-ca", Value: "FILE",
			Help: "CA certificates (PEM) for administrators: a client with a certificate from one of these CAs " +
				"needs no token. A command with --admin trusts nodes with such a certificate; if not given, it " +
				"trusts the CA certificates of the machine",
			set: text(func(c *Config) *string { return &c.Admin.TLS.CA }),
		},
		{
			Key: "admin", Value: "URL", Command: true,
			Help: "HTTP API for a command to use: https://HOST:PORT, or http with a loopback address; " +
				"if not given, the node on this machine (--admin-listen)",
			set: input.Optional(adminURL),
		},
	}
}

func mysqlAdvertise(c *Config, text string) error {
	if _, _, err := input.Address(text); err != nil { // input.Server would accept a text without a port
		return err
	}
	host, port, err := input.Server(text, 0)
	if err != nil {
		return err
	}
	if isWildcard(host) {
		return fmt.Errorf("%q is not the address of one machine, so MySQL servers cannot connect to it", text)
	}
	c.MySQLAdvertise = net.JoinHostPort(host, strconv.Itoa(int(port)))
	return nil
}

// peerSettings define how this node takes part in a cluster.
func peerSettings() []Setting {
	return slices.Concat([]Setting{
		{
			Key: "node-name", Value: "NAME",
			Help: "name of this node in its cluster: 1 to 64 letters, digits, dots, underscores and dashes; " +
				"if not given, the host name up to the first dot",
			set: nodeName,
		},
		{
			Key: "peer-listen", Value: "ADDR",
			Help: "address for the other nodes of the cluster, like 10.0.0.1:8407; if not given, this node is alone",
			set:  input.Optional(input.AddressField(func(c *Config) *string { return &c.Peers.Listen })),
		},
		{
			Key: "peer-advertise", Value: "HOST:PORT",
			Help: "address to which the other nodes connect; if not given, this node's address in " +
				"--initial-cluster, or --peer-listen",
			set: input.Optional(peerAddress),
		},
		{
			Key: "initial-cluster", Value: "NAME=HOST:PORT,…",
			Help: "all nodes of a new cluster, including this one; the same list on each node. " +
				"After the first start it only helps to find members that have moved, so it can stay",
			set: input.Optional(initialCluster),
		},
		{
			Key: "join", Default: "false", Switch: true,
			Help: "with an empty data directory, wait until `kingbus node add` adds this node to a cluster. " +
				"After that it has no effect, so it can stay",
			set: input.BoolField(func(c *Config) *bool { return &c.Peers.Join }),
		},
	}, peerSecuritySettings(), []Setting{
		{
			Key: "peer-compression", Default: "false", Switch: true,
			Help: "compress the log between nodes with zstd, for nodes that are far apart; both nodes need this " +
				"setting",
			set: input.BoolField(func(c *Config) *bool { return &c.Peers.Compression }),
		},
		{
			Key: "election-timeout", Value: "DURATION", Default: "1s",
			Help: "how long the leader may be silent before the others elect a new one; it sends four " +
				"heartbeats in that time. If its process ends, they do not wait. More for a slow network, and the " +
				"same on all nodes",
			set: input.DurationField(func(c *Config) *time.Duration { return &c.Peers.Election },
				minElection, 10*time.Minute),
		},
	})
}

// peerSecuritySettings define how nodes authenticate each other.
func peerSecuritySettings() []Setting {
	return []Setting{
		{
			Key: "peer-secret-file", Value: "FILE",
			Help: "file with the secret that all nodes of the cluster share, created by `kingbus node secret` " +
				"(or set KINGBUS_PEER_SECRET); nodes use it to authenticate each other and to encrypt their " +
				"connections",
		},
		{Key: "peer-secret", Secret: true, Help: "secret that all nodes of the cluster share"},
		{
			Key: "peer-insecure", Default: "false", Switch: true,
			Help: "accept nodes without TLS from any address: for a private network, " +
				"and while a cluster changes to TLS",
			set: input.BoolField(func(c *Config) *bool { return &c.Peers.Insecure }),
		},
		{
			Key: "peer-cert", Value: "FILE",
			Help: "certificate (PEM) to present to other nodes, as a server and as a client, instead of " +
				"--peer-secret-file",
			set: text(func(c *Config) *string { return &c.Peers.TLS.Cert }),
		},
		{
			Key: "peer-key", Value: "FILE",
			Help: "private key (PEM) for --peer-cert",
			set:  text(func(c *Config) *string { return &c.Peers.TLS.Key }),
		},
		{
			Key: "peer-ca", Value: "FILE",
			Help: "CA certificate (PEM). This CA signs the certificates of all nodes, and no others",
			set:  text(func(c *Config) *string { return &c.Peers.TLS.CA }),
		},
	}
}

// sourceSettings define the connection to the source.
func sourceSettings() []Setting {
	return slices.Concat([]Setting{
		{
			Key: "source", Value: "URL",
			Help: "server from which kingbus reads the binlog: mysql://USER@HOST:PORT; if not given, kingbus serves " +
				"the binlog that it has",
			set: setSource,
		},
		{
			Key: "source-password-file", Value: "FILE",
			Help: "file with the password for the source (or set KINGBUS_SOURCE_PASSWORD)",
		},
		{Key: "source-password", Secret: true, Help: "password for the source"},
		{
			Key: "source-password-command", Value: "COMMAND",
			Help: "program that prints the password for the source, with its arguments: kingbus runs it for each " +
				"login, without a shell, for at most 10 s. For tokens that expire, as cloud services use them",
			set: command(func(c *Config) *string { return &c.Source.PasswordCommand }),
		},
	}, sourceTLSSettings(), []Setting{
		{
			Key: "source-compression", Value: "ALGORITHMS", Default: "uncompressed",
			Help: "compression for a source that is far away: zstd, zlib, uncompressed, or several separated by " +
				"commas. " +
				"kingbus uses the best one that the source supports, and compresses anyway if the source requires it",
			set: algorithms(func(c *Config) *wire.Algorithms { return &c.Source.Compression }),
		},
		{
			Key: "source-zstd-level", Value: "N", Default: "3",
			Help: "zstd level for the source, 1 to 22: a higher level needs less network and more CPU on both sides",
			set: input.NumberField(func(c *Config) *int { return &c.Source.ZstdLevel },
				wire.MinZstdLevel, wire.MaxZstdLevel),
		},
		{
			Key: "source-heartbeat", Value: "DURATION", Default: "5s",
			Help: "how long the source may be silent before it must send a heartbeat; " +
				"after four times as long, kingbus connects again",
			set: input.DurationField(
				func(c *Config) *time.Duration { return &c.Source.Heartbeat },
				100*time.Millisecond,
				time.Hour,
			),
		},
		{
			Key: "start", Value: "WHERE", Default: "oldest",
			Help: "where an empty binlog begins: oldest, current, the name of a binlog file, " +
				"or gtid:SET (after these transactions). Later it has no effect",
			set: text(func(c *Config) *string { return &c.Source.Start }),
		},
	})
}

func sourceTLSSettings() []Setting {
	return []Setting{
		{
			Key: "source-tls-ca", Value: "FILE",
			Help: "CA certificates (PEM) that may sign the source's certificate",
			set:  text(func(c *Config) *string { return &c.Source.TLSFiles.CA }),
		},
		{
			Key: "source-tls-cert", Value: "FILE",
			Help: "certificate (PEM) to present to the source",
			set:  text(func(c *Config) *string { return &c.Source.TLSFiles.Cert }),
		},
		{
			Key: "source-tls-key", Value: "FILE",
			Help: "private key (PEM) for --source-tls-cert",
			set:  text(func(c *Config) *string { return &c.Source.TLSFiles.Key }),
		},
		{
			Key: "source-tls-min-version", Value: "VERSION", Default: "1.2",
			Help: "oldest TLS version to use with the source: 1.0, 1.1, 1.2 or 1.3; MySQL 5.5 and 5.6 may need 1.0",
			set: func(c *Config, text string) (err error) {
				c.Source.TLSFiles.MinVersion, err = parseTLSVersion(text)
				return err
			},
		},
	}
}

// failoverSettings define what happens when the source is lost or switched.
func failoverSettings() []Setting {
	return []Setting{
		{
			Key: "switch-hook", Value: "FILE",
			Help: "program to run on the leader before and after a switchover or failover, with the arguments " +
				"before|after OLD NEW; if the first call fails, the switchover does not begin",
			set: func(c *Config, text string) error { c.Source.SwitchHook = text; return nil },
		},
	}
}

// replicaSettings define the connections of replicas and clients.
func replicaSettings() []Setting {
	return []Setting{
		{
			Key: "replica-user", Value: "NAME",
			Help: "user name for replicas, in addition to the accounts of `kingbus user add`",
			set:  userName(func(c *Config) *string { return &c.Replica.User }),
		},
		{
			Key: "replica-password-file", Value: "FILE",
			Help: "file with the password for --replica-user (or set KINGBUS_REPLICA_PASSWORD)",
		},
		{Key: "replica-password", Secret: true, Help: "password for --replica-user"},
		{
			Key: "tls-cert", Value: "FILE",
			Help: "certificate (PEM) to present to replicas; if not given, the first start creates one in DIR/keys",
			set:  text(func(c *Config) *string { return &c.TLS.Cert }),
		},
		{
			Key: "tls-key", Value: "FILE",
			Help: "private key (PEM) for --tls-cert",
			set:  text(func(c *Config) *string { return &c.TLS.Key }),
		},
		{
			Key: "protocol-compression-algorithms", Value: "ALGORITHMS", Default: "zlib,zstd,uncompressed",
			Help: "compression that replicas and clients may use, as in MySQL's variable of this name: " +
				"without \"uncompressed\", connections must be compressed",
			set: algorithms(func(c *Config) *wire.Algorithms { return &c.Compression }),
		},
		{
			Key: "max-connections", Value: "N", Default: "1000",
			Help: "largest number of connections of replicas and clients; administrators have a few more",
			set:  input.NumberField(func(c *Config) *int { return &c.MaxConnections }, 1, 1_000_000),
		},
		{
			Key: "max-user-connections", Value: "N", Default: "0",
			Help: "largest number of connections of one account, except administrators; 0 = no limit",
			set:  input.NumberField(func(c *Config) *int { return &c.MaxUserConnections }, 0, 1_000_000),
		},
		{
			Key: "memory-limit", Value: "SIZE",
			Help: "memory for this node, at least 256MiB; if not given, half of the machine's memory, " +
				"or 80 % of the limit of its cgroup if that is less",
			set: input.Optional(memoryLimit),
		},
	}
}

func memoryLimit(c *Config, text string) error {
	n, err := input.Size(text)
	if err == nil && n < budget.Minimum {
		err = fmt.Errorf("%q is too little: kingbus needs at least %d MiB", text, budget.Minimum>>20)
	}
	c.MemoryLimit = n
	return err
}

// maxUserName is the longest name of an account of MySQL, in bytes.
const maxUserName = 96

func userName(field func(*Config) *string) input.Field[Config] {
	return func(c *Config, text string) error {
		if strings.IndexByte(text, 0) >= 0 || len(text) > maxUserName {
			return fmt.Errorf("a user name must have at most %d bytes, and no NUL", maxUserName)
		}
		*field(c) = text
		return nil
	}
}

// retentionSettings define how much binlog is kept.
func retentionSettings() []Setting {
	return []Setting{
		{
			Key: "disk-reserve", Value: "SIZE", Default: "64MiB",
			Help: "disk space to keep free: when less is free, kingbus stops reading from the source " +
				"until there is space again",
			set: input.SizeField(func(c *Config) *uint64 { return &c.DiskReserve }),
		},
	}
}

// processSettings define the log and the shutdown.
func processSettings() []Setting {
	return []Setting{
		{
			Key: "log-format", Value: "FORMAT", Default: "text",
			Help: "text or json",
			set: func(c *Config, text string) error {
				text = input.Word(text)
				if text != "text" && text != "json" {
					return fmt.Errorf("%q is neither text nor json", text)
				}
				c.LogFormat = text
				return nil
			},
		},
		{
			Key: "log-level", Value: "LEVEL", Default: "info",
			Help: "debug, info, warn or error",
			set:  func(c *Config, text string) (err error) { c.LogLevel, err = parseLevel(text); return err },
		},
		{
			Key: "audit-log", Value: "WHERE", Default: logging.AuditInLog,
			Help: "where logins, changes and reads of rows are recorded: log (the node's log), off, or the " +
				"absolute path of a file",
			set: setAuditLog,
		},
		{
			Key: "slow-commit", Value: "DURATION", Default: "1s",
			Help: "log transactions that take longer than this until a quorum has stored them or until the " +
				"acknowledgement, with the duration of each step; 0 = none",
			set: input.DurationField(func(c *Config) *time.Duration { return &c.SlowCommit }, 0, 24*time.Hour),
		},
		{
			Key: "drain-timeout", Value: "DURATION", Default: "5s",
			Help: "how long a stop first waits for the connections of --primary-listen to fall silent, and then " +
				"once more for open commits; 0 = not at all",
			set: input.DurationField(func(c *Config) *time.Duration { return &c.DrainTimeout }, 0, time.Hour),
		},
		{
			Key: "shutdown-timeout", Value: "DURATION", Default: "10s",
			Help: "how long a clean stop may take after --drain-timeout, before the process exits anyway",
			set: input.DurationField(func(c *Config) *time.Duration { return &c.ShutdownTimeout },
				time.Second, time.Hour),
		},
	}
}

func parseLevel(s string) (slog.Level, error) {
	switch strings.ToLower(s) {
	case "debug":
		return slog.LevelDebug, nil
	case "info":
		return slog.LevelInfo, nil
	case "warn", "warning":
		return slog.LevelWarn, nil
	case "error":
		return slog.LevelError, nil
	}
	return 0, fmt.Errorf("%q is not one of debug, info, warn, error", s)
}
