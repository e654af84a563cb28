package undo

import "time"

// Line is a part of the result. It has exactly one field. Plan is the last line.
type Line struct {
	Progress *Progress `json:"progress,omitempty"`
	// Script is the next piece of the script.
	Script string `json:"script,omitempty"`
	Plan   *Plan  `json:"plan,omitempty"`
}

// Progress says how far the work has come.
type Progress struct {
	// Phase is search, read, define or write.
	Phase string `json:"phase"`
	// Done and Total are bytes of the binlog. In the phase write, they are row changes. In the phase
	// define, Done counts the definitions of tables that were read, and Total is 0.
	Done  uint64 `json:"done"`
	Total uint64 `json:"total"`
}

// The phases.
const (
	PhaseSearch = "search"
	PhaseRead   = "read"
	PhaseDefine = "define"
	PhaseWrite  = "write"
)

// Plan says what a script does.
type Plan struct {
	// Transactions counts the transactions from First to Last that are undone.
	Transactions uint64      `json:"transactions"`
	First        Transaction `json:"first"`
	Last         Transaction `json:"last"`
	Tables       []TablePlan `json:"tables"`
	// Range is missing if the request names the transactions.
	Range *Range `json:"range,omitempty"`
	// Groups sorts the transactions that filters have matched, if there are several. It has at most 100 entries,
	// and begins with the group of the largest transaction.
	Groups []Group `json:"groups,omitempty"`
	// Unrelated says that there are several groups, which are not known to come from one session. It is
	// false if the request names connections.
	Unrelated bool `json:"unrelated,omitempty"`
	// Changed counts the row changes that cannot be undone because of later ones. ChangedRows has the
	// first 100.
	Changed     uint64       `json:"changed"`
	ChangedRows []ChangedRow `json:"changed_rows"`
	// Later has each later change that is undone because of include_later, the oldest first. Tables counts them,
	// and Transactions does not.
	Later []LaterChange `json:"later,omitempty"`
	// LaterCancels says that conflicts remain with include_later, but that the later changes cancel out. The code back
	// in despite then gives the same rows without repeating those changes.
	LaterCancels bool `json:"later_cancels,omitempty"`
	// Split counts the transactions that have such row changes, and also some that can be undone.
	Split uint64 `json:"split,omitempty"`
	// Skips says that the script skips and prints the rows that have changed when it runs.
	Skips bool `json:"skips,omitempty"`
	// ProgressTable is the table in which the script records what it has committed. Only batches and tables without
	// a key need it.
	ProgressTable string   `json:"progress_table,omitempty"`
	Warnings      []string `json:"warnings"`
	// Doubts has the reasons why the script may give wrong rows. Those that despite accepts are warnings instead.
	Doubts []Doubt `json:"doubts,omitempty"`
	// Unsplit names all transactions with rows to undo, if the filters select only a part of some. It is missing if
	// there are more than 20.
	Unsplit []string `json:"unsplit,omitempty"`
	// Packet is the max_allowed_packet that the server and the client need, in bytes.
	Packet int `json:"packet"`
	// Restore is the command that brings a restored backup to the moment before First.
	Restore string `json:"restore"`
	// RestoreTables is the command that copies the tables of that moment from the archive's backups into new
	// schemas. It is missing if the binlog has no GTIDs, or comes from files.
	RestoreTables string `json:"restore_tables,omitempty"`
	// Complete is false if the script must be discarded, because rows were changed later, or there are doubts.
	Complete bool `json:"complete"`
}

// Range has the times, by the source's clock, with which a later request selects the same transactions. An age or an
// open end would select others by then.
type Range struct {
	// Since is missing if the request has no beginning.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until"`
}

// Transaction names a transaction.
type Transaction struct {
	// Name is its GTID, or its position if it has none.
	Name      string    `json:"name"`
	Committed time.Time `json:"committed"`
}

// Group describes transactions with the same changes, and with a similar number of rows.
type Group struct {
	// Changes has at most 20 entries. It is empty for the rest of very many different transactions.
	Changes      []GroupChange `json:"changes"`
	Transactions uint64        `json:"transactions"`
	// Rows counts the row changes of all transactions. Each has from MinRows to MaxRows.
	Rows    uint64 `json:"rows"`
	MinRows uint64 `json:"min_rows"`
	MaxRows uint64 `json:"max_rows"`
	// Connection is the CONNECTION_ID() of all transactions. It is missing if they have several, or an unknown one.
	Connection uint32 `json:"connection,omitempty"`
	// Names has the GTIDs or positions. It is missing if there are more than 20.
	Names []string `json:"names,omitempty"`
}

// GroupChange is what the transactions of a Group have done to a table.
type GroupChange struct {
	Table string `json:"table"`
	// Kind is insert, update or delete.
	Kind string `json:"kind"`
	// Columns has the updated columns, except those with ON UPDATE CURRENT_TIMESTAMP.
	Columns []string `json:"columns,omitempty"`
}

// TablePlan counts the rows of a table that the script inserts, updates and deletes.
type TablePlan struct {
	Schema string `json:"schema"`
	Name   string `json:"name"`
	Insert uint64 `json:"insert"`
	Update uint64 `json:"update"`
	Delete uint64 `json:"delete"`
	// WrittenSince counts the updates after which other columns of the row were written. These writes stay.
	WrittenSince uint64 `json:"written_since,omitempty"`
	// Columns has the columns that the updates have changed.
	Columns []ColumnPlan `json:"columns,omitempty"`
	// Triggers has the triggers for these kinds of changes. They do not fire.
	Triggers []string `json:"triggers,omitempty"`
	// TriggersHidden says that the triggers are unknown, because the account lacks TRIGGER.
	TriggersHidden bool `json:"triggers_hidden,omitempty"`
	// Samples has a few of the newest row changes.
	Samples []Sample `json:"samples,omitempty"`
}

// ColumnPlan counts the updates of a column.
type ColumnPlan struct {
	Name string `json:"name"`
	Rows uint64 `json:"rows"`
}

// Sample is what the script does to one row.
type Sample struct {
	// Action is insert, update or delete.
	Action string `json:"action"`
	// Row has the columns of the key with their values, or the first columns if there is no key.
	Row    string        `json:"row"`
	Values []SampleValue `json:"values"`
}

// SampleValue has the values of a column as SQL literals. Long ones are cut, and end with "…".
type SampleValue struct {
	Column string `json:"column"`
	// From is the value that the mistake has left, and To the one that the script restores.
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
}

// LaterChange is a later change of a row of the mistake, with what the script does to undo it.
type LaterChange struct {
	Table string `json:"table"`
	Sample
	// MoreValues counts the values that are left out, after the first 8.
	MoreValues int         `json:"more_values,omitempty"`
	By         Transaction `json:"by"`
	Connection uint32      `json:"connection,omitempty"`
	// Partial says that the transaction has also changed other rows.
	Partial bool `json:"partial,omitempty"`
}

// ChangedRow is a row whose change cannot be undone.
type ChangedRow struct {
	Table string `json:"table"`
	// Row has the columns of the key with their values, or the first columns if there is no key.
	Row string `json:"row"`
	Why string `json:"why"`
	// By names the later transaction.
	By string `json:"by"`
}
