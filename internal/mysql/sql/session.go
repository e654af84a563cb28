package sql

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
)

// Env gives a session access to its environment. Its methods are called on the goroutine that runs
// the session.
type Env interface {
	Now() time.Time       // in the server's time zone
	UUID() string         // returns a new uuid with each call
	ConnectionID() uint32 // the version in the greeting
	User() string         // user@host, as sent by the client
	CurrentUser() string  // user@host of the account
	Database() string     // the default database, or "" if there is none
	// WaitExecuted waits until all transactions of a set are executed. It returns false after the
	// timeout. 0 means no timeout.
	WaitExecuted(set gtid.Set, timeout time.Duration) (bool, error)
	// WaitReached does the same for a position of MariaDB: see gtid.Set.Reached. If the binlog has no
	// such GTIDs, the error is ErrNoFunction.
	WaitReached(p gtid.Position, timeout time.Duration) (bool, error)
	// MariaPosition returns the GTID position of MariaDB at a place in the binlog, or NULL if there is
	// no such place. File "" is the oldest one. If the binlog has no such GTIDs, the error is
	// ErrNoFunction.
	MariaPosition(file string, pos uint64) (Value, error)
	// SetGlobal sets the global values of Dynamic variables. It sets all of them or none.
	SetGlobal([]GlobalValue) error
	// Hold asks for memory for user variables, which stay in the session. A negative number gives
	// memory back, and never fails.
	Hold(bytes int) error
	// Use asks for memory for the values of the running statement. The caller gives it back when
	// the statement has ended.
	Use(bytes int) error
	// Table returns a whole table, or nil if it does not exist.
	Table(lexer.TableName) (*ResultSet, error)
}

// GlobalValue is a value for SET GLOBAL or SET PERSIST. Name is the main name of the variable.
type GlobalValue struct {
	Name    string
	Value   Value
	Default bool // means DEFAULT; Value is not used
}

// Session evaluates the statements of one connection. It has the connection's user variables and
// its values of system variables. Only one goroutine may use it.
type Session struct {
	env       Env
	variables *Variables
	shows     []ShowWhat       // see NewSession
	user      map[string]Value // by name in lower case
	userBytes int
	overrides map[*Variable]Value
	pinned    map[*Variable]Value // see Pin
	zone      *time.Location      // last result of location; nil if it was SYSTEM
	results   uint16              // collation of results; 0 is the default of character_set_results
	// Used by SHOW WARNINGS. last and notes are the error and the warnings of the previous
	// statement. fresh has the warnings of the running statement.
	last         *Error
	notes, fresh []warning
}

// NewSession returns the session of a new connection. Its parser also accepts SHOW with the words
// of shows.
func NewSession(env Env, variables *Variables, shows ...ShowWhat) *Session {
	return &Session{
		env: env, variables: variables, shows: shows, user: map[string]Value{}, overrides: map[*Variable]Value{},
	}
}

// Own returns the session's own value of a system variable; false if the client has not set one.
func (s *Session) Own(name string) (Value, bool) {
	v, ok := s.variables.Lookup(name)
	if !ok {
		return Null, false
	}
	value, own := s.overrides[v]
	return value, own
}

// Autocommit returns @@autocommit.
func (s *Session) Autocommit() bool {
	v, _ := s.SystemVariable(ScopeSession, "autocommit")
	return v != Bool(false)
}

// Save returns a function that gives all system variables the values that they have now.
func (s *Session) Save() (restore func()) {
	saved, results := maps.Clone(s.overrides), s.results
	return func() { s.overrides, s.results = saved, results }
}

// Pin makes system variables have other values, in all scopes, until restore is called.
func (s *Session) Pin(values map[string]Value) (restore func()) {
	before := s.pinned
	s.pinned = map[*Variable]Value{}
	for name, value := range values {
		if v, ok := s.variables.Lookup(name); ok {
			s.pinned[v] = value
		}
	}
	return func() { s.pinned = before }
}

// Reset removes everything that the client has set, for COM_RESET_CONNECTION and COM_CHANGE_USER.
// Call it also at the end of a session, to give back the session's memory (Env.Hold).
func (s *Session) Reset() {
	s.release(s.userBytes, 0)
	*s = *NewSession(s.env, s.variables, s.shows...)
}

// UserVariable returns @name. It is NULL if it was never set.
func (s *Session) UserVariable(name string) Value { return s.user[strings.ToLower(name)] }

// UserVariableNames returns the names of the user variables, sorted and in lower case.
func (s *Session) UserVariableNames() []string { return slices.Sorted(maps.Keys(s.user)) }

// setUser sets user variables. It sets all of them or none. The error is 1105 if the session's
// variables would exceed MaxUserVariables, 3061 for an invalid name, or the error of Env.Hold.
func (s *Session) setUser(values map[string]Value) error {
	size, err := s.checkUser(values)
	if err == nil {
		s.storeUser(values, size)
	}
	return err
}

// checkUser returns the size that the session's variables would have, and reserves the memory.
// Afterwards, call storeUser or dropUser with that size.
func (s *Session) checkUser(values map[string]Value) (size int, err error) {
	size = s.userBytes
	for name, value := range values {
		if n := utf8.RuneCountInString(name); n == 0 || n > 64 {
			return 0, Errorf(3061, "42000", "User variable name '%s' is illegal", clip(name, 64))
		}
		if old, ok := s.user[name]; ok {
			size -= 64 + len(name) + len(old.s)
		}
		size += 64 + len(name) + len(value.s)
	}
	if size > MaxUserVariables {
		return 0, Errorf(
			1105,
			"HY000",
			"kingbus keeps at most %d bytes of user variables per connection",
			MaxUserVariables,
		)
	}
	if size > s.userBytes {
		err = s.hold(s.userBytes, size)
	}
	return size, err
}

// dropUser gives back the memory that checkUser has reserved.
func (s *Session) dropUser(size int) { s.release(max(s.userBytes, size), s.userBytes) }

// hold changes the reserved memory of the session to the size of its variables. The first
// FreeUserVariables bytes need no reservation, because a replica that cannot set its few variables
// stops for good.
func (s *Session) hold(from, to int) error {
	return s.env.Hold(max(0, to-FreeUserVariables) - max(0, from-FreeUserVariables))
}

// release is hold for a smaller size, which is never refused.
func (s *Session) release(from, to int) { _ = s.hold(from, to) }

func (s *Session) storeUser(values map[string]Value, size int) {
	s.release(max(s.userBytes, size), size) // checkUser has already reserved the rest
	s.userBytes = size
	for name, value := range values {
		if value.kind == KindDatetime {
			value.kind = KindString
		}
		value.s = strings.Clone(value.s) // copied, so that the statement's text can be freed
		s.user[strings.Clone(name)] = value
	}
}

// SystemVariable returns @@name in a scope. The error is 1193 if the variable does not exist, and
// 1238 if it does not have that scope.
func (s *Session) SystemVariable(scope Scope, name string) (Value, error) {
	v, err := s.variable(scope, name)
	if err != nil {
		return Null, err
	}
	return s.value(v, scope), nil
}

func (s *Session) variable(scope Scope, name string) (*Variable, error) {
	v, ok := s.variables.Lookup(name)
	switch {
	case !ok:
		return nil, errUnknownVariable(name)
	case scope == ScopeSession && v.Scope == GlobalOnly:
		return nil, Errorf(1238, "HY000", "Variable '%s' is a GLOBAL variable", v.Name)
	case scope >= ScopeGlobal && v.Scope == SessionOnly:
		return nil, Errorf(1238, "HY000", "Variable '%s' is a SESSION variable", v.Name)
	}
	return v, nil
}

func (s *Session) value(v *Variable, scope Scope) Value {
	if value, ok := s.pinned[v]; ok {
		return value
	}
	if scope <= ScopeSession && v.Scope != GlobalOnly {
		if value, ok := s.overrides[v]; ok {
			return value
		}
	}
	switch {
	case v.session != nil:
		return v.session(s)
	case v.Get != nil && (scope >= ScopeGlobal || v.Scope != GlobalAndSession):
		return v.Get()
	}
	return v.Default
}

// override sets the session's value of a variable without checks. It ignores unknown names.
func (s *Session) override(name string, value Value) {
	if v, ok := s.variables.Lookup(name); ok {
		s.overrides[v] = value
	}
}

// Select answers a SELECT.
func (s *Session) Select(q *Select) (*ResultSet, error) { return s.selectWith(s.evaluation(), q) }

func (s *Session) selectWith(ev *evaluation, q *Select) (*ResultSet, error) {
	if q.From != nil {
		return s.selectTable(ev, q)
	}
	ev.group = [][]Value{nil}
	rs := &ResultSet{}
	var row []Value
	for i, item := range q.Items {
		if item.Expr == nil {
			return nil, errNoTables()
		}
		v, err := ev.eval(item.Expr)
		if err != nil {
			return nil, err
		}
		row = append(row, v)
		rs.Columns = append(rs.Columns, ev.column(item.Name, item.Expr, ev.settle(item.Expr, [][]Value{row}, i)))
	}
	rs.Rows = q.Limit.apply([][]Value{row})
	if q.Where != nil {
		ev.clause = "where clause"
		where, err := ev.eval(q.Where)
		if err != nil {
			return nil, err
		}
		if !where.isTrue() {
			rs.Rows = nil
		}
	}
	s.Localize(rs)
	return rs, nil
}

// apply returns the rows that the limit allows. A nil limit allows all.
func (l *Limit) apply(rows [][]Value) [][]Value {
	if l == nil {
		return rows
	}
	rows = rows[min(l.Offset, uint64(len(rows))):]
	return rows[:min(l.Count, uint64(len(rows)))]
}

// Do executes DO.
func (s *Session) Do(d *Do) error {
	_, err := s.evaluation().list(d.Exprs)
	return err
}

// Eval evaluates one expression outside a SELECT, such as the id of a KILL.
func (s *Session) Eval(e Expr) (Value, error) { return s.evaluation().eval(e) }

// Record stores the result of a statement, for SHOW WARNINGS and @@error_count. Call it after every
// statement except those about warnings. nil means success.
func (s *Session) Record(err error) {
	s.last = nil
	if err != nil && !errors.As(err, &s.last) {
		s.last = Errorf(1105, "HY000", "%v", err)
	}
	s.notes, s.fresh = s.fresh, nil
}

// warning is a warning or a note; the level is Warning or Note.
type warning struct {
	level string
	*Error
}

// Warn adds a warning of the running statement, for SHOW WARNINGS. A statement cannot have more
// than MaxTokens warnings.
func (s *Session) Warn(w *Error) { s.fresh = append(s.fresh, warning{"Warning", w}) }

// Note adds a note of the running statement, as Warn adds a warning.
func (s *Session) Note(w *Error) { s.fresh = append(s.fresh, warning{"Note", w}) }

// Warnings returns the number of warnings of the previous statement, without its error.
func (s *Session) Warnings() int { return len(s.notes) }

// errors and warnings return the number of rows of SHOW ERRORS and SHOW WARNINGS.
func (s *Session) errors() Value { return Bool(s.last != nil) }

func (s *Session) warnings() Value {
	n := int64(len(s.notes))
	if s.last != nil {
		n++
	}
	return Int(n)
}

// ShowDiagnostics executes SHOW WARNINGS, SHOW ERRORS and SHOW COUNT(*) of them.
func (s *Session) ShowDiagnostics(show *Show) *ResultSet {
	count := UnsignedColumn("@@session.warning_count")
	count.Nullable = true
	switch show.What {
	case ShowCountErrors:
		count.Name = "@@session.error_count"
		return &ResultSet{Columns: []Column{count}, Rows: [][]Value{{s.errors()}}}
	case ShowCountWarnings:
		return &ResultSet{Columns: []Column{count}, Rows: [][]Value{{s.warnings()}}}
	}
	code := Column{Name: "Code", Type: TypeLong, Unsigned: true, Length: 5, Charset: charsetBinary}
	rs := &ResultSet{Columns: []Column{TextColumn("Level", 7), code, TextColumn("Message", 512)}}
	row := func(level string, e *Error) {
		rs.Rows = append(rs.Rows, []Value{String(level), Int(int64(e.Code)), String(e.Message)})
	}
	for _, w := range s.notes {
		if show.What == ShowWarnings {
			row(w.level, w.Error)
		}
	}
	if s.last != nil {
		row("Error", s.last)
	}
	rs.Rows = show.Limit.apply(rs.Rows)
	s.Localize(rs)
	return rs
}

// ShowVariables executes SHOW VARIABLES.
func (s *Session) ShowVariables(show *Show) (*ResultSet, error) {
	return s.showTable(s.variables, show)
}

// ShowStatus executes SHOW STATUS, with a table of status variables.
func (s *Session) ShowStatus(status *Variables, show *Show) (*ResultSet, error) {
	return s.showTable(status, show)
}

func (s *Session) showTable(t *Variables, show *Show) (*ResultSet, error) {
	rs := s.table(t, show.Scope, show.What == ShowStatus)
	rs.Columns[0].Name, rs.Columns[0].Flags, rs.Columns[1].Name = "Variable_name", FlagNoDefault, "Value"
	from := "session_"
	if show.Scope == ScopeGlobal {
		from = "global_"
	}
	for i := range rs.Columns {
		rs.Columns[i].Table = from + strings.ToLower(string(show.What))
	}
	err := s.Filter(rs, show.Filter)
	s.Localize(rs)
	return rs, err
}

// table returns variables in the form of performance_schema.global_variables. Names of status
// variables begin with a capital letter.
func (s *Session) table(t *Variables, scope Scope, status bool) *ResultSet {
	name, value := TextColumn("VARIABLE_NAME", 64), TextColumn("VARIABLE_VALUE", 1024)
	name.Decimals, name.Flags, value.Decimals, value.Nullable = 0, FlagNoDefault|FlagPrimaryKey|FlagPartKey, 0, true
	rs := &ResultSet{Columns: []Column{name, value}}
	for _, name := range t.names {
		v := t.byName[name]
		if status && strings.EqualFold(name, v.Name) {
			name = v.Name
		}
		if scope != ScopeGlobal || v.Scope != SessionOnly {
			rs.Rows = append(rs.Rows, []Value{String(name), v.display(s.value(v, scope))})
		}
	}
	return rs
}

// VariablesTable returns the variables of a scope, as a table of performance_schema.
func (s *Session) VariablesTable(scope Scope) *ResultSet { return s.table(s.variables, scope, false) }

// StatusTable returns the status variables of a table, as a table of performance_schema.
func (s *Session) StatusTable(status *Variables, scope Scope) *ResultSet {
	return s.table(status, scope, true)
}

// Filter applies the Filter of a SHOW to a result.
func (s *Session) Filter(rs *ResultSet, filter Expr) error {
	if filter == nil {
		return nil
	}
	ev := s.evaluation()
	ev.columns, ev.clause = rs.Columns, "where clause"
	var kept [][]Value
	for _, row := range rs.Rows {
		ev.row = row
		v, err := ev.eval(filter)
		if err != nil {
			return err
		}
		if v.isTrue() {
			kept = append(kept, row)
		}
	}
	rs.Rows = kept
	return nil
}

// Local returns a time in the session's time zone.
func (s *Session) Local(t time.Time) time.Time { return t.In(s.location()) }

// Time parses a date and time. If the text has no offset from UTC, it is in the session's time
// zone. Time returns false if the text is not a date.
func (s *Session) Time(v Value) (time.Time, bool) {
	t, err := input.Time(clip(v.Text(), 64), s.location())
	return t, err == nil
}
