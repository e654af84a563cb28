package schema

import (
	"regexp"
	"strings"
)

// checks reads which columns each CHECK constraint depends on.
func (r *reader) checks() {
	t := r.table
	var found []row
	if r.mariaDB {
		found = r.about("CHECK_CONSTRAINTS", "CONSTRAINT_SCHEMA", "TABLE_NAME", t.Schema, t.Name, "CONSTRAINT_NAME")
	} else { // MySQL's view lacks the table, and exists only from 8.0.16 on
		for _, m := range r.own("TABLE_CONSTRAINTS", "CONSTRAINT_NAME") {
			if m["CONSTRAINT_TYPE"] == "CHECK" && m["ENFORCED"] == "YES" {
				found = append(found, r.about("CHECK_CONSTRAINTS", "CONSTRAINT_SCHEMA", "CONSTRAINT_NAME",
					t.Schema, m["CONSTRAINT_NAME"], "CONSTRAINT_NAME")...)
			}
		}
	}
	for _, m := range found {
		t.Checks = append(t.Checks, t.columnsIn(m["CHECK_CLAUSE"]))
	}
}

// unreliable matches what an expression may spell differently from a name. Quotes are doubled or escaped, and
// MySQL encodes characters outside of ASCII twice.
var unreliable = regexp.MustCompile("[ `\"\\\\[:^ascii:]]+")

// columnsIn returns the columns that an expression may depend on. A generated column counts as all columns.
func (t *Table) columnsIn(expression string) (named []int) {
	expression = unreliable.ReplaceAllString(expression, " ")
	var all []int
	generated := false
	for i, c := range t.Columns {
		all = append(all, i)
		name := regexp.QuoteMeta(strings.TrimSpace(unreliable.ReplaceAllString(c.Name, " ")))
		if name == "" || regexp.MustCompile(`(?i)(^|\W)`+name+`($|[^\w'(])`).MatchString(expression) {
			named, generated = append(named, i), generated || c.Generated
		}
	}
	if generated {
		return all
	}
	return named
}
