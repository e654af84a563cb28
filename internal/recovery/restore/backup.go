package restore

import (
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
)

// A server requests what its gtid_executed lacks. If the set lags behind the data, transactions are
// applied twice, often without an error. If the set is ahead, transactions are skipped. So a replay
// begins only if something confirms the set: the backup's own description, or the way in which the
// server has got the set.

// Backup is what the operator says about the backup on a server. The zero value says nothing.
type Backup struct {
	// GTIDs are the transactions that the backup contains.
	GTIDs gtid.Set
	// AsServer means that the operator confirms the server's gtid_executed.
	AsServer bool
}

// AsServer is the text for Backup.AsServer.
const AsServer = "server"

// ParseBackup parses a GTID set, AsServer, or "".
func ParseBackup(text string) (b Backup, err error) {
	if b.AsServer = text == AsServer; !b.AsServer {
		b.GTIDs, err = gtid.ParseAnySet(text)
	}
	return b, err
}

// replaying reports whether the server has got its newest transactions from a replay that has not
// been finished. An account alone does not show that: the backup may have been restored again
// since.
func (st looked) replaying() bool {
	switch {
	case st.noted():
		return true
	case st.replay == nil:
		return false
	case st.maria:
		return st.attached() || st.Executed.Position().Equal(st.replay.Executed.Position())
	}
	return st.attached() || st.Executed.Subtract(st.how.Skip).Equal(st.replay.Executed)
}

// confirm refuses a server unless its gtid_executed describes its data. known has all transactions
// that kingbus has or had.
func (b Backup) confirm(st looked, origin mysqlctl.Origin, known gtid.Set) error {
	const name = "give --backup-gtids with the backup's file: xtrabackup_binlog_info, @.json of MySQL Shell, " +
		"metadata of mydumper, or the file of mysqldump. "
	switch has := st.Executed; {
	case b.AsServer || st.replaying():
		return nil
	case !b.GTIDs.IsEmpty():
		return b.compare(st, known)
	case st.maria && !origin.Replicated:
		return refuse("give --backup-gtids with the backup's file: the file of mariadb-dump, or "+
			"mariadb_backup_binlog_info, which is xtrabackup_binlog_info before MariaDB 11.1. If the position is "+
			"right, give --backup-gtids "+AsServer, "nothing confirms its gtid_slave_pos, '%s'", brief(has))
	case st.maria:
		return nil
	case has.IsEmpty() && origin.HasTables:
		return refuse(name+"If the backup is older than the first transaction, give --backup-gtids "+AsServer,
			"it has tables, but no GTIDs, so nothing says which transactions its data contain")
	case has.IsEmpty() || origin.Stated || has.Equal(origin.Cloned) || logsNewest(has, origin.Purged, known):
		return nil
	}
	return refuse(name+"After CLONE, or a copy of a server that was shut down, give --backup-gtids "+AsServer,
		"nothing confirms its gtid_executed, %s. The set comes from the table mysql.gtid_executed, which can lag "+
			"behind the data in a copy without binlog files", brief(st.Executed))
}

// logsNewest reports whether the server's own binlog files have its newest transactions. MySQL then
// takes gtid_executed from these files. Files that are left from before the backup was restored end
// earlier, perhaps with the last transaction of a former source. So the files must also have the
// server's newest transaction of each source of which known has more.
func logsNewest(executed, purged, known gtid.Set) bool {
	logged := executed.Subtract(purged)
	for _, sid := range executed.SIDs() {
		last := executed.Last(sid)
		matters := !logged.Last(sid).IsZero() || known.Last(sid).GNO > last.GNO
		if matters && !logged.Contains(last) {
			return false
		}
	}
	return !logged.IsEmpty()
}

// loadAgain is the way on for a server with transactions of its own. Nothing shows what they have changed,
// so no advice may make the server forget their GTIDs.
const loadAgain = "restore the backup again into an empty server that has event_scheduler=OFF. Load it, and create " +
	"accounts, with sql_log_bin = OFF (MySQL Shell: skipBinlog). Then give --backup-gtids with the backup's file"

// neverHad refuses a server with unknown transactions. If a source of the cluster has committed them, they have come
// with the backup, so another load would not help.
func neverHad(unknown, known gtid.Set) error {
	next := loadAgain
	if slices.ContainsFunc(unknown.SIDs(), func(sid gtid.SID) bool { return !known.Last(sid).IsZero() }) {
		next = "if the server has started on a snapshot of a source, use a replica's snapshot, or an older one. Keep " +
			"this one, which may have the last copy of these transactions. Otherwise, " + next
	}
	return refuse(next, "it has transactions that kingbus never had: %s", brief(unknown))
}

// compare refuses a server whose gtid_executed is not that of the backup.
func (b Backup) compare(st looked, known gtid.Set) error {
	set := "if the whole backup was restored, and nothing has changed the data since, run this on the server: " +
		strings.Join(mysqlctl.SetGTIDs(st.Version, b.GTIDs), "; ") + ";"
	more, lacks := st.Executed.Subtract(b.GTIDs), b.GTIDs.Subtract(st.Executed)
	switch {
	case st.maria && !st.Executed.Equal(b.GTIDs):
		return refuse("if the server has replicated since, give --backup-gtids "+AsServer+". Otherwise, "+set,
			"its gtid_slave_pos is '%s', and the backup has %s", brief(st.Executed), brief(b.GTIDs))
	case !known.ContainsSet(more):
		return neverHad(more.Subtract(known), known)
	case !more.IsEmpty() && lacks.IsEmpty():
		// The GTIDs look the same on a server that has kept them from before a load.
		return refuse("xtrabackup's file can lag behind its copy. If this is such a copy with only its own binlog "+
			"file, or if the server has replicated since, leave out --backup-gtids. If the server was used before, "+
			loadAgain, "its gtid_executed has more than the backup: %s", brief(more))
	case !more.IsEmpty():
		return refuse(loadAgain, "its gtid_executed has more than the backup: %s. It lacks %s", brief(more),
			brief(lacks))
	case !lacks.IsEmpty():
		return refuse(set, "its gtid_executed lacks transactions of the backup, which would be applied twice: %s",
			brief(lacks))
	}
	return nil
}
