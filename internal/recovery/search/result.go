package search

import (
	"time"

	"kingbus/internal/mysql/binlog"
)

// Line is a part of the result. It has exactly one field. Done is the last line.
type Line struct {
	Match *Match `json:"match,omitempty"`
	// Rows has rows of the last match, if the request asks for all. Its numbers count only these rows.
	Rows     *Table    `json:"rows,omitempty"`
	Note     *Note     `json:"note,omitempty"`
	Progress *Progress `json:"progress,omitempty"`
	// Around follows the last match, if the request asks for it. Its other transactions are no matches.
	Around *Burst   `json:"around,omitempty"`
	Done   *Summary `json:"done,omitempty"`
}

// Match is a transaction that passes the filter, with the changes that do.
type Match struct {
	// Position is where the transaction begins, and End where it ends. For an XA transaction, they
	// and the GTID describe the part up to XA PREPARE, which has the rows.
	Position binlog.Position `json:"position"`
	End      binlog.Position `json:"end"`
	GTID     string          `json:"gtid,omitempty"`
	// Time is when the source committed the transaction.
	Time time.Time `json:"time"`
	// Connection is the CONNECTION_ID() of its session, if the binlog has it.
	Connection uint32 `json:"connection,omitempty"`
	// Tables has the tables with matching rows, in the order of their first change.
	Tables []Table `json:"tables,omitempty"`
	// Statements has the first matching statements.
	Statements []Statement `json:"statements,omitempty"`
	// More is true if the transaction has more matching tables or statements than these.
	More bool `json:"more,omitempty"`
	// Prepared is true for an XA transaction that is neither committed nor rolled back yet.
	Prepared bool `json:"prepared,omitempty"`
	// Abandoned is true if the transaction belongs only to an earlier history. The source lacks it.
	Abandoned bool `json:"abandoned,omitempty"`
}

// Table has the matching rows of a table in a transaction.
type Table struct {
	Schema   string `json:"schema"`
	Name     string `json:"name"`
	Inserted uint64 `json:"inserted,omitempty"`
	Updated  uint64 `json:"updated,omitempty"`
	Deleted  uint64 `json:"deleted,omitempty"`
	// Columns has the names of the columns in Rows, or @1, @2 and so on. A note then says why.
	Columns []string `json:"columns,omitempty"`
	// Key has the indexes of the primary key in Columns, if it is known.
	Key []int `json:"key,omitempty"`
	// Rows has the first of the counted rows, in the order of their change.
	Rows []Row `json:"rows,omitempty"`
}

// Count returns the number of matching rows.
func (t Table) Count() uint64 { return t.Inserted + t.Updated + t.Deleted }

// Row is a change of a row.
type Row struct {
	// Kind is insert, update or delete.
	Kind string `json:"kind"`
	// Before and After have a value for each column. An insert has no Before, and a delete no After.
	Before []Value `json:"before,omitempty"`
	After  []Value `json:"after,omitempty"`
	// Changed has the indexes of the columns that an update has changed.
	Changed []int `json:"changed,omitempty"`
}

// Value is the value of a column.
type Value struct {
	// Text is the value as the server prints it. Binary strings are hexadecimal, after 0x, unless the request
	// has readable. A TIMESTAMP is in UTC.
	Text string `json:"text"`
	Null bool   `json:"null,omitempty"`
	// Absent is true if the binlog lacks the value, because binlog_row_image was not FULL.
	Absent bool `json:"absent,omitempty"`
	// Cut is true if Text is only the beginning of the value.
	Cut bool `json:"cut,omitempty"`
	// Partial is true if Text lists the changes of a JSON document.
	Partial bool `json:"partial,omitempty"`
	// Inexact says why Text may differ from what SELECT returns.
	Inexact string `json:"inexact,omitempty"`
}

// Statement is a statement in the binlog.
type Statement struct {
	// Kind is insert, update, delete, truncate, ddl or other.
	Kind string `json:"kind"`
	// Tables has the tables that the statement names, as SCHEMA.TABLE or SCHEMA.*.
	Tables []string `json:"tables,omitempty"`
	// Text has no passwords. It is missing for a client that may not read data.
	Text string `json:"text,omitempty"`
	// Cut is true if Text is only the beginning.
	Cut bool `json:"cut,omitempty"`
	// Comment is true if the source has logged the statement beside its rows, which Match.Tables counts.
	Comment bool `json:"comment,omitempty"`
	// RolledBack is true if the statement was rolled back. It has still changed tables that cannot roll back.
	RolledBack bool `json:"rolled_back,omitempty"`
}

// Note says what the search could not do. Each note comes once, for the newest transaction that it
// concerns.
type Note struct {
	// Code is one of oldest, gap, history, behind, xa, no_rows, no_statement, no_column, numbers,
	// row_image, undecoded, hidden, no_table, no_gtid, no_connection, value, case, collation, removed, cascade,
	// renamed, filter, unseen, more_rows, around and more_notes. New codes may be added.
	Code string `json:"code"`
	Text string `json:"text"`
	// Incomplete is true if matching transactions may be missing from the result.
	Incomplete bool `json:"incomplete,omitempty"`
}

// The codes of notes.
const (
	NoteOldest       = "oldest"        // the search has reached the oldest binlog, and there was an older one
	NoteGap          = "gap"           // the source has transactions that are not in the binlog
	NoteHistory      = "history"       // the range has several histories
	NoteBehind       = "behind"        // the node or the archive may lack the newest transactions
	NoteXA           = "xa"            // the rows of an XA transaction are before the range, or have another GTID
	NoteNoRows       = "no_rows"       // a statement has changed rows without rows events
	NoteNoStatement  = "no_statement"  // rows events lack their statement
	NoteNoColumn     = "no_column"     // a table lacks the column of a condition
	NoteNumbers      = "numbers"       // the names of the columns are unknown
	NoteRowImage     = "row_image"     // rows lack the column of a condition
	NoteUndecoded    = "undecoded"     // an event or a value cannot be read
	NoteHidden       = "hidden"        // the client may not read data
	NoteNoTable      = "no_table"      // no table in the range matches a pattern
	NoteNoGTID       = "no_gtid"       // the range lacks transactions that the request names
	NoteNoConnection = "no_connection" // a transaction lacks the ID of its connection
	NoteValue        = "value"         // a column cannot hold the value of a condition
	NoteCase         = "case"          // rows or tables differ from the filter only by case
	NoteCollation    = "collation"     // it is unknown how the server compares two values
	NoteRemoved      = "removed"       // TRUNCATE or DDL may have removed rows
	NoteCascade      = "cascade"       // a foreign key may have changed rows
	NoteRenamed      = "renamed"       // a table has got another name, or the rows of another table
	NoteFilter       = "filter"        // the server leaves some changes out of its binlog
	NoteUnseen       = "unseen"        // DDL after the range may be missing
	NoteMoreRows     = "more_rows"     // matching rows are counted, but not returned
	NoteAround       = "around"        // the transactions around some matches are left out
	NoteMore         = "more_notes"    // notes were left out
)

// Progress says how far the search has come.
type Progress struct {
	// File is the binlog file that is being read.
	File string `json:"file"`
	// Done and Total are bytes of the binlog. Total can grow when the search reaches the archive.
	Done  uint64 `json:"done"`
	Total uint64 `json:"total"`
}

// Summary describes a search that has ended.
type Summary struct {
	Matches int `json:"matches"`
	// From and To are the part of the binlog that was searched, and Bytes is its size.
	From  binlog.Position `json:"from"`
	To    binlog.Position `json:"to"`
	Bytes uint64          `json:"bytes"`
	// Since and Until are the range of time that was searched, by the source's clock. They are missing if it is not
	// known, because the search has read no transaction.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// Next is set if the search has reached its limit. As Request.Before, it continues the search.
	Next *binlog.Position `json:"next,omitempty"`
	// Incomplete is true if a note was.
	Incomplete bool `json:"incomplete,omitempty"`
}

// Times returns Since and Until for people, in UTC and with a layout of package time. It returns "" without them.
func (s Summary) Times(layout string) string {
	if s.Since.IsZero() {
		return ""
	}
	return s.Since.UTC().Format(layout) + " to " + s.Until.UTC().Format(layout)
}
