// Package variable holds the global system variables that can be changed while kingbus runs. SET
// GLOBAL and SET PERSIST store a value in the settings of the cluster, where it overrides the
// settings of each node. This package defines names, values and limits, also of these settings. Other
// packages put the values into effect: package node gives them what Store.Values returns. So a new
// variable needs a field in Values, a Definition, and a line in the packages node and formats.
package variable

import (
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/settings/acking"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/stream"
)

// Values are the values of all variables.
type Values struct {
	Retention stream.Retention
	// Archive limits what the archive keeps.
	Archive archive.Retention
	// BackupOverdue is the time within which a new backup and a new test are expected.
	BackupOverdue time.Duration
	// SemiSync says whether kingbus is a semi-sync replica of its source. Acknowledge defines what
	// its acknowledgements wait for.
	SemiSync    acking.Mode
	Acknowledge acking.ChainSettings
	// Waits defines how each node waits for its own semi-sync replicas.
	Waits acking.WaitSettings
	// ReplicaMaxLag is the lag above which load balancers are told not to use a replica, or 0.
	ReplicaMaxLag time.Duration
	// FailoverLimit is how many automatic failovers an hour may have.
	FailoverLimit int
	// FailoverDelay is how long the source must be lost at least before an automatic failover.
	FailoverDelay time.Duration
	// FailoverStalled is how long a commit must hang in the source before an automatic failover; 0 means never.
	FailoverStalled time.Duration
	// Failover is FailoverOff, FailoverFollow or FailoverAuto.
	Failover string
	// FailoverAcceptLoss allows an automatic failover that can lose confirmed commits.
	FailoverAcceptLoss bool
	// FailoverAfterCrash allows such a failover only after a crash that a node has seen.
	FailoverAfterCrash bool
	// InjectEmpty lets the leader commit harmless errant GTIDs at the source.
	InjectEmpty bool
	// ReadsFrom is host:port of the server to which kingbus forwards reads. If it is empty, this is
	// the source.
	ReadsFrom string
	// HiddenStatementTables is a list of tables for account.ParseTableGrants.
	HiddenStatementTables string
	// Rejoin is RejoinOff, RejoinClean, RejoinRewind or RejoinRebuild.
	Rejoin string
	// SourceSyncs is SyncsAll or SyncsInnoDB.
	SourceSyncs string
	// LoopbackClients is LoopbackAuto, LoopbackAvoid or LoopbackKeep.
	LoopbackClients string
	// LeaderPlacement is PlacementOff or PlacementNearSource.
	LeaderPlacement string
	// CompareSuspects is CompareByLeader or CompareByTimer.
	CompareSuspects string
	// PrimaryNetworks are the clients that primary-listen admits, for input.ParseNetworks. "" is not set.
	PrimaryNetworks string
	// PrimaryAcceptWindow lets primary-listen pass quick responses without a question to the source.
	PrimaryAcceptWindow bool
	// SourceTLS says how MySQL servers must prove who they are.
	SourceTLS SourceTLS
	// ArchiveUnencrypted allows a new archive without a key.
	ArchiveUnencrypted bool
}

// What kingbus does by itself when the source is lost.
const (
	FailoverOff = "off"
	// FailoverFollow follows the managed server that another tool has made the source, for example
	// Group Replication.
	FailoverFollow = "follow"
	// FailoverAuto makes a managed server the source.
	FailoverAuto = "auto"
)

// Definition describes one variable.
type Definition struct {
	Name    string
	Aliases []string
	// Setting is the node's own setting. It applies if the cluster has no value.
	Setting  Setting
	Type     sql.VarType
	Min, Max uint64   // for sql.VarUint
	Unit     string   // for sql.VarUint: "seconds", "milliseconds", "bytes", or "" for a count
	Values   []string // for sql.VarEnum

	check func(sql.Value) (sql.Value, error)
	get   func(Values) sql.Value
	set   func(*Values, sql.Value)
	// wasBool means that ON and OFF are stored as booleans, as in old data, and by 0.10.0.
	wasBool bool
}

// Setting is a setting of a node: see config.Setting. If Value is "", the flag needs no value.
type Setting struct {
	Key, Value, Default, Help string
	Before                    string // key of the setting that follows in the help text
	Set                       input.Field[Values]
}

const (
	// maxMilliseconds is the longest time.Duration.
	maxMilliseconds = uint64(math.MaxInt64 / time.Millisecond)
	// maxWait is the longest time to wait for semi-sync replicas, in the settings of a node.
	maxWait = 100 * 24 * time.Hour
)

// Definitions returns all variables. Callers share the list, and must not change it.
func Definitions() []Definition { return definitions() }

var definitions = sync.OnceValue(listDefinitions)

func listDefinitions() []Definition {
	return slices.Concat(retention(), archiving(), acknowledgement(), replicas(), failover(), steering(),
		rejoin(), sourceSyncs(), placement(), reads(), networks(), window(), loopback(), hiddenStatements(),
		plainText(), comparing())
}

// retention returns the variables that define which binlog files are removed.
func retention() []Definition {
	return []Definition{
		duration(Definition{
			Name: "binlog_expire_logs_seconds", Unit: "seconds", Max: math.MaxUint32,
			Setting: Setting{
				Key: "retain-age", Value: "DURATION", Default: "0", Before: "disk-reserve",
				Help: "how long to keep a binlog file after it has ended, like 7d; 0 = no limit",
			},
		}, func(v *Values) *time.Duration { return &v.Retention.Age }, 0, 1<<62),
		size(Definition{
			Name: "kingbus_retain_size",
			Setting: Setting{
				Key: "retain-size", Value: "SIZE", Default: "0", Before: "retain-age",
				Help: "how much binlog to keep at least, like 500GB or 64MiB: older files are removed; 0 = no limit",
			},
		}, func(v *Values) *uint64 { return &v.Retention.Bytes }),
		flag(Definition{
			Name: "kingbus_retain_force",
			Setting: Setting{
				Key: "retain-force", Default: "false", Before: "disk-reserve",
				Help: "remove files even if a replica still needs them; slots keep theirs",
			},
		}, func(v *Values) *bool { return &v.Retention.Force }),
	}
}

// archiving returns the variables that define what stays for the archive, and what stays in it.
func archiving() []Definition {
	return []Definition{
		size(Definition{
			Name: "kingbus_archive_hold",
			Setting: Setting{
				Key: "archive-hold", Value: "SIZE", Default: "100GiB", Before: "log-format",
				Help: "how much binlog stays on the nodes beyond --retain-age and --retain-size while the archive " +
					"does not have it; less if a disk is nearly full",
			},
		}, func(v *Values) *uint64 { return &v.Retention.Unarchived }),
		duration(Definition{
			Name: "kingbus_archive_retain_age", Unit: "seconds", Max: math.MaxUint32,
			Setting: Setting{
				Key: "archive-retain-age", Value: "DURATION", Default: "0", Before: "log-format",
				Help: "how long the archive keeps a binlog file after it has ended, like 52w; 0 = no limit",
			},
		}, func(v *Values) *time.Duration { return &v.Archive.Age }, 0, 1<<62),
		size(Definition{
			Name: "kingbus_archive_retain_size",
			Setting: Setting{
				Key: "archive-retain-size", Value: "SIZE", Default: "0", Before: "log-format",
				Help: "how much the archive keeps at least, as stored, like 10TB: older files go; 0 = no limit",
			},
		}, func(v *Values) *uint64 { return &v.Archive.Bytes }),
		count(Definition{
			Name: "kingbus_archive_retain_monthly", Max: 1200,
			Setting: Setting{
				Key: "archive-retain-monthly", Value: "N", Default: "0", Before: "log-format",
				Help: "for how many months the archive also keeps the first backup of the month, without its binlog",
			},
		}, func(v *Values) *int { return &v.Archive.LongTerm.Months }),
		count(Definition{
			Name: "kingbus_archive_retain_yearly", Max: 100,
			Setting: Setting{
				Key: "archive-retain-yearly", Value: "N", Default: "0", Before: "log-format",
				Help: "for how many years the archive also keeps the first backup of the year, without its binlog",
			},
		}, func(v *Values) *int { return &v.Archive.LongTerm.Years }),
		duration(Definition{
			Name: "kingbus_backup_overdue", Unit: "seconds", Min: 3600, Max: math.MaxUint32,
			Setting: Setting{
				Key: "backup-overdue", Value: "DURATION", Default: "48h", Before: "log-format",
				Help: "after how long without a new backup or a passed test kingbus warns; 8d suits weekly backups",
			},
		}, func(v *Values) *time.Duration { return &v.BackupOverdue }, time.Hour, math.MaxUint32*time.Second),
	}
}

// acknowledgement returns the variables for semi-sync acknowledgements to the source.
func acknowledgement() []Definition {
	return []Definition{
		{
			Name: "rpl_semi_sync_replica_enabled", Aliases: []string{"rpl_semi_sync_slave_enabled"}, Type: sql.VarBool,
			Setting: Setting{
				Key: "semi-sync", Value: "MODE", Default: "auto", Before: "start",
				Help: "whether kingbus is a semi-synchronous replica, which acknowledges a transaction when a quorum " +
					"of nodes has it on disk: auto (if the source supports it, and does not rely on semi-sync " +
					"replicas of its own), on (a source without it is not followed) or off",
				Set: func(v *Values, text string) (err error) {
					v.SemiSync, err = acking.ParseMode(onOff(text))
					return err
				},
			},
			get: func(v Values) sql.Value { return sql.Bool(v.SemiSync != acking.ModeOff) },
			set: func(v *Values, x sql.Value) {
				switch {
				case x != sql.Bool(true):
					v.SemiSync = acking.ModeOff
				case v.SemiSync == acking.ModeOff:
					v.SemiSync = acking.ModeAuto
				}
			},
		},
		{
			Name: "kingbus_acknowledge", Type: sql.VarString,
			Setting: Setting{
				Key: "acknowledge", Value: "WHAT", Default: "quorum", Before: "switch-hook",
				Help: "what an acknowledgement to the source means: quorum (a majority of the nodes has the " +
					"transaction on disk), or quorum+N (and N semi-synchronous replicas of any nodes have received " +
					"it); the same on all nodes",
				Set: func(v *Values, text string) (err error) {
					v.Acknowledge.Replicas, err = acking.ParseAcknowledge(input.Word(text))
					return err
				},
			},
			check: func(x sql.Value) (sql.Value, error) {
				if _, err := acking.ParseAcknowledge(x.Text()); err != nil {
					const text = "Variable 'kingbus_acknowledge' can't be set to the value of '%.64s': %v"
					return sql.Null, sql.Errorf(1231, "42000", text, x.Text(), err)
				}
				return x, nil
			},
			get: func(v Values) sql.Value { return sql.String(acking.FormatAcknowledge(v.Acknowledge.Replicas)) },
			set: func(v *Values, x sql.Value) { v.Acknowledge.Replicas, _ = acking.ParseAcknowledge(x.Text()) },
		},
		duration(Definition{
			Name: "kingbus_acknowledge_timeout", Unit: "milliseconds", Min: 1, Max: maxMilliseconds,
			Setting: Setting{
				Key: "acknowledge-timeout", Value: "DURATION", Default: "10s", Before: "switch-hook",
				Help: "how long to wait for the replicas of --acknowledge=quorum+N",
			},
		}, func(v *Values) *time.Duration { return &v.Acknowledge.Timeout }, time.Millisecond, maxWait),
		{
			Name: "kingbus_acknowledge_on_timeout", Type: sql.VarEnum,
			Values: []string{string(acking.PolicyDegrade), string(acking.PolicyHold)},
			Setting: Setting{
				Key: "acknowledge-on-timeout", Value: "POLICY", Default: "degrade", Before: "switch-hook",
				Help: "what happens after --acknowledge-timeout: degrade (the quorum is enough until the replicas " +
					"have caught up) or hold (the source waits for the replicas without limit)",
				Set: func(v *Values, text string) (err error) {
					v.Acknowledge.Policy, err = acking.ParsePolicy(input.Word(text))
					return err
				},
			},
			get: func(v Values) sql.Value { return sql.String(string(v.Acknowledge.Policy)) },
			set: func(v *Values, x sql.Value) { v.Acknowledge.Policy = acking.Policy(x.Text()) },
		},
	}
}

// replicas returns the variables that define how a node waits for its own semi-sync replicas.
func replicas() []Definition {
	return []Definition{
		flag(Definition{
			Name: "rpl_semi_sync_source_enabled", Aliases: []string{"rpl_semi_sync_master_enabled"},
			Setting: Setting{
				Key: "replica-semi-sync", Default: "true", Before: "tls-cert",
				Help: "whether this node counts the acknowledgements of its semi-sync replicas " +
					"(rpl_semi_sync_source_enabled). Commits wait for replicas only with --acknowledge=quorum+N",
			},
		}, func(v *Values) *bool { return &v.Waits.Enabled }),
		duration(Definition{
			Name: "rpl_semi_sync_source_timeout", Aliases: []string{"rpl_semi_sync_master_timeout"},
			Unit: "milliseconds", Max: maxMilliseconds,
			Setting: Setting{
				Key: "replica-semi-sync-timeout", Value: "DURATION", Default: "10s", Before: "tls-cert",
				Help: "after how long the status reports that replicas have not acknowledged; nothing waits for them " +
					"(rpl_semi_sync_source_timeout)",
			},
		}, func(v *Values) *time.Duration { return &v.Waits.Timeout }, time.Millisecond, maxWait),
		count(Definition{
			Name:    "rpl_semi_sync_source_wait_for_replica_count",
			Aliases: []string{"rpl_semi_sync_master_wait_for_slave_count"},
			Min:     1, Max: math.MaxUint16,
			Setting: Setting{
				Key: "replica-semi-sync-count", Value: "N", Default: "1", Before: "tls-cert",
				Help: "how many replicas the status expects to acknowledge " +
					"(rpl_semi_sync_source_wait_for_replica_count)",
			},
		}, func(v *Values) *int { return &v.Waits.Replicas }),
		flag(Definition{
			Name: "rpl_semi_sync_source_wait_no_replica", Aliases: []string{"rpl_semi_sync_master_wait_no_slave"},
			Setting: Setting{
				Key: "replica-semi-sync-no-replica", Default: "true", Before: "tls-cert",
				Help: "whether the timeout also applies if too few replicas are connected " +
					"(rpl_semi_sync_source_wait_no_replica)",
			},
		}, func(v *Values) *bool { return &v.Waits.NoReplica }),
	}
}

func failover() []Definition {
	return []Definition{
		{
			Name: "kingbus_failover", Type: sql.VarEnum, Values: []string{FailoverOff, FailoverFollow, FailoverAuto},
			Setting: Setting{
				Key: "failover", Value: "off|follow|auto", Default: "off", Before: "switch-hook",
				Help: "what happens when a majority of the nodes has lost the source: off (the operator decides), " +
					"follow (kingbus follows the managed server that another tool has promoted, " +
					"for example Group Replication) or auto (kingbus promotes one of them)",
				Set: func(v *Values, text string) error {
					text = onOff(text)
					if text != FailoverOff && text != FailoverFollow && text != FailoverAuto {
						return errors.New("it must be off, follow or auto")
					}
					v.Failover = text
					return nil
				},
			},
			get: func(v Values) sql.Value { return sql.String(v.Failover) },
			set: func(v *Values, x sql.Value) { v.Failover = x.Text() },
		},
		acceptLoss(),
		flag(Definition{
			Name: "kingbus_inject_empty",
			Setting: Setting{
				Key: "inject-empty", Default: "false", Before: "switch-hook",
				Help: "commit an empty transaction at a MySQL source for each errant transaction of a managed " +
					"replica that changes no data, like FLUSH PRIVILEGES",
			},
		}, func(v *Values) *bool { return &v.InjectEmpty }),
	}
}

func reads() []Definition {
	return []Definition{
		{
			Name: "kingbus_reads_from", Type: sql.VarString,
			Setting: Setting{
				Key: "reads-from", Value: "HOST:PORT", Before: "reads-connections",
				Help: "server to which kingbus forwards reads, such as a replica; if not given, the source. " +
					"The TLS settings for the source apply. Must be the same on all nodes",
				Set: input.Optional(input.AddressField(func(v *Values) *string { return &v.ReadsFrom })),
			},
			check: func(x sql.Value) (sql.Value, error) {
				host, port, err := net.SplitHostPort(x.Text())
				n, _ := strconv.ParseUint(port, 10, 16)
				if input.HasLogin(x.Text()) && (err != nil || host == "" || n == 0) {
					return sql.Null, sql.Errorf(1231, "42000", "Variable 'kingbus_reads_from': %v", input.ErrLogin)
				}
				if x.Text() != "" && (err != nil || host == "" || n == 0) {
					const text = "Variable 'kingbus_reads_from' can't be set to the value of '%.64s': " +
						"it is HOST:PORT, or '' for the source"
					return sql.Null, sql.Errorf(1231, "42000", text, x.Text())
				}
				return x, nil
			},
			get: func(v Values) sql.Value { return sql.String(v.ReadsFrom) },
			set: func(v *Values, x sql.Value) { v.ReadsFrom = x.Text() },
		},
	}
}

// onOff returns a keyword in lower case, with on and off for the other forms of a boolean.
func onOff(text string) string {
	on, err := input.Bool(input.Unquote(text))
	switch {
	case err != nil:
		return input.Word(text)
	case on:
		return "on"
	}
	return "off"
}

// units are the units of durations.
var units = map[string]time.Duration{"seconds": time.Second, "milliseconds": time.Millisecond}

// duration completes the definition of a variable that is a duration. The node's own setting may be
// from least to most.
func duration(d Definition, field func(*Values) *time.Duration, least, most time.Duration) Definition {
	unit := units[d.Unit]
	d.Setting.Set = input.DurationField(field, least, most)
	return number(d,
		func(v Values) uint64 { return uint64(*field(&v) / unit) },
		func(v *Values, n uint64) { *field(v) = time.Duration(n) * unit })
}

func size(d Definition, field func(*Values) *uint64) Definition {
	d.Unit, d.Max = "bytes", math.MaxInt64
	d.Setting.Set = input.SizeField(field)
	return number(d, func(v Values) uint64 { return *field(&v) }, func(v *Values, n uint64) { *field(v) = n })
}

func count(d Definition, field func(*Values) *int) Definition {
	d.Setting.Set = input.NumberField(field, int(d.Min), int(d.Max))
	return number(d,
		func(v Values) uint64 { return uint64(*field(&v)) },
		func(v *Values, n uint64) { *field(v) = int(n) })
}

func number(d Definition, get func(Values) uint64, set func(*Values, uint64)) Definition {
	d.Type = sql.VarUint
	d.get = func(v Values) sql.Value { return sql.Uint(get(v)) }
	d.set = func(v *Values, x sql.Value) { n, _ := x.Uint64(); set(v, n) }
	return d
}

func flag(d Definition, field func(*Values) *bool) Definition {
	d.Type, d.Setting.Set = sql.VarBool, input.BoolField(field)
	d.get = func(v Values) sql.Value { return sql.Bool(*field(&v)) }
	d.set = func(v *Values, x sql.Value) { *field(v) = x == sql.Bool(true) }
	return d
}

// variable returns the variable for SQL sessions, with its value from get.
func (d Definition) variable(get func() Values) sql.Variable {
	return sql.Variable{
		Name:    d.Name,
		Aliases: d.Aliases,
		Type:    d.Type,
		Dynamic: true,
		Min:     d.Min,
		Max:     d.Max,
		Values:  d.Values,
		Check:   d.check,
		Get:     func() sql.Value { return d.get(get()) },
	}
}

// encode returns the JSON form of a value: a boolean, a number or a string.
func (d Definition) encode(v sql.Value) any {
	switch {
	case d.Type == sql.VarBool:
		return v == sql.Bool(true)
	case d.wasBool && (v.Text() == "ON" || v.Text() == "OFF"):
		return v.Text() == "ON"
	case d.Type == sql.VarUint:
		n, _ := v.Uint64()
		return n
	}
	return v.Text()
}

// decode reads a stored value.
func (d Definition) decode(raw []byte) (sql.Value, error) {
	text := string(raw)
	var v sql.Value
	switch {
	case d.Type == sql.VarBool && (text == "true" || text == "false"):
		return sql.Bool(text == "true"), nil
	case d.wasBool && (text == "true" || text == "false"):
		return d.check(sql.String(text))
	case d.Type == sql.VarUint:
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil || n < d.Min || n > d.Max {
			return v, fmt.Errorf("%s is %.64s, not a number from %d to %d", d.Name, text, d.Min, d.Max)
		}
		return sql.Uint(n), nil
	case d.Type == sql.VarString || d.Type == sql.VarEnum:
		return d.decodeText(raw)
	}
	return v, fmt.Errorf("%s has the invalid value %.64s", d.Name, text)
}
