package table

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/mysql/version"
)

func TestParseRequest(t *testing.T) {
	for _, c := range []struct{ table, as, want string }{
		{" shop.orders\n", "", "{shop.orders shop.orders}"},
		{"shop.orders", "old", "{shop.orders shop.old}"},
		{"`a.b`.`c``d`", "my-db.t", "{a.b.c`d my-db.t}"},
		{"shop.*", "old.*", "{shop.* old.*}"},
		{"shop.*", "old", "--as 'shop_old.*'"},
		{"shop.orders", "old.*", "--as old.orders"},
		{"orders", "", "neither DATABASE.TABLE"},
		{"shop.order*", "", "neither DATABASE.TABLE"},
		{"shop.a,shop.b", "", "neither DATABASE.TABLE"},
		{"shop.a", strings.Repeat("ä", 65), "at most 64"},
		{"MySQL.user", "", "of the server itself"},
	} {
		r, err := ParseRequest(c.table, c.as)
		got := fmt.Sprintf("{%s %s}", r.From, r.To)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q as %q: got %s, want %s", c.table, c.as, got, c.want)
		}
	}
}

const definition = "CREATE TABLE `a(b` (\n  `x,` enum('a',')') /*!80023 INVISIBLE */,\n" +
	"  CONSTRAINT `k` FOREIGN KEY (`x,`) REFERENCES `p` (`x`)\n) ENGINE=InnoDB"

func TestSplitDefinition(t *testing.T) {
	const key = "FOREIGN KEY (`x,`) REFERENCES `p` (`x`)"
	want := []element{
		{text: "`x,` enum('a',')') /*!80023 INVISIBLE */"},
		{"CONSTRAINT `k` " + key, foreignKey, "k", key},
	}
	if got, options, _ := splitDefinition(definition); !slices.Equal(got, want) || options != " ENGINE=InnoDB" {
		t.Errorf("got %q and %q", got, options)
	}
}

func TestLinkKeys(t *testing.T) {
	const key = "ADD CONSTRAINT `REFERENCES` FOREIGN KEY (`a`) REFERENCES %s (`id`)"
	for parent, want := range map[string]string{
		"`p`": "`d`.`new_p`", "`d`.`c`": "`d`.`new_c`", "`e`.`p`": "`e`.`p`", "`kept`": "`kept`", "`words`": "`words`",
	} {
		var p Plan
		for _, name := range []string{"c", "p", "words"} {
			temporary := lexer.TableName{Schema: "d", Table: "new_" + name}
			p.Tables = append(p.Tables, &Table{from: lexer.TableName{Schema: "d", Table: name}, temporary: temporary})
		}
		p.Tables[0].addKeys, p.Tables[2].first = []string{fmt.Sprintf(key, parent)}, true
		p.linkKeys()
		if got := p.Tables[0].addKeys[0]; got != fmt.Sprintf(key, want) {
			t.Errorf("%s: got %s", parent, got)
		}
	}
}

func TestForeignKeyNames(t *testing.T) {
	for server, want := range map[string]bool{"12.0.2-MariaDB": false, "12.1.1-MariaDB": true, "26.7.0": false} {
		if got := namedPerTable(foreignKey, version.Of(server)); got != want {
			t.Errorf("%s: got %t", server, got)
		}
	}
}

func TestExclude(t *testing.T) {
	for args, valid := range map[[2]string]bool{
		{"d.*", "t"}: true, {"d.*", "d.t"}: true, {"d.*", "e.t"}: false, {"d.*", "*"}: false, {"d.*", ""}: false,
		{"d.t", "t"}: false,
	} {
		r, _ := ParseRequest(args[0], "")
		name := lexer.TableName{Schema: "d", Table: "t"}
		if err := r.Exclude(args[1]); (err == nil) != valid || r.includes(name) == valid {
			t.Errorf("%q: %v", args, err)
		}
	}
}

func FuzzDefinition(f *testing.F) {
	f.Add(definition)
	f.Fuzz(func(t *testing.T, text string) {
		if _, options, _ := splitDefinition(text); !strings.HasSuffix(text, options) {
			t.Errorf("the options are %q", options)
		}
		if _, preset := literalsOf(text); preset != nil && preset.end > len(text) {
			t.Errorf("the default is %v", preset)
		}
		new(Plan).ownSequences(new(Table), schema.Column{}, text)
		namesIn(text, "d", true)
		if start, end, found := findKeywords(text, "KEY"); found && !strings.EqualFold(text[start:end], "KEY") {
			t.Errorf("found %q", text[start:end])
		}
	})
}
