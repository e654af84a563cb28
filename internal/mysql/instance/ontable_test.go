package instance

import (
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/lexer"
)

func TestOnTable(t *testing.T) {
	for _, c := range []struct {
		lines               string
		everywhere, onTable bool
	}{
		{"GRANT ALL PRIVILEGES ON *.* TO `a`@`%`", true, true},
		{"GRANT SELECT, TRIGGER ON *.* TO `a`@`%`", true, true},
		{"GRANT SELECT ON *.* TO `TRIGGER`@`%`", false, false},
		{"GRANT TRIGGER ON `my\\_db`.* TO `a`@`%`", false, true},
		{`GRANT TRIGGER ON "my_db"."t" TO "a"@"%"`, false, true},
		{"GRANT TRIGGER ON `my_db`.`u` TO `a`@`%`", false, false},
		{"GRANT TRIGGER ON `*`.* TO `a`@`%`", false, false},
		{"GRANT TRIGGER ON *.* TO `a`@`%`\nREVOKE TRIGGER ON `my_db`.* FROM `a`@`%`", false, false},
		{"GRANT TRIGGER ON *.* TO `a`@`%`\nREVOKE TRIGGER ON `other`.* FROM `a`@`%`", false, true},
		{"GRANT SELECT (`a) ON *.* TO `), TRIGGER ON `my_db`.`t` TO `a`@`%`", false, true},
		{"GRANT SELECT (a, TRIGGER) ON `my_db`.`t` TO `a`@`%`", false, false},
		{"GRANT ALL PRIVILEGES ON PROCEDURE `my_db`.`t` TO `a`@`%`", false, false},
	} {
		g := ParseGrants(slices.Collect(strings.Lines(c.lines)))
		if g.Everywhere("TRIGGER") != c.everywhere || g.OnTable("TRIGGER", "my_db", "t") != c.onTable {
			t.Errorf("%s: %+v", c.lines, g)
		}
	}
}

// FuzzGrants checks that a name stays a name: a grant on one table gives no privilege on another.
func FuzzGrants(f *testing.F) {
	f.Add("d", "t` TO `a`; GRANT ALL PRIVILEGES ON *.*")
	f.Add("*", "*")
	f.Fuzz(func(t *testing.T, schema, table string) {
		quote := lexer.QuoteName
		g := ParseGrants([]string{"GRANT TRIGGER ON " + quote(schema) + "." + quote(table) + " TO `a`@`%`"})
		if g.Everywhere("TRIGGER") || g.OnTable("TRIGGER", schema, table+"x") ||
			schema != "" && table != "" && !g.OnTable("TRIGGER", schema, table) {
			t.Errorf("%q.%q: %+v", schema, table, g)
		}
		ParseGrants([]string{schema})
	})
}
