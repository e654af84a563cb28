package upgrade

import "math"

// Change is a command that TestMixedCluster sends to the only upgraded node.
type Change struct {
	// Command has the arguments. $NAME is a value of the test: see mixed.values.
	Command string
	// Needs is the data format from which on the command works. Before it, the command must fail.
	// It is 0 for all that the previous release can do.
	Needs uint16
	// Refusal is a part of that error. If it is empty, the error must advise to finish the upgrade.
	Refusal string
	// Unfit is a part of the error from that format on, if the test's servers do not fit the command.
	Unfit string
	// Prepare names what the test does first, unless the command must fail: see mixed.prepare.
	Prepare string
}

// Changes returns each command that changes a cluster, with each of its flags, in the order in which
// they run. TestMixedClusterIsComplete in cmd/kingbus compares them with the command tree.
func Changes() []Change { return append(clusterChanges(), serverChanges()...) }

func clusterChanges() []Change {
	const (
		restore = "restore replay $DB2 --user restorer --password-file $PASSWORD --backup-gtids server "
		never   = math.MaxUint16
	)
	return []Change{
		// An older node leads.
		{Command: "node transfer n1"},
		{Command: "user add cdc --password-file $PASSWORD --require-tls --privileges select,reload"},
		{Command: "user add boss@10.% --hash-file $HASH --native --super --locked"},
		{Command: "user alter cdc --hash-file $HASH --native --super --locked --require-tls=false"},
		{Command: "user alter boss@10.% --password-file $PASSWORD --privileges references"},
		{Command: "user add part --password-file $PASSWORD --tables shop.*"},
		{Command: "user add own --password-file $PASSWORD --reads-user own --reads-password-file $PASSWORD"},
		{Command: "user alter boss@10.% --tables shop.*"},
		{Command: "user alter boss@10.% --reads-user boss --reads-password-file $PASSWORD"},
		{Command: "user alter boss@10.% --password-file $PASSWORD --retain-current-password"},
		{Command: "user alter boss@10.% --discard-old-password"},
		{Command: "user drop boss@10.%"},
		{Command: "config set binlog_expire_logs_seconds=604800"},
		{Command: "config set retain-age=14d"},
		{Command: "config set kingbus_failover=off"},
		{Command: "config set kingbus_archive_retain_age=604800"},
		{Command: "config set kingbus_archive_retain_age=86400 --yes"},
		{Command: "config reset binlog_expire_logs_seconds kingbus_failover kingbus_archive_retain_age"},
		{Command: "config set failover-limit=3 failover-delay=1s replica-max-lag=30s"},
		{Command: "config set archive-retain-monthly=12 archive-retain-yearly=7 backup-overdue=8d"},
		{Command: "config set leader-placement=near-source"},
		{Command: "config set failover-stalled=10min"},
		{Command: "config set failover-accept-loss=true"},
		{Command: "config set failover-accept-loss=after-crash"},
		{Command: "config reset failover-accept-loss"},
		{Command: "source pause-failover 1h"},
		{Command: "source resume-failover"},
		{Command: "slot create a --user cdc --server-id 7 --from $FILE --max-size 1GiB --max-age 1h"},
		{Command: "slot create b --user replica"},
		{Command: "slot drop a"},
		{Command: "token create ann"},
		{Command: "token create metrics --read-only --valid-for 1h"},
		{Command: "token revoke metrics"},
		{Command: "token shared on"},
		{Command: "upgrade finish", Needs: never, Refusal: "the upgrade cannot be finished"},
		{Command: "finding accept binlog_filter", Needs: never, Refusal: "no finding"},
		{Command: "finding accept backup_test_failed db2", Needs: never, Refusal: "no finding"},
		{Command: "finding revoke binlog_filter", Needs: never, Refusal: "no such finding"},

		{Command: restore + "--before-gtid $GTID --dry-run"},
		{Command: restore + "--to latest --skip-gtid $GTID --replicate-from 127.0.0.1:$PORT --dry-run"},
		{Command: restore + "--before-gtid $GTID --ssl-ca $DB2_CA"},
		{Command: restore + "--to latest --history 1 --dry-run"},
		{Command: restore + "--to latest"},

		{Command: "source stop"},
		{Command: "source change --host 127.0.0.1 --port $PORT --user repl --password-file $PASSWORD"},
		{Command: "source change --heartbeat 2s --get-public-key"},
		{Command: "source change --start oldest", Needs: never, Refusal: "the binlog is not empty"},
		{Command: "source change --ssl --ssl-verify --ssl-ca $CA --ssl-cert $CERT --ssl-key $KEY"},
		{Command: "source change --accept-key $FINGERPRINT"},
		{Command: "source change --accept-key="},
		{Command: "source change --accept-next-key $FINGERPRINT"},
		{Command: "source change --compression zstd"},
		{Command: "source change --zstd-level 5"},
		{Command: "source reset"},
		{Command: "source start --until after:$GTID"},
		{Command: "source stop --yes"},
		{Command: "source start"},
		{Command: "source new-history --dry-run --json --restored"},
		{
			Command: "source new-history --yes --start current --reused $GTID --skipped $GTID",
			Unfit:   "has not left out",
		},

		{Command: "node add n4 $N4 --learner", Prepare: "start n4"},
		{Command: "node promote n4"},
		{Command: "node remove n4 --verify"},
		{Command: "node remove n4 --wiped"},
	}
}

func serverChanges() []Change {
	const manager = " --user manager --password-file $PASSWORD"
	return []Change{
		{Command: "server add db1 $DB1 --ssl-ca $DB1_CA" + manager},
		{Command: "server add db2 $DB2 --priority 50" + manager},
		{Command: "server add db3 $DB2 --priority never" + manager},
		{Command: "server change db2 --priority 50"},
		{
			Command: "server rotate-password --account repl --new-password-file $PASSWORD --ssl-ca $DB1_CA " +
				"--skip db2 --replica $DB2 --keep-old --backups --backup-password-file $PASSWORD --yes --dry-run" +
				manager,
			Unfit: "the administrator lacks privileges",
		},
		{Command: "server change db1 --ssl-ca $DB1_CA --password-file $PASSWORD"},
		{Command: "server change db2 --accept-key= --accept-next-key $FINGERPRINT"},
		{Command: "server rejoin db2"},
		{
			Command: "server compare db2 --user restorer --password-file $PASSWORD --table d.* --exclude d.other " +
				"--max-load 100 --wait 1m --show-values --if-older-than 7d",
		},
		{Command: "server handover db2"},

		// The upgraded node leads, and writes each step of the switchovers.
		{Command: "node transfer n3", Prepare: "restart db2"}, // after its handover, db2 is expected to stop
		{Command: "source switch --to db2 --dry-run", Prepare: "catch up"},
		{Command: "source switch db2 --timeout 1m --despite other_settings"},
		{Command: "source switch db1 --older --dry-run", Prepare: "catch up"},
		{Command: "source switch db1 --lock-out --timeout 1m"},
		{Command: "source switch db2 --older --timeout 1m", Prepare: "catch up"},
		{Command: "source switch db1 --promoted --timeout 1m", Prepare: "promote db1"},
		{Command: "server rejoin db2 --rewind --dry-run"},
		{Command: "config set rejoin=off"},
		{Command: "config set loopback-clients=avoid"},
		{Command: "config set primary-networks=0.0.0.0/0,::/0"},
		{Command: "config set source-tls=preferred"},
		{Command: "config set archive-unencrypted=true"},
		{Command: "config set primary-accept-window=true", Needs: 13},
		{Command: "config set compare-suspects=timer", Needs: 13},
		{Command: "maintenance --end --limit 1h --servers db2 --despite replica", Needs: 13},
		{Command: "maintenance --wait"},
		{Command: "notify set --resume --webhook-file /dev/null --heartbeat-file /dev/null", Needs: 13},
		{Command: "config set inject-empty=true"},
		{Command: "config set source-syncs=innodb"},
		{Command: "config set hidden-statement-tables=ops.beat"},
		{Command: "server rejoin db2 --rebuild --dry-run"},
		{Command: "server rejoin db1 --rebuild --force-copy", Unfit: "it is the source"},
		{Command: "server rejoin db2 --rebuild"},
		{Command: "binlog purge --to $FILE --dry-run", Prepare: "catch up"},
		{Command: "binlog purge --to $FILE"},

		// An older node leads, and fails over.
		{Command: "node transfer n1"},
		{Command: "binlog purge --before 168h"},
		{Command: "source failover --force --despite loss --dry-run", Prepare: "catch up"},
		{Command: "source failover --to db2 --despite loss --dry-run", Prepare: "kill db1"},
		{Command: "source failover --to db2 --timeout 1m --force --despite hook,loss"},
		{Command: "server remove db1"},
	}
}
