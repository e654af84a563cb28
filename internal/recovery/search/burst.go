package search

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/scan"
)

// Burst is what the connection of a match has committed before and after it, without a long pause. In an
// application that opens a connection for each request, that is one click. Its transactions need not pass the filter.
type Burst struct {
	// Of is the GTID or position of the newest match in it.
	Of string `json:"of"`
	// Connection is the CONNECTION_ID() at the server with this ServerID.
	Connection uint32 `json:"connection,omitempty"`
	ServerID   uint32 `json:"server_id"`
	// PauseSeconds is the longest time between two of its commits that does not end a burst.
	PauseSeconds float64 `json:"pause_seconds"`
	// Unknown says why nobody can tell which transactions belong together: busy or no_connection. All following
	// fields are then missing. New values may be added.
	Unknown string `json:"unknown,omitempty"`
	// First and Last are the times of its first and last commit.
	First time.Time `json:"first,omitzero"`
	Last  time.Time `json:"last,omitzero"`
	// Count is the number of its transactions. Transactions has exactly these, as GTIDs, GTID sets or positions. It
	// is missing if there are more than 5,000.
	Count        uint64   `json:"count,omitempty"`
	Transactions []string `json:"transactions,omitempty"`
	// History is the number of the history that has these GTIDs, if the binlog has several.
	History int `json:"history,omitempty"`
	// Tables counts all changed rows. More is true if it lacks some tables or rows.
	Tables []Table `json:"tables,omitempty"`
	More   bool    `json:"more,omitempty"`
	// Irreversible counts the transactions with DDL, in statement format, or with a rollback. An undo refuses most.
	Irreversible uint64 `json:"irreversible,omitempty"`
	// Others counts the transactions of the connection that are near the burst, but beyond a pause.
	Others uint64 `json:"others,omitempty"`
	// Open is true if the burst may have further transactions, because the binlog ends or begins within a pause.
	Open bool `json:"open,omitempty"`
}

// The values of Burst.Unknown.
const (
	UnknownBusy       = "busy"
	UnknownConnection = "no_connection"
)

const (
	// DefaultPause is the default of Request.PauseSeconds.
	DefaultPause = 2 * time.Second
	// MinPause is its least value, because MariaDB logs whole seconds.
	MinPause = time.Second
	// MaxPause is its greatest value.
	MaxPause = 10 * time.Minute
	// windowPauses is how far a search reads before and after a match, in pauses. It cuts this time into slots of one
	// pause. A connection is busy if it has commits in more than busySlots of them. So no burst outgrows the window.
	windowPauses, busySlots = 30, 15
	// maxNames limits Burst.Transactions, so that they fit into one argument of a command.
	maxNames = 5000
)

// session identifies a connection until its server restarts.
type session struct{ server, connection uint32 }

// work is what one transaction has done.
type work struct {
	tables                []Table
	hasRows, more, noRows bool // noRows means that a statement has changed data
}

// add adds an event. It reads the rows only of the connection that matters.
func (w *work) add(e *scan.Event, counter *rows.Reader, matters bool) {
	w.hasRows = w.hasRows || e.Change != ""
	switch {
	case !matters:
	case e.Change != "" && !e.Undone:
		n, err := counter.Count(e.Data, e.Checksum, e.Table)
		t := Table{Schema: e.Table.Schema, Name: e.Table.Name}
		t.count(e.Change, n)
		w.more = !addTable(&w.tables, t) || w.more || err != nil || e.Cut()
	case e.Statement != nil && !e.Statement.Comment:
		w.noRows = w.noRows || e.Statement.Effect().Kind != scan.Other
	case e.Header.Type == binlog.TypeMariaPartialRowData:
		w.noRows = true
	}
}

// addTable adds the numbers of a table to a list, and reports whether the list has room for them.
func addTable(list *[]Table, t Table) bool {
	i := slices.IndexFunc(*list, func(o Table) bool { return o.Name == t.Name && o.Schema == t.Schema })
	switch {
	case i >= 0:
		sum := &(*list)[i]
		sum.Inserted, sum.Updated, sum.Deleted = sum.Inserted+t.Inserted, sum.Updated+t.Updated, sum.Deleted+t.Deleted
	case len(*list) == maxTables:
		return false
	default:
		*list = append(*list, t)
	}
	return true
}

// burster finds the burst of a match. It gets all transactions of the window, the oldest first.
type burster struct {
	Burst  // the present one, until it has the match
	anchor anchor
	pause  time.Duration

	from   binlog.Position // of the present burst
	xids   []string        // of its XA transactions
	starts int             // of the server, before the last transaction of the session
	slots  map[int64]bool
	// found says that the burst has the match, and ended that a pause has followed.
	found, ended bool
	// anonymous says that the server has logged rows without their connection.
	anonymous      bool
	oldest, newest time.Time // of any transaction
}

func newBurster(a anchor, pause time.Duration) *burster {
	return &burster{anchor: a, pause: pause, slots: map[int64]bool{}, anonymous: a.connection == 0}
}

// add takes a transaction. starts is scan.Reader.Starts.
func (b *burster) add(tx *scan.Transaction, starts int, w *work) {
	if b.oldest.IsZero() {
		b.oldest = tx.Time
	}
	b.newest = tx.Time
	b.anonymous = b.anonymous || w.hasRows && tx.Connection == 0 && tx.ServerID == b.anchor.server
	switch {
	case tx.Outcome == scan.XARollback && slices.Contains(b.xids, tx.XID):
		b.Irreversible++
		return
	case tx.Outcome == scan.XACommit, tx.Outcome == scan.XARollback: // an undo names the part with the rows
		b.xids = slices.DeleteFunc(b.xids, func(xid string) bool { return xid == tx.XID })
		return
	case b.anchor.session != session{tx.ServerID, tx.Connection}:
		return
	case starts != b.starts && b.found: // after a restart, the ID is that of another connection
		return
	case starts != b.starts:
		b.Burst, b.xids, b.starts = Burst{}, nil, starts
		clear(b.slots)
	}
	b.slots[tx.Time.UnixNano()/int64(b.pause)] = true
	paused := b.Count > 0 && tx.Time.Sub(b.Last).Abs() > b.pause
	if b.ended = b.ended || paused && b.found; b.ended {
		b.Others++
		return
	}
	if paused {
		b.Burst, b.xids = Burst{Others: b.Others + b.Count}, nil
	}
	b.found = b.found || tx.Position == b.anchor.at.From
	b.extend(tx, w)
}

// extend adds a transaction to the present burst.
func (b *burster) extend(tx *scan.Transaction, w *work) {
	if b.Count == 0 {
		b.First, b.from = tx.Time, tx.Position
	}
	b.Last, b.More = tx.Time, b.More || w.more
	b.Count++
	if b.Count <= maxNames {
		b.Transactions = append(b.Transactions, nameOf(tx))
	}
	if tx.Outcome == scan.Prepared && len(b.xids) < maxNames {
		b.xids = append(b.xids, tx.XID)
	}
	if w.noRows || tx.Outcome == scan.RolledBack {
		b.Irreversible++
	}
	for _, t := range w.tables {
		b.More = !addTable(&b.Tables, t) || b.More
	}
}

func (b *burster) busy() bool { return len(b.slots) > busySlots }

// result returns the burst of the match.
func (b *burster) result() *Burst {
	out := b.Burst
	switch {
	case b.anonymous:
		out = Burst{Unknown: UnknownConnection}
	case b.busy():
		out = Burst{Unknown: UnknownBusy}
	case out.Count > maxNames:
		out.Transactions = nil
	default:
		out.Transactions = Compact(out.Transactions)
	}
	a := &b.anchor
	out.Of, out.Connection, out.ServerID, out.PauseSeconds = a.name, a.connection, a.server, b.pause.Seconds()
	return &out
}

// covers reports whether the result also answers for an older match.
func (b *burster) covers(older anchor) bool {
	switch {
	case older.session != b.anchor.session:
		return false
	case b.anonymous:
		return true
	case b.busy():
		return b.anchor.time.Sub(older.time) < windowPauses*b.pause
	}
	return !b.from.After(older.at.From)
}

// Undo returns the arguments with which `kingbus undo` reverses exactly the burst, or nil if it cannot.
func (b *Burst) Undo() []string {
	if len(b.Transactions) == 0 || b.Irreversible > 0 {
		return nil
	}
	words := []string{strings.Join(b.Transactions, ",")}
	if b.History > 0 {
		words = append(words, "--history", strconv.Itoa(b.History))
	}
	return words
}

// UndoFile returns the name of the script in a printed command for some GTIDs or a position. It has their last number,
// so that the commands for several mistakes work in one directory.
func UndoFile(transactions string) string {
	return "undo-" + transactions[len(strings.TrimRight(transactions, "0123456789")):] + ".sql"
}

func (b *Burst) pause() time.Duration { return time.Duration(b.PauseSeconds * float64(time.Second)) }
