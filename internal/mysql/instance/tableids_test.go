package instance

import (
	"context"
	"strings"
	"testing"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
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

// partitioned is a server whose table d.t has partitions with these ids.
type partitioned []string

func (partitioned) MariaDB() bool { return true }

func (p partitioned) Query(_ context.Context, sql string) (*wire.Result, error) {
	if !strings.Contains(sql, "table_id") {
		return &wire.Result{Rows: [][][]byte{{[]byte("d"), []byte("t")}}}, nil
	}
	var res wire.Result
	for _, id := range p {
		res.Rows = append(res.Rows, [][]byte{[]byte("d/t#P#p" + id), []byte(id)})
	}
	return &res, nil
}

// TestUserTableIDs: a partition that MariaDB adds by itself must not look like a load.
func TestUserTableIDs(t *testing.T) {
	for want, server := range map[uint64]partitioned{7: {"8", "7"}, 5: {"5", "90", "6"}} {
		ids, err := UserTableIDs(t.Context(), server)
		if got := ids[lexer.TableName{Schema: "d", Table: "t"}]; err != nil || got != want {
			t.Errorf("%v: got %d, want %d: %v", server, got, want, err)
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
