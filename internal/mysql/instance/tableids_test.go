package instance

import (
	"testing"

	"kingbus/internal/mysql/lexer"
)

func TestInnoDBName(t *testing.T) {
	for file, want := range map[string]lexer.TableName{
		"shop/orders":                    {Schema: "shop", Table: "orders"},
		"my@002dshop/a@002fb#p#p0#sp#s1": {Schema: "my-shop", Table: "a/b"},
		"d/t#P#p1":                       {Schema: "d", Table: "t"},
	} {
		if got := innodbName(file); got != want {
			t.Errorf("%s: got %s, want %s", file, got, want)
		}
	}
}

func TestReplicatesTable(t *testing.T) {
	for _, c := range []struct {
		channel Channel
		want    bool
	}{
		{Channel{}, true},
		{Channel{"Replicate_Do_DB": "hr,shop", "Replicate_Ignore_DB": "shop"}, true},
		{Channel{"Replicate_Do_DB": "hr"}, false},
		{Channel{"Replicate_Ignore_DB": "hr,shop", "Replicate_Do_Table": "shop.a_b"}, false},
		{Channel{"Replicate_Do_Table": "shop.a_b", "Replicate_Wild_Ignore_Table": "shop.%"}, true},
		{Channel{"Replicate_Do_Table": "shop.other"}, false},
		{Channel{"Replicate_Ignore_Table": "shop.a_b", "Replicate_Wild_Do_Table": "%.%"}, false},
		{Channel{"Replicate_Wild_Do_Table": `hr.%,sh_p.a\_%`}, true},
		{Channel{"Replicate_Wild_Ignore_Table": `shop.\_%`}, true},
		{Channel{"Replicate_Wild_Ignore_Table": "shop.a%"}, false},
	} {
		if got := c.channel.Replicates("shop", "a_b"); got != c.want || !c.channel.FiltersOnlyTables() {
			t.Errorf("%v: got %v", c.channel, got)
		}
	}
	if (Channel{"Replicate_Rewrite_DB": "(a,b)"}).FiltersOnlyTables() {
		t.Error("a rewritten database has other names")
	}
}
