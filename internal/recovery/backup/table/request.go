// Package table copies a table or a database from a restored server into the source.
//
// It never replaces anything. A table is filled under a temporary name in its database, without foreign keys and
// triggers, so that applications do not notice it. It gets them after its rows were read back and compared. One
// RENAME TABLE then gives all tables their names. That statement fails if a name has been taken meanwhile. If the
// review before it finds a doubt that the operator has not accepted, the tables keep their temporary names: see Held.
package table

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
)

const (
	namePart = "(`(?:[^`]|``)+`|[^`.,*%?'\"\\s]+)"
	maxName  = 64
)

var namePattern = regexp.MustCompile(`^(?:` + namePart + `\.)?(?:` + namePart + `|\*)$`)

// parseName parses DATABASE.TABLE or DATABASE.*. schema is the database of a name without one.
func parseName(text, schema string) (lexer.TableName, error) {
	m := namePattern.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil || m[1] == "" && schema == "" || !utf8.ValidString(text) {
		return lexer.TableName{}, fmt.Errorf("%.140q is neither DATABASE.TABLE nor 'DATABASE.*'; "+
			"a name with special characters needs backticks", text)
	}
	parts := m[1:]
	for i, part := range parts {
		if strings.HasPrefix(part, "`") {
			parts[i] = strings.ReplaceAll(part[1:len(part)-1], "``", "`")
		}
		if utf8.RuneCountInString(parts[i]) > maxName {
			return lexer.TableName{}, fmt.Errorf("%.140q: a name has at most %d characters", text, maxName)
		}
	}
	if parts[0] != "" {
		schema = parts[0]
	}
	return lexer.TableName{Schema: schema, Table: parts[1]}, nil
}

// Request says what is restored, and under which name.
type Request struct {
	From, To lexer.TableName
	// Donor names the server of the backup, unless that is the source.
	Donor string
	// Selection is set if the restored server has replayed only those tables.
	Selection *Selection

	// only has the tables if several are requested. From and To then are databases.
	only        []string
	excluded    []lexer.TableName
	ignoresCase bool // the source does, in the names of tables
}

// ParseRequest parses the name of a table, the value of --as, and further tables. as may be empty.
func ParseRequest(table, as string, more ...string) (r Request, err error) {
	if r.From, err = parseName(table, ""); err != nil {
		return r, err
	}
	if err := r.addTables(more); err != nil {
		return r, err
	}
	r.To = r.From
	if as != "" {
		if r.To, err = parseName(as, r.From.Schema); err != nil {
			return r, fmt.Errorf("--as: %w", err)
		}
	}
	switch {
	case r.From.IsDatabase() != r.To.IsDatabase():
		return r, errors.New("--as must name a table for one table, and otherwise a database, like " + r.example())
	case strings.Contains(instance.SystemSchemas, instance.Literal(strings.ToLower(r.To.Schema))):
		return r, fmt.Errorf("%s is a database of the server itself: name another one with --as", r.To.Schema)
	}
	return r, nil
}

// addTables turns the request for one table into that for several.
func (r *Request) addTables(more []string) error {
	tables := []string{r.From.Table}
	for _, text := range more {
		n, err := parseName(text, "")
		if err != nil {
			return err
		}
		if n.Schema != r.From.Schema || n.IsDatabase() || r.From.IsDatabase() {
			return errors.New("several names must be tables of one database: run the command for each database")
		}
		if !slices.Contains(tables, n.Table) {
			tables = append(tables, n.Table)
		}
	}
	if len(tables) > 1 {
		r.From.Table, r.only = "", tables
	}
	return nil
}

// Exclude leaves tables or views of the database out.
func (r *Request) Exclude(tables ...string) error {
	for _, text := range tables {
		n, err := parseName(text, r.From.Schema)
		if err != nil {
			return fmt.Errorf("--exclude: %w", err)
		}
		if !r.From.IsDatabase() || n.IsDatabase() || n.Schema != r.From.Schema {
			return fmt.Errorf("--exclude %s must name one of several restored tables", n)
		}
		r.excluded = append(r.excluded, n)
	}
	return nil
}

// includes reports whether a table of the restored server is requested.
func (r Request) includes(n lexer.TableName) bool {
	named := slices.Contains(r.each(r.From), n) || (r.database() && n.Schema == r.From.Schema)
	return named && !slices.Contains(r.excluded, n)
}

// each returns the requested names. side is From or To.
func (r Request) each(side lexer.TableName) []lexer.TableName {
	if r.only == nil {
		return []lexer.TableName{side}
	}
	names := make([]lexer.TableName, len(r.only))
	for i, table := range r.only {
		if r.ignoresCase {
			table = strings.ToLower(table)
		}
		names[i] = lexer.TableName{Schema: side.Schema, Table: table}
	}
	return names
}

// Names describes what is requested, for messages. side is From or To.
func (r Request) Names(side lexer.TableName) string {
	if r.only == nil {
		return side.String()
	}
	return side.Schema + ".{" + strings.Join(r.only, ",") + "}"
}

// database reports whether all objects of a database are requested.
func (r Request) database() bool { return r.From.IsDatabase() && r.only == nil }

// beside reports whether the result is a copy under another name.
func (r Request) beside() bool { return r.From != r.To }

// example returns a flag that restores under another name.
func (r Request) example() string {
	n := lexer.TableName{Schema: r.To.Schema, Table: r.To.Table + "_old"}
	if r.From.IsDatabase() {
		n = lexer.TableName{Schema: r.To.Schema + "_old"}
	} else if r.To.IsDatabase() {
		n.Table = r.From.Table
	}
	return "--as " + input.Shell(n.String())
}

// Grants are the privileges that each restore needs on its database.
const Grants = "SELECT, INSERT, CREATE, ALTER, DROP"

// Check finds the obstacles at the source that do not depend on the restored data. It changes nothing. The result
// has the names as the server stores them.
func (r Request) Check(ctx context.Context, source mysqlctl.Conn) (Request, error) {
	s := &session{ctx: ctx, c: source}
	v := s.open()
	if r.ignoresCase = v["lower_case_table_names"] == "1"; r.ignoresCase {
		for _, name := range []*string{&r.From.Schema, &r.From.Table, &r.To.Schema, &r.To.Table} {
			*name = strings.ToLower(*name)
		}
		for i, n := range r.excluded {
			r.excluded[i] = lexer.TableName{Schema: r.From.Schema, Table: strings.ToLower(n.Table)}
		}
	}
	s.needWritable()
	s.need(r.To.Schema, Grants)
	has := s.tables(r.To.Schema)
	for _, to := range r.each(r.To) {
		if has[to.Table] != nil {
			return r, fmt.Errorf("%s exists, and a restore never replaces a table. %s restores it under another name",
				to, r.example())
		}
	}
	return r, s.err
}
