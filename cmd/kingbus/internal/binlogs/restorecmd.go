package binlogs

import (
	"cmp"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/failover/mysqlctl"
)

const restoreHelp = `Point-in-time recovery: restore the data that a MySQL or MariaDB server had at any time.

If requested rows or objects are missing, the exit code is 1. Times without an offset are UTC.

A doubt is a reason why the result may not be exact. A restore refuses a doubt that it knows in
advance. If a doubt shows only later, it keeps the result, starts and renames nothing, and exits
with 9. In both cases, it prints how to go on. --despite accepts doubts by their codes.

The forms "restore --into DIR", "restore --table NAME" and "restore --server HOST" work, too.`

const restoreIntoHelp = `Restore a whole server to a point in time. The command takes an earlier backup from the
archive of kingbus, and replays the binlog on it with a temporary, private server, the scratch
server. The result is a data directory in DIR, on which you can start MySQL or MariaDB.

This machine needs access to the archive, the archive's key, and the server's programs. No
kingbus node has to run. DIR must be empty, and you must give --to or --before-gtid.

Each scheduled event is disabled in the result, so that it does not change the restored data.
ALTER EVENT enables it again. If the command is interrupted, run it again. Until it has
finished, no server can start on DIR.

To make a new replica, give --to latest and --replica. Start the server, or let --start do that.
Then run "kingbus server prepare" with only that server's name, which starts its replication.

With --in-place, DIR has a writable clone of a volume snapshot, which takes the place of the
backup. The command changes that clone, and copies nothing, so its time does not grow with the
size of the data. If it is interrupted, make a new clone.`

const restoreTableHelp = `Restore tables from a backup and the binlog, and copy them into the running source (your
primary). By default, you get them as they were just before their last DROP or TRUNCATE. If that
is a DROP, and another one lies within seven days before it, the command lists both moments
instead. NAME is DATABASE.TABLE, or 'DATABASE.*' for a whole database. If you name several
tables, they must be in the same database.

The command first unpacks a whole backup in --work-dir, and starts a scratch server on it, so it
needs the time and the disk space for that. There it replays only the rows of the requested
tables and of their ancestors by foreign key. If anything else may have changed those tables,
such as DDL, it replays the binlog for all tables, and says why. It then shows the tables that
it has found, and asks before it copies them.

It never replaces or fills an existing table. So after a TRUNCATE, or to restore an older state
beside the present one, give the copy another name with --as.

If a doubt shows only in the copies, such as rows without their parents, they keep temporary
names. The command then prints how to finish with --resume. --yes accepts no doubt.

With --from-dir DIR --in-place, the command takes a writable clone of a volume snapshot instead
of a backup. It uses the clone up, so no server can start on DIR afterwards.`

const restoreReplayHelp = `Replay the binlog on a spare server, on which you have restored a backup of your own.
It may come from xtrabackup, CLONE, MySQL Shell, mydumper, mysqldump, mariadb-dump or mariadb-backup.
Load a dump only into an empty server.

The server's gtid_executed (MariaDB: gtid_slave_pos) must have exactly the transactions in the
backup. --backup-gtids compares it with the backup's own record, and checks that a dump is complete.

The server replicates from a node up to the moment, or with --archive from this command. Meanwhile,
it is read-only, and its event scheduler is off. After an interruption, run the command again.

The account needs these privileges ON *.*:
` + mysqlctl.ReplayGrants + `.
With ` + mysqlctl.ReplayCheckGrants + `, the command also finds old tables, disabled events and
open XA transactions, and avoids a crash of MySQL 8 in cascades. Without REFERENCES, it has a
doubt about a dump that was just loaded.
On MariaDB, the account needs these, and EVENT to find disabled events:
` + mysqlctl.MariaReplayGrants + `.`

// restoreCommand returns the group. It also runs the forms without a subcommand, whose flags are hidden.
func restoreCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore into DIR | table NAME... | replay HOST[:PORT]",
		Short: "Point-in-time recovery of a server or of tables",
		Long:  restoreHelp,
		Example: `  kingbus restore into /var/lib/mysql --to 2026-12-01T12:00:00 --start mysql
  kingbus restore table shop.orders --user dba
  kingbus restore replay r1 --to latest --user root --backup-gtids dump.sql`,
		Args: cobra.NoArgs,
	}
	f, flags := addRestoreFlags(cmd, p), cmd.Flags()
	flags.VisitAll(func(flag *pflag.Flag) { flag.Hidden = true })
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case flags.Changed("table"):
			return f.run(cmd, ofTables)
		case flags.Changed("into"):
			return f.run(cmd, intoDirectory)
		case flags.Changed("server"):
			return f.run(cmd, onSpareServer)
		}
		return cli.UsageError("say what to restore: `kingbus restore into DIR` for a server, " +
			"`kingbus restore table NAME` for a table, or `kingbus restore replay HOST` for a backup of your own")
	}
	cmd.AddCommand(restoreIntoCommand(p), restoreTableCommand(p), restoreReplayCommand(p))
	return cmd
}

func restoreIntoCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "into DIR",
		Short: "Restore a server from the archive into an empty data directory",
		Long:  restoreIntoHelp,
		Example: `  kingbus restore into /var/lib/mysql --to 2026-12-01T12:00:00 --start mysql
  kingbus restore into /var/lib/mysql --before-gtid 3e11fa47-71ca-11e1-9e33-c80aa9429562:23
  kingbus restore into /var/lib/mysql --to latest --start mariadb --replica
  kingbus restore into /mnt/clone --in-place --to 2026-12-01T12:00:00`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs),
	}
	f := addRestoreFlags(cmd, p)
	keepRestoreFlags(cmd, map[string]string{"config": "settings `FILE` with the archive (default " + cli.Packaged +
		")"},
		"backup", "start", "replica", "in-place", "confirm-clone", "variable", "wait", "mysqld", "run-as")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		f.fromBackup.into.Dir = args[0]
		return f.run(cmd, intoDirectory)
	}
	return cmd
}

func restoreTableCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "table NAME...",
		Short: "Bring dropped or truncated tables back into the source",
		Long:  restoreTableHelp,
		Example: `  kingbus restore table shop.orders shop.items --user dba
  kingbus restore table 'shop.*' --user dba
  kingbus restore table shop.orders --to 2h --as orders_old --server db1 --user dba
  kingbus restore table shop.orders --from-dir /mnt/clone --in-place --user dba`,
		Args:              cobra.MinimumNArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	f := addRestoreFlags(cmd, p)
	keepRestoreFlags(cmd, map[string]string{
		"user":   "an administrator of the source",
		"ssl-ca": "file with the CA certificates (PEM) that may sign the source's certificate",
	}, append([]string{
		"as", "exclude", "yes", "user", "password-file", "server", "ssl-ca", cli.AcceptKey, "backup", "work-dir",
		"full-replay", "resume", "from-dir", "in-place", "confirm-clone", "variable", "wait", "mysqld", "run-as",
	}, cli.AskSettings...)...)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		f.tables.names = args
		return f.run(cmd, ofTables)
	}
	return cmd
}

func restoreReplayCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replay HOST[:PORT]",
		Short: "Replay the binlog on a spare server that has a backup of your own",
		Long:  restoreReplayHelp,
		Example: `  kingbus restore replay r1 --to 2026-12-01T12:00:00 --user root --backup-gtids dump.sql --dry-run
  kingbus restore replay r1 --before-gtid 3e11fa47-71ca-11e1-9e33-c80aa9429562:23 --user root
  kingbus restore replay r1 --to latest --user root --archive s3://backups/kingbus \
    --archive-identity-file archive.key`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	f := addRestoreFlags(cmd, p)
	keepRestoreFlags(cmd, map[string]string{
		"to":      toHelp,
		"archive": "read this archive, without a node: s3://BUCKET/PREFIX?region=NAME or file:///DIR",
	}, append([]string{
		"user", "password-file", "backup-gtids", "ssl-ca", cli.AcceptKey, "replicate-from", "mysql-listen",
	}, cli.AskSettings...)...)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		f.server = args[0]
		return f.run(cmd, onSpareServer)
	}
	return cmd
}

// keepRestoreFlags leaves a subcommand the flags of all restores, and its own. help replaces the texts of some.
func keepRestoreFlags(cmd *cobra.Command, help map[string]string, own ...string) {
	all := cmd.Flags()
	cmd.ResetFlags()
	cmd.Flags().SortFlags = false
	for _, name := range slices.Concat([]string{"to", "before-gtid", "dry-run"}, own, []string{
		"config", "archive", "archive-identity-file", "archive-end", AcceptEndFlag, "skip-gtid", "history",
		UnloggedFlag, "store-wait", "json", "despite", "strict",
	}) {
		flag := all.Lookup(name)
		flag.Usage = cmp.Or(help[name], flag.Usage)
		cmd.Flags().AddFlag(flag)
	}
}
