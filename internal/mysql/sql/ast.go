package sql

import (
	"slices"

	"kingbus/internal/mysql/lexer"
)

// Statement is the result of Parse: one of the pointer types below.
type Statement interface{ statement() }

// Scope selects a value of a system variable.
type Scope uint8

// The scopes. ScopeNone means that the statement names no scope. It selects the session's value if
// there is one, and otherwise the global value.
const (
	ScopeNone Scope = iota
	ScopeSession
	ScopeGlobal
	ScopePersist
	ScopePersistOnly
)

type (
	// Empty is a statement of comments only. MySQL answers it with OK.
	Empty struct{}

	// Select is SELECT with at most one table.
	Select struct {
		Distinct bool
		Items    []SelectItem
		From     *lexer.TableName // nil without FROM, or with FROM DUAL; Schema may be ""
		Alias    string           // alias of the table
		Where    Expr             // may be nil
		Group    []Expr           // GROUP BY
		Order    []Order
		Limit    *Limit // may be nil
		rest     *Error // error in the text after the table's name; it counts only if the table exists
	}

	// PrepareText is PREPARE name FROM text. Text is a string or a user variable.
	PrepareText struct {
		Name string
		Text Expr
	}

	// ExecuteText is EXECUTE name USING @a, …
	ExecuteText struct {
		Name  string
		Using []string // names of user variables
	}

	// DeallocateText is DEALLOCATE PREPARE name.
	DeallocateText struct{ Name string }

	// Do is DO expr, …: it evaluates the expressions and answers with OK.
	Do struct{ Exprs []Expr }

	// Set is SET with one or more assignments of any kind.
	Set struct{ Items []SetItem }

	// Show is a SHOW statement.
	Show struct {
		What    ShowWhat
		Old     bool   // the statement uses MASTER or SLAVE, so the column names must, too
		Full    bool   // the word FULL in SHOW PROCESSLIST and SHOW TABLES
		Scope   Scope  // scope of VARIABLES and STATUS
		Filter  Expr   // WHERE, or LIKE, which compares column ""; may be nil
		Limit   *Limit // for WARNINGS, ERRORS and BINLOG EVENTS; may be nil
		File    string // IN of BINLOG EVENTS
		From    uint64 // FROM of BINLOG EVENTS; 0 if not given
		Channel string // FOR CHANNEL of REPLICA STATUS
		By      string // FOR of BINARY LOG STATUS: "TIME", "GTID", "GTID_EXECUTED" or "POSITION"; "" means the end
		Place   Expr   // the value after By
		Schema  string // FROM of TABLES; "" is the default database
		User    string // FOR of GRANTS; "" means the current user
		Host    string // the host in FOR user@host of GRANTS
	}

	// Kill is KILL [CONNECTION | QUERY] id.
	Kill struct {
		Query bool
		ID    Expr
	}

	// Use is USE database.
	Use struct{ Database string }

	// Transaction is BEGIN, START TRANSACTION, COMMIT or ROLLBACK. Options are ignored, because
	// kingbus has no tables with transactions.
	Transaction struct{ Verb string } // "BEGIN", "COMMIT" or "ROLLBACK"

	// NewHistory is START NEW HISTORY, one of kingbus's own statements.
	NewHistory struct {
		From, Reused string
		Restored     bool
		DryRun       bool
	}
	// CreateSlot is CREATE SLOT, one of kingbus's own statements.
	CreateSlot struct {
		Name, User string
		ServerID   uint64 // 0: any
		File       string // oldest one to keep; "": the current one
		MaxBytes   uint64 // 0: the default
		MaxSeconds uint64 // 0: the default
	}

	// DropSlot is DROP SLOT.
	DropSlot struct{ Name string }

	// Flush is FLUSH. The field What has upper case, for example "BINARY LOGS".
	Flush struct{ What string }

	// Users is CREATE USER, ALTER USER or DROP USER, or SET PASSWORD, which has the same effect as
	// ALTER USER.
	Users struct {
		Verb     UserVerb
		Tolerant bool // IF EXISTS or IF NOT EXISTS was given
		Users    []User
		Require  UserRequire
		Lock     UserLock
	}

	// Grant is GRANT or REVOKE of global privileges. Their names are in upper case.
	Grant struct {
		Revoke     bool
		Tolerant   bool // IF EXISTS was given
		Privileges []string
		On         lexer.TableName // "" stands for *
		Users      []UserName
	}

	// ChangeSource is CHANGE REPLICATION SOURCE TO or CHANGE MASTER TO. Names of options are in
	// upper case and in MySQL's current words: MASTER_HOST becomes SOURCE_HOST.
	ChangeSource struct {
		Options []SourceOption
		Channel string
	}

	// ReplicaThreads is START REPLICA or STOP REPLICA. If neither IO nor SQL is set, the statement
	// means both threads.
	ReplicaThreads struct {
		Stop    bool
		IO, SQL bool
		Until   []SourceOption // UNTIL …
		Login   bool           // USER=… and similar options
		Channel string
	}

	// ResetReplica is RESET REPLICA [ALL].
	ResetReplica struct {
		All     bool
		Channel string
	}

	// Purge is PURGE BINARY LOGS, either TO a file or BEFORE a time.
	Purge struct {
		To     string
		Before Expr // nil if To is given
	}

	// Plugin is INSTALL PLUGIN or UNINSTALL PLUGIN.
	Plugin struct {
		Uninstall bool
		Name      string
		Library   string // after SONAME
	}

	// ResetPersist is RESET PERSIST [[IF EXISTS] Name]. If Name is "", it means all variables.
	ResetPersist struct {
		Name     string
		Tolerant bool
	}

	// Unsupported is a MySQL statement that kingbus does not support. Only its first words are
	// parsed.
	Unsupported struct{ Verb string } // in upper case, e.g. "CHANGE REPLICATION SOURCE" or "INSERT"
)

func (*Empty) statement()          {}
func (*Select) statement()         {}
func (*PrepareText) statement()    {}
func (*ExecuteText) statement()    {}
func (*DeallocateText) statement() {}
func (*Do) statement()             {}
func (*Set) statement()            {}
func (*Show) statement()           {}
func (*Kill) statement()           {}
func (*Use) statement()            {}
func (*Transaction) statement()    {}
func (*Flush) statement()          {}
func (*NewHistory) statement()     {}
func (*CreateSlot) statement()     {}
func (*DropSlot) statement()       {}
func (*Users) statement()          {}
func (*Grant) statement()          {}
func (*Purge) statement()          {}
func (*Plugin) statement()         {}

func (*ChangeSource) statement()   {}
func (*ReplicaThreads) statement() {}
func (*ResetReplica) statement()   {}

// SourceOption is an option of CHANGE REPLICATION SOURCE. Value is a text, a number or NULL. A word
// without quotes becomes a text in upper case, and a list in parentheses becomes its text.
type SourceOption struct {
	Name  string
	Value Value
}

func (*ResetPersist) statement() {}
func (*Unsupported) statement()  {}

// UserName is the name of an account. Host is in lower case.
type UserName struct {
	User, Host string
	Current    bool // USER() or CURRENT_USER: the account of the session
}

// User is an account with the authentication options of the statement.
type User struct {
	UserName
	Identified  bool
	Plugin      string // in lower case; "" if not given
	Password    string
	HasPassword bool
	Hash        string
	HasHash     bool
	Retain      bool // RETAIN CURRENT PASSWORD
	Discard     bool // DISCARD OLD PASSWORD
}

// UserVerb is the action of a Users statement.
type UserVerb string

// The actions.
const (
	CreateUser UserVerb = "CREATE USER"
	AlterUser  UserVerb = "ALTER USER"
	DropUser   UserVerb = "DROP USER"
)

// UserRequire is the REQUIRE clause of a statement.
type UserRequire uint8

// The values of UserRequire. Zero means that the statement has no such clause.
const (
	RequireNone UserRequire = iota + 1
	RequireSSL
)

// UserLock is the ACCOUNT LOCK or UNLOCK clause of a statement.
type UserLock uint8

// The values of UserLock. Zero means that the statement has no such clause.
const (
	LockOn UserLock = iota + 1
	LockOff
)

// Limit is LIMIT [Offset,] Count.
type Limit struct{ Offset, Count uint64 }

// Order is one expression of ORDER BY.
type Order struct {
	By         Expr // a literal is the number of a column
	Descending bool
}

// SelectItem is a column of a SELECT.
type SelectItem struct {
	Expr  Expr   // nil means * (or Table.*)
	Name  string // the alias, or the name that MySQL gives the column: usually the text of the expression
	Table string
}

// ShowWhat is the subject of a SHOW statement, in MySQL's current words.
type ShowWhat string

// The subjects.
const (
	ShowVariables     ShowWhat = "VARIABLES"
	ShowStatus        ShowWhat = "STATUS"
	ShowWarnings      ShowWhat = "WARNINGS"
	ShowErrors        ShowWhat = "ERRORS"
	ShowCountWarnings ShowWhat = "COUNT(*) WARNINGS"
	ShowCountErrors   ShowWhat = "COUNT(*) ERRORS"
	ShowDatabases     ShowWhat = "DATABASES"
	ShowTables        ShowWhat = "TABLES"
	ShowProcesslist   ShowWhat = "PROCESSLIST"
	ShowEngines       ShowWhat = "ENGINES"
	ShowPlugins       ShowWhat = "PLUGINS"
	ShowCollation     ShowWhat = "COLLATION"
	ShowCharacterSet  ShowWhat = "CHARACTER SET"
	ShowLogStatus     ShowWhat = "BINARY LOG STATUS"
	ShowBinaryLogs    ShowWhat = "BINARY LOGS"
	ShowBinlogEvents  ShowWhat = "BINLOG EVENTS"
	ShowReplicas      ShowWhat = "REPLICAS"
	ShowReplicaStatus ShowWhat = "REPLICA STATUS"
	ShowGrants        ShowWhat = "GRANTS"
)

// SetKind is the kind of an assignment in SET.
type SetKind uint8

// The kinds of assignments.
const (
	SetUser         SetKind = iota // @Name = Value
	SetSystem                      // [Scope] Name = Value; Value nil means DEFAULT
	SetNames                       // NAMES Name [COLLATE Collation]; Name "" means DEFAULT
	SetCharacterSet                // CHARACTER SET Name; Name "" means DEFAULT
)

// SetItem is one assignment.
type SetItem struct {
	Kind      SetKind
	Scope     Scope
	Name      string
	Collation string
	Value     Expr
}

// Expr is an expression: one of the pointer types below.
type Expr interface{ expr() }

type (
	// Literal is a constant.
	Literal struct{ Value Value }
	// UserVar is @Name.
	UserVar struct{ Name string }
	// SysVar is @@[Scope.]Name.
	SysVar struct {
		Scope Scope
		Name  string
	}
	// ColumnRef is the name of a column, or a word without quotes on the right-hand side of SET.
	// Table is the qualifier or "". The name "" means the first column of a SHOW.
	ColumnRef struct{ Table, Name string }
	// Op is an operator with its operands, in upper case: = <=> < <= > >= <> + - * AND OR NOT IN
	// LIKE BETWEEN, "IS NULL", "IS TRUE", "IS FALSE", "CAST CHAR", "CAST SIGNED", "CAST UNSIGNED";
	// INTERVAL with a number and its unit; and CASE. The operands of CASE are the value after CASE
	// or nil, then each WHEN and its THEN, then the value after ELSE or nil.
	Op struct {
		Name string
		Args []Expr
	}
	// Call is a function call.
	Call struct {
		Schema, Name string
		Args         []Expr
	}
	// Assign is @Name := X.
	Assign struct {
		Name string
		X    Expr
	}
	// Subquery is a SELECT in parentheses, as the whole value of a user variable in SET. The caller
	// of [Session.Set] replaces it by a literal.
	Subquery struct{ Text string }
)

func (*Literal) expr()   {}
func (*UserVar) expr()   {}
func (*SysVar) expr()    {}
func (*ColumnRef) expr() {}
func (*Op) expr()        {}
func (*Call) expr()      {}
func (*Assign) expr()    {}
func (*Subquery) expr()  {}

// Contains reports whether a condition holds for any expression that a statement evaluates, or for
// a part of one.
func Contains(st Statement, is func(Expr) bool) bool {
	var found func(e Expr) bool
	found = func(e Expr) bool { return e != nil && (is(e) || slices.ContainsFunc(children(e), found)) }
	switch st := st.(type) {
	case *Select:
		return found(st.Where) || slices.ContainsFunc(st.Group, found) ||
			slices.ContainsFunc(st.Items, func(i SelectItem) bool { return found(i.Expr) }) ||
			slices.ContainsFunc(st.Order, func(o Order) bool { return found(o.By) })
	case *Show:
		return found(st.Filter)
	case *Set:
		return slices.ContainsFunc(st.Items, func(i SetItem) bool { return found(i.Value) })
	case *Do:
		return slices.ContainsFunc(st.Exprs, found)
	}
	return false
}
