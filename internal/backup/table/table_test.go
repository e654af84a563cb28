package table

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/search"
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
		got := fmt.Sprint(r)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q as %q: got %s, want %s", c.table, c.as, got, c.want)
		}
	}
}

func TestFindDrop(t *testing.T) {
	history := []string{ // the newest first
		"DROP TABLE `t`", "DROP INDEX i ON t", "/* tool */ truncate t", "/*!40000 DROP DATABASE IF EXISTS `d`*/",
	}
	find := func(_ context.Context, r search.Request, values bool, each func(search.Line) error) error {
		err := r.Check(values)
		for i := 0; i < len(history) && err == nil; i++ {
			err = each(search.Line{Match: &search.Match{
				GTID: fmt.Sprint(i), Abandoned: i == 0, Statements: []search.Statement{{Text: history[i]}},
			}})
		}
		return err
	}
	for n, want := range map[Name]string{{"d", "t"}: "2", {"d", ""}: "3"} {
		if d, err := FindDrop(t.Context(), find, n); err != nil || d.GTID != want || len(d.Warnings) != 1 {
			t.Errorf("%s: got %+v, %v", n, d, err)
		}
	}
	history = history[:2]
	if _, err := FindDrop(t.Context(), find, Name{"d", "t"}); err == nil || !strings.Contains(err.Error(), "--to") {
		t.Errorf("without a DROP: %v", err)
	}
}

const definition = "CREATE TABLE `a(b` (\n  `x,` enum('a',')') /*!80023 INVISIBLE */,\n" +
	"  CONSTRAINT `k` FOREIGN KEY (`x,`) REFERENCES `p` (`x`)\n) ENGINE=InnoDB"

func TestSplitDefinition(t *testing.T) {
	const key = "FOREIGN KEY (`x,`) REFERENCES `p` (`x`)"
	want := []element{{text: "`x,` enum('a',')') /*!80023 INVISIBLE */"}, {"CONSTRAINT `k` " + key, foreignKey, "k", key}}
	if got, options, _ := splitDefinition(definition); !slices.Equal(got, want) || options != " ENGINE=InnoDB" {
		t.Errorf("got %q and %q", got, options)
	}
}

func FuzzDefinition(f *testing.F) {
	f.Add(definition)
	f.Fuzz(func(t *testing.T, text string) {
		if _, options, _ := splitDefinition(text); !strings.HasSuffix(text, options) {
			t.Errorf("the options are %q", options)
		}
		if start, end, found := findKeywords(text, "KEY"); found && !strings.EqualFold(text[start:end], "KEY") {
			t.Errorf("found %q", text[start:end])
		}
	})
}
