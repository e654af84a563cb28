package ddlwatch

import (
	"testing"

	"kingbus/internal/mysql/lexer"
)

// TestLoadedTables: only a new id that the binlog does not explain counts.
func TestLoadedTables(t *testing.T) {
	name, same := lexer.TableName{Schema: "d", Table: "T"}, lexer.TableName{Schema: "d", Table: "same"}
	before, now := tableIDs{name: 1, same: 2}, tableIDs{name: 3, same: 2}
	for statements, want := range map[string]int{
		"CREATE TABLE d.other (id INT); ROWS T":         1,
		"INSERT INTO d.T VALUES (1); ANALYZE TABLE d.T": 1,
		"ALTER TABLE d.t ENGINE = InnoDB":               0,
		"OPTIMIZE TABLE d.other, d.T":                   0,
		"TRUNCATE d.T":                                  0,
		"RENAME TABLE d.other TO d.T":                   0,
	} {
		s := newSite(t)
		s.logbook.take()
		s.write(statements)
		s.lead()
		if got := unexplained(before, now, s.logbook.take()); len(got) != want {
			t.Errorf("%s: got %v", statements, got)
		}
	}
}
