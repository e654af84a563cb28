package tablefilter

import (
	"strings"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/scan"
)

// Grants says which names the table grants of an account include.
type Grants struct {
	databases  map[string]map[string]bool // the table "" stands for all
	ignoreCase bool
	// folded is the other reading of the grants while it is unknown whether case matters. Otherwise, it is nil.
	folded *Grants
}

// NewGrants returns the grants on some tables. ignoreCase is true unless lower_case_table_names is 0.
//
// A grant on a table includes the copies that gh-ost, pt-online-schema-change and `restore table` fill, and
// then give its name.
func NewGrants(tables []lexer.TableName, ignoreCase bool) Grants {
	g := Grants{databases: map[string]map[string]bool{}, ignoreCase: ignoreCase}
	for _, n := range tables {
		database, table := g.fold(n.Schema), g.fold(n.Table)
		if g.databases[database] == nil {
			g.databases[database] = map[string]bool{}
		}
		for _, name := range append(scan.CopyNames(table), table) {
			g.databases[database][name] = true
		}
	}
	return g
}

// GrantsAt returns the grants at a source with a value of lower_case_table_names. If the value is "", the filter
// returns ErrCase at the first event that depends on it.
func GrantsAt(tables []lexer.TableName, lowerCaseTableNames string) Grants {
	if lowerCaseTableNames != "" {
		return NewGrants(tables, lowerCaseTableNames != "0")
	}
	exact, folded := NewGrants(tables, false), NewGrants(tables, true)
	exact.folded = &folded
	return exact
}

func (g Grants) fold(name string) string {
	if g.ignoreCase {
		return strings.ToLower(name)
	}
	return name
}

// Definitions reports whether the account gets the DDL of a database and its tables.
func (g Grants) Definitions(database string) bool { return g.databases[g.fold(database)] != nil }

// Rows reports whether the account gets the rows of a table.
func (g Grants) Rows(n lexer.TableName) bool {
	tables := g.databases[g.fold(n.Schema)]
	return tables[""] || tables[g.fold(n.Table)]
}
