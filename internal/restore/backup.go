package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/version"
	"kingbus/internal/mysqlctl"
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
		b.GTIDs, err = gtid.ParseSet(text)
	}
	return b, err
}

// maxHead is how many bytes ReadBackup reads. A dump has its GTIDs before its data.
const maxHead = 16 << 20

var (
	// descriptions match the GTID set in the files that describe backups.
	descriptions = []*regexp.Regexp{
		// xtrabackup_binlog_info
		regexp.MustCompile(`\A\S+\t\d+\t([^\t]*)\z`),
		// @.json of MySQL Shell
		regexp.MustCompile(`(?s)\A\s*\{.*"gtidExecuted"\s*:\s*"([^"]*)"`),
		// mysqldump
		regexp.MustCompile(`(?m)^(?:/\* )?SET @@GLOBAL.GTID_PURGED=(?:/\*.*?\*/ )?'\+?([^']*)'`),
	}
	inconsistent = regexp.MustCompile(`(?s)\A\s*\{.*"gtidExecutedInconsistent"\s*:\s*true`)
)

// ReadBackup returns the GTIDs in xtrabackup_binlog_info, in @.json of MySQL Shell, or in a file of
// mysqldump.
func ReadBackup(file io.Reader) (gtid.Set, error) {
	head, err := io.ReadAll(io.LimitReader(file, maxHead))
	if err != nil {
		return gtid.Set{}, err
	}
	if inconsistent.Match(head) {
		return gtid.Set{}, errors.New("the dump is not consistent (gtidExecutedInconsistent), so no GTID set " +
			"describes its data: use another backup")
	}
	for _, description := range descriptions {
		if found := description.FindSubmatch(head); found != nil {
			set, err := gtid.ParseSet(strings.ReplaceAll(string(found[1]), `\n`, ""))
			if err != nil || !set.IsEmpty() {
				return set, err
			}
		}
	}
	return gtid.Set{}, errors.New("it has no GTIDs: give xtrabackup_binlog_info, @.json of MySQL Shell, or an " +
		"uncompressed file of mysqldump --set-gtid-purged=ON")
}

// replaying reports whether the server has got its newest transactions from a replay that has not
// been finished. An account alone does not show that: the backup may have been restored again
// since.
func (st looked) replaying() bool {
	return st.replay != nil && (st.From != "" || st.Executed.Equal(st.replay.Executed))
}

// confirm asks a server how it has got its GTIDs, for Backup.confirm.
func (r *Restorer) confirm(ctx context.Context, c mysqlctl.Conn, st looked, b Backup) error {
	origin, err := c.Origin(ctx)
	if err != nil {
		return err
	}
	return b.confirm(st, origin, r.known())
}

// confirm refuses a server unless its gtid_executed describes its data. known has all transactions
// that kingbus has or had.
func (b Backup) confirm(st looked, origin mysqlctl.Origin, known gtid.Set) error {
	const name = "give --backup-gtids with the backup's file: xtrabackup_binlog_info, @.json of MySQL Shell, or the " +
		"file of mysqldump. "
	switch has := st.Executed; {
	case b.AsServer || st.replaying():
		return nil
	case !b.GTIDs.IsEmpty():
		return b.compare(st, known)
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

// compare refuses a server whose gtid_executed is not that of the backup.
func (b Backup) compare(st looked, known gtid.Set) error {
	if foreign := b.GTIDs.Subtract(known); !foreign.IsEmpty() {
		return refuse("use a backup of this cluster's source or of its replicas",
			"the backup has transactions that kingbus never had: %s", brief(foreign))
	}
	reset := fmt.Sprintf("if its data are exactly those of the backup, run this on the server: %s; "+
		"SET GLOBAL gtid_purged = '%s';", resetGTIDs(st.Version), b.GTIDs.Line())
	if lacks := b.GTIDs.Subtract(st.Executed); !lacks.IsEmpty() {
		return refuse(reset, "its gtid_executed lacks transactions of the backup, which would be applied twice: %s",
			brief(lacks))
	}
	if more := st.Executed.Subtract(b.GTIDs); !more.IsEmpty() {
		return refuse("if the server has replicated these transactions since, leave out --backup-gtids. Otherwise, "+
			reset, "its gtid_executed has more than the backup: %s", brief(more))
	}
	return nil
}

// resetGTIDs returns the statement with which a server forgets its GTIDs. MySQL 8.2 has renamed it.
func resetGTIDs(server string) string {
	if v := version.Of(server); v.MariaDB || v.Major > 0 && !v.AtLeast(8, 2, 0) {
		return "RESET MASTER"
	}
	return "RESET BINARY LOGS AND GTIDS"
}
