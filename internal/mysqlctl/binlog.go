package mysqlctl

import (
	"context"
	"errors"
	"fmt"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/source"
)

var (
	errBinlogStopped = errors.New("it has stopped writing its binlog after an error: check its error log, " +
		"and restart it")
	errOldestFile = errors.New("it cannot read its oldest binlog file: run PURGE BINARY LOGS TO its first " +
		"intact file there")
	errCurrentFile = errors.New("it cannot read its current binlog file")
)

// currentFileError adds the name and the advice. Without the empty file, MySQL would use its number again.
func currentFileError(file string) error {
	return fmt.Errorf("%w %q: if that file is missing, create an empty one. Then run FLUSH LOCAL BINARY LOGS "+
		"there, and PURGE BINARY LOGS TO the new file", errCurrentFile, file)
}

// checkBinlog refuses a server that runs on without a binlog, for example after a failed rotation. log_bin is
// still ON then, and commits do not wait for semi-sync. For MariaDB, it includes checkMariaFiles.
func (c Conn) checkBinlog(ctx context.Context) error {
	err := c.useBinlog(ctx)
	if wire.IsCode(err, wire.ErNoBinaryLogging) {
		return errBinlogStopped
	}
	return err
}

// useBinlog runs statements that need a binlog.
func (c Conn) useBinlog(ctx context.Context) error {
	if c.MariaDB() {
		return c.checkMariaFiles(ctx)
	}
	v, err := c.row(ctx, "SELECT @@GLOBAL.binlog_error_action AS action")
	if err == nil && v["action"] == "IGNORE_ERROR" {
		_, err = c.row(ctx, "SHOW BINARY LOGS")
	}
	return err
}

// checkMariaFiles refuses a MariaDB that cannot read its current file, or the oldest one, whose GTID_LIST a
// link needs. SHOW MASTER STATUS would wait for commits.
func (c Conn) checkMariaFiles(ctx context.Context) error {
	const current = "SHOW GLOBAL STATUS LIKE 'Binlog_snapshot_file'"
	before, err := c.row(ctx, current)
	if err == nil {
		err = c.readMariaFile(ctx, before["Value"], currentFileError(before["Value"]))
	}
	if errors.Is(err, errCurrentFile) {
		after, asked := c.row(ctx, current)
		if after["Value"] != before["Value"] { // the server has just begun another file
			err = asked
		}
	}
	if err != nil {
		return err
	}
	return c.readMariaFile(ctx, "", errOldestFile)
}

// readMariaFile returns unreadable unless the server can read a file, or its oldest one for "". It asks
// several times, because a purge can remove the oldest file between its lookup and its opening.
func (c Conn) readMariaFile(ctx context.Context, file string, unreadable error) error {
	for range 5 {
		v, err := c.row(ctx, "SELECT BINLOG_GTID_POS("+Literal(file)+", 4) IS NULL AS unreadable")
		if !wire.IsCode(err, wire.ErFileNotFound) && v["unreadable"] != "1" {
			return err
		}
	}
	return unreadable
}

// checkCurrentFile refuses a MySQL that cannot read the file that it writes. Its statements wait for the lock
// of the binlog. So the replica must be stopped, and a writable server is left alone.
func (c Conn) checkCurrentFile(ctx context.Context) error {
	v, err := c.row(ctx, "SELECT @@GLOBAL.read_only AS closed, @@GLOBAL.version AS server")
	if err != nil || v["closed"] != "1" {
		return err
	}
	end, err := source.BinlogEnd(ctx, c, v["server"])
	if err != nil {
		return err
	}
	first, err := c.row(ctx, "SHOW BINLOG EVENTS IN "+Literal(end.File)+" LIMIT 1")
	if wire.IsCode(err, wire.ErFileNotFound, wire.ErExecutingCommand) || err == nil && first == nil {
		return currentFileError(end.File)
	}
	return err
}
