// Package scan reads the transactions of the binlog, from the disk of a node and from the archive
// alike. Search and undo are built on it.
//
//	Reader     reads forwards, event by event; unpacks compressed transactions; knows savepoints and XA
//	Backwards  cuts a range into parts, the newest first
//	Sieve      makes both leave out frames of the archive, by their lists of tables
//	Statement  a statement in the binlog, and the tables that it changes
//	Follower   finds the tables in which a replica or a replay can get other rows than the source has
//
// The memory of a Reader does not depend on the size of a transaction. A Reader decodes no rows.
package scan

import (
	"io"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/catalogue"
)

// Binlog is where the events come from. catalogue.Catalogue implements it.
type Binlog interface {
	SeekPosition(file string, pos uint64) (catalogue.Reader, error)
}

// Outcome says how a transaction ends.
type Outcome uint8

// The outcomes. An XA transaction is in the binlog twice: first its changes as Prepared, and later
// XACommit or XARollback without changes.
const (
	Committed  Outcome = iota
	RolledBack         // it ends with ROLLBACK, which undoes its changes of transactional tables
	Prepared
	XACommit
	XARollback
)

// Transaction describes a transaction. End, Outcome, XID and Compressed are known only after its
// last event was read.
type Transaction struct {
	Position, End binlog.Position
	GTID          gtid.GTID // zero if it has none
	// Time is when the source committed the transaction. MariaDB and MySQL before 8.0 do not record
	// that. For them, it is when the last statement began.
	Time     time.Time
	ServerID uint32
	// Connection is the CONNECTION_ID() of the session, from before the first change on. It is 0 if the binlog
	// lacks it, as for the rows of MariaDB before 11.5.
	Connection uint32
	Outcome    Outcome
	// XID names an XA transaction, as in XA COMMIT. It is equal in both of its parts.
	XID        string
	Compressed bool
}

// Event is an event of a transaction. It is valid until the next call of its Reader.
type Event struct {
	// Position is where the event begins. Inside a compressed transaction, it is that of the payload.
	Position binlog.Position
	Header   binlog.Header
	Checksum binlog.Checksum // none inside a compressed transaction
	// Data is the whole event, or its beginning: see Cut.
	Data []byte
	// Table and TableMap are set for TABLE_MAP and rows events. The Reader returns the same Table as
	// long as it remembers the TABLE_MAP event, and never changes it. The caller may keep both.
	Table    *rows.Table
	TableMap []byte
	// Change is "" unless the event has rows.
	Change rows.Change
	// Undone means that a later ROLLBACK TO SAVEPOINT undoes the event.
	Undone bool
	// Statement is nil unless the event has a statement. BEGIN, COMMIT, savepoints and XA do not count.
	Statement *Statement

	rest io.Reader
}

// Cut reports whether the event is longer than Reader.MaxEvent, so that Data has only its beginning.
func (e *Event) Cut() bool { return uint64(len(e.Data)) < uint64(e.Header.Length) }

// Rest returns the bytes of the event after Data.
func (e *Event) Rest() io.Reader { return e.rest }
