package cascade

import (
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/recovery/restore"
)

// keysOf returns tables with the columns a and b. A foreign key is "child.columns parent.columns delete update",
// where a rule is C for CASCADE, N for SET NULL, or R for RESTRICT. Its name is its first word.
func keysOf(t *testing.T, lines ...string) keys {
	k, rules := keys{}, map[string]string{"C": cascade, "N": setNull, "R": "RESTRICT"}
	find := func(word string) (*node, []string) {
		name, columns, _ := strings.Cut(word, ".")
		key := lexer.TableName{Table: name}
		if k[key] == nil {
			k[key] = &node{Table: &schema.Table{Name: name, Columns: []schema.Column{{Name: "a"}, {Name: "b"}}}}
		}
		return k[key], strings.Split(columns, "")
	}
	for _, line := range lines {
		words := strings.Fields(line)
		child, columns := find(words[0])
		parent, referred := find(words[1])
		parent.Children = append(parent.Children, schema.ForeignKey{
			Name: words[0], Table: child.Name, Columns: columns, ParentTable: parent.Name, ParentColumns: referred,
			OnDelete: rules[words[2]], OnUpdate: rules[words[3]],
		})
	}
	if err := k.connect(); err != nil {
		t.Fatal(err)
	}
	return k
}

// TestRanks: a table follows all of its parents, also those that only restrict it.
func TestRanks(t *testing.T) {
	k := keysOf(t, "a.a p.a C R", "z.a p.a C R", "m.a z.a C R", "a.b m.a R R", "m.b m.a C R")
	var ranks []int
	for _, name := range []string{"p", "z", "m", "a"} {
		ranks = append(ranks, k[lexer.TableName{Table: name}].rank)
	}
	if !slices.Equal(ranks, []int{1, 2, 3, 4}) {
		t.Errorf("got %v", ranks)
	}
}

func TestPaths(t *testing.T) {
	for name, c := range map[string]struct {
		keys           []string
		change         rows.Change
		rivals, itself bool
	}{
		"a diamond":              {keys: []string{"c.a p.a C R", "d.a c.a C R", "d.b p.a N R"}},
		"a tree":                 {keys: []string{"p.b p.a C R"}},
		"a tree with SET NULL":   {keys: []string{"p.b p.a N R"}, itself: true},
		"a cycle with SET NULL":  {keys: []string{"c.b p.a C R", "p.b c.a N R"}, itself: true},
		"a chain of SET NULL":    {keys: []string{"c.a p.a N R", "d.a c.a R C"}},
		"a shared column":        {keys: []string{"c.a p.a C R", "d.ab p.ab N R", "d.a c.a C R"}, rivals: true},
		"two overlapping NULLs":  {keys: []string{"c.ab p.ab N R", "c.a p.a N R"}, rivals: true},
		"a rival out of reach":   {keys: []string{"d.a p.a N R", "d.a q.a C R"}},
		"NULL before the delete": {keys: []string{"c.a p.a N R", "c.b p.a C R", "d.a c.a C N"}, rivals: true},
		"an update deletes none": {keys: []string{"c.a p.a N N", "c.b p.a C R", "d.a c.a C N"}, change: rows.Update},
	} {
		p := keysOf(t, c.keys...)[lexer.TableName{Table: "p"}]
		if c.change == "" {
			c.change = rows.Delete
		}
		paths := pathsFrom(p, c.change)
		if first, _ := paths.rivals(); (first != nil) != c.rivals || paths.updates(p) != c.itself {
			t.Errorf("%s: the rival is %+v, and the table updates itself: %t", name, first, paths.updates(p))
		}
	}
}

// TestMatches has what MySQL 8.4 and MariaDB 11.8 do: with the other pairs, a cascade and = can find different rows.
func TestMatches(t *testing.T) {
	text := func(kind, collation string) schema.Column {
		return schema.Column{DataType: kind, Collation: "utf8mb4_" + collation}
	}
	plain := func(kind string, scale uint64) schema.Column { return schema.Column{DataType: kind, Scale: scale} }
	for _, c := range []struct {
		parent, child schema.Column
		want          match
	}{
		{text("char", "general_ci"), text("varchar", "general_ci"), matchExact},
		{text("varchar", "0900_ai_ci"), text("varchar", "0900_ai_ci"), matchExact},
		{text("char", "0900_ai_ci"), text("varchar", "0900_ai_ci"), matchPadded},
		{text("varchar", "nopad_bin"), text("char", "nopad_bin"), matchPadded},
		{text("char", "uca1400_nopad_ai_ci"), text("char", "uca1400_nopad_ai_ci"), matchPadded},
		{plain("binary", 0), plain("varbinary", 0), matchExact},
		{plain("tinyint", 0), text("enum", "0900_ai_ci"), matchExact},
		{plain("decimal", 2), plain("decimal", 2), matchExact},
		{plain("decimal", 2), plain("decimal", 1), matchUnknown},
		{plain("year", 0), plain("tinyint", 0), matchUnknown},
		{plain("date", 0), plain("mediumint", 0), matchUnknown},
	} {
		if got := matchOf(&c.parent, &c.child); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestDoubt(t *testing.T) {
	tables := []lexer.TableName{{Schema: "shop", Table: "orders"}}
	for kind, refused := range map[string]bool{"statement": true, "backup": true, "fulltext": false, "zone": false} {
		var doubts restore.Doubts
		doubts.Add(kind, "a reason")
		if err := doubt(doubts, tables); (err != nil) != refused {
			t.Errorf("%s: got %v", kind, err)
		}
	}
}
