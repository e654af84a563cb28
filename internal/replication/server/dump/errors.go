package dump

import (
	"errors"
	"fmt"
	"log/slog"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
)

// Texts of error 1236. Tools compare them, so they are those of MySQL 8.0.26 and later
// (sql/rpl_binlog_sender.cc, share/messages_to_clients.txt).
const (
	textNoFile    = "Could not find first log file name in binary log index file"
	textPurged    = "Cannot replicate because the source purged required binary logs"
	textTooSmall  = "Client requested source to start replication from position < 4"
	textTooLarge  = "Client requested source to start replication from position > file size"
	textTruncated = "binlog truncated in the middle of event; consider out of disk space on source"
	textBogus     = "bogus data in log event"
	textExceeded  = "log event entry exceeded max_allowed_packet; Increase max_allowed_packet on source"
)

// lostTexts begin the errors for clients whose binlog was removed.
var lostTexts = [...]string{textNoFile, textPurged, textMariaPurged}

// maxPacketOfSource is the largest event that a source sends: the default of
// replica_max_allowed_packet, plus room for a header.
const maxPacketOfSource = 1<<30 + binlog.HeaderSize

// maxErrorText is the longest text of an error packet, in bytes (MYSQL_ERRMSG_SIZE without its
// NUL).
const maxErrorText = 511

// What makes a replica try again, or use another source.
var (
	errComeBack  = errors.New("the replica is ahead of this node")
	errUnsure    = fmt.Errorf("the cluster did not answer what this node lacks: %w", errComeBack)
	errDumpsFull = wire.Errorf(
		wire.ErServerShutdown,
		"kingbus: this node has no memory left for another replica that is behind; try again, or use another node",
	)
)

var errMariaGTID = fatal(
	"the source of kingbus is a MySQL server, which does not have MariaDB's GTIDs; use the file and the position: " +
		"CHANGE MASTER TO MASTER_USE_GTID=no, MASTER_LOG_FILE='...', MASTER_LOG_POS=...",
)

// fatalError is sent as error 1236, after which a replica stops for good.
type fatalError struct {
	text string
	// doubtful means that another node may have what this node lacks.
	doubtful bool
	// complete means that the text also ends here after the first event: see located.
	complete bool
	byGrants bool // see Refusal
}

func (e *fatalError) Error() string { return e.text }

func fatal(format string, args ...any) error { return &fatalError{text: fmt.Sprintf(format, args...)} }

func doubtful(format string, args ...any) error {
	return &fatalError{text: fmt.Sprintf(format, args...), doubtful: true}
}

// here returns the logger with the position of the dump.
func (d *Dump) here() *slog.Logger { return d.client.Log.With("file", d.at.file, "pos", d.at.pos) }

// where returns the position of the dump for error texts, or "" before the dump has begun.
func (d *Dump) where() string {
	if !d.started {
		return ""
	}
	return fmt.Sprintf(" at %s:%d", d.at.file, d.at.pos)
}

// located adds the position to an error 1236 after the first event, in the format of
// Binlog_sender::run.
func (d *Dump) located(text string) string {
	return fmt.Sprintf(
		"%s; the first event '%s' at %d, the last event read from '%s' at %d, the last byte read from '%s' at %d.",
		text,
		d.req.File,
		d.req.Pos,
		d.path(d.at.last.File),
		d.at.last.Pos,
		d.path(d.at.file),
		d.at.pos,
	)
}

// path returns a file's name in the form that a source uses in errors.
func (d *Dump) path(file string) string {
	if d.ofMaria {
		return file
	}
	return "./" + file
}

// impossible returns the error for a position that no file can have. text is MySQL's text.
func (d *Dump) impossible(text string) error {
	if !d.ofMaria {
		return fatal("%s", text)
	}
	d.at.file, d.at.pos = d.req.File, binlog.MagicSize
	d.at.last = binlog.Position{File: d.at.file, Pos: d.at.pos}
	return fatal("%s", d.located("Client requested master to start replication from impossible position"))
}

// purgedText returns the text of ER_SERVER_SOURCE_HAS_PURGED_REQUIRED_GTIDS. Like a source, it
// leaves out the sets if they do not fit.
func purgedText(have, missing gtid.Set) string {
	const start = textPurged + ". Replicate the missing transactions from elsewhere, or provision a new replica " +
		"from backup. Consider increasing the source's binary log expiration period. "
	text := start + "The GTID set sent by the replica is '" + have.String() +
		"', and the missing transactions are '" + missing.String() + "'"
	if len(text) > maxErrorText+1 { // MySQL prints one byte more, and cuts it off again
		text = start + "The GTID sets and the missing purged transactions are too long to print in this message. " +
			"For more information, please see the source's error log or the manual for GTID_SUBTRACT"
	}
	return text
}
