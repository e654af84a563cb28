package mysqlctl

import (
	"context"
	"errors"

	"kingbus/internal/mysql/wire"
)

var (
	errBinlogStopped = errors.New("it has stopped writing its binlog after an error: check its error log, " +
		"and restart it")
	errOldestFile = errors.New("it cannot read its oldest binlog file: run PURGE BINARY LOGS TO its first " +
		"intact file there")
)

const errFileNotFound = 29 // EE_FILENOTFOUND

// checkBinlog refuses a server that runs on without a binlog, for example after a failed rotation. log_bin is
// still ON then, and commits do not wait for semi-sync. It also refuses a MariaDB that cannot read its oldest
// file, because a link needs that file's GTID_LIST.
func (c Conn) checkBinlog(ctx context.Context) error {
	needsBinlog := "SELECT BINLOG_GTID_POS('', 4) IS NULL AS unreadable" // SHOW MASTER STATUS would wait for commits
	if !c.MariaDB() {
		v, err := c.row(ctx, "SELECT @@GLOBAL.binlog_error_action AS action")
		if err != nil || v["action"] != "IGNORE_ERROR" {
			return err
		}
		needsBinlog = "SHOW BINARY LOGS"
	}
	v, err := c.row(ctx, needsBinlog)
	if wire.IsCode(err, wire.ErNoBinaryLogging) {
		return errBinlogStopped
	}
	if wire.IsCode(err, errFileNotFound) || v["unreadable"] == "1" {
		return errOldestFile
	}
	return err
}
