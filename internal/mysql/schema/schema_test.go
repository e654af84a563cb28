package schema

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/charset"
	"kingbus/internal/mysql/rows"
)

func TestFits(t *testing.T) {
	utf8 := charset.ByName("utf8mb4")
	number := Column{Name: "a", DataType: "int", Type: "int"}
	text := Column{Name: "a", DataType: "varchar", Type: "varchar(8)", Charset: "latin1", Length: 8}
	enum := Column{Name: "a", DataType: "enum", Type: `enum('it''s','a\\b\n','?')`, Charset: "utf8mb4"}
	for _, c := range []struct {
		now  Column
		then rows.Column
		want string
	}{
		{number, rows.Column{Type: rows.TypeLong, Name: "A", Sign: rows.Signed}, ""},
		{number, rows.Column{Type: rows.TypeShort}, "type"},
		{number, rows.Column{Type: rows.TypeLong, Name: "b"}, "name"},
		{number, rows.Column{Type: rows.TypeLong, Nullable: true}, "nullability"},
		{number, rows.Column{Type: rows.TypeLong, Sign: rows.Unsigned}, "sign"},
		{text, rows.Column{Type: rows.TypeVarchar, Meta: 8}, ""},
		{text, rows.Column{Type: rows.TypeVarchar, Meta: 7}, "type"},
		{text, rows.Column{Type: rows.TypeVarchar, Meta: 8, Charset: utf8}, "character set"},
		{enum, rows.Column{Type: rows.TypeEnum, Charset: utf8, Members: []string{"it's", "a\\b\n", "😀"}}, ""},
		{enum, rows.Column{Type: rows.TypeEnum, Charset: utf8, Members: []string{"a\\b\n", "it's", "😀"}}, "members"},
		{Column{DataType: "novel"}, rows.Column{}, "type"},
	} {
		m := &rows.Table{Columns: []rows.Column{c.then}}
		err := (&Table{Columns: []Column{c.now}}).Complete(m)
		if c.want == "" && (err != nil || !m.Named()) ||
			c.want != "" && (!errors.Is(err, ErrMismatch) || !strings.HasSuffix(err.Error(), c.want)) {
			t.Errorf("%+v and %+v: %v, want %q", c.now, c.then, err, c.want)
		}
	}
	m := &rows.Table{Columns: []rows.Column{{Type: rows.TypeEnum}}}
	if err := (&Table{Columns: []Column{enum}}).Complete(m); err != nil || m.Columns[0].Members != nil {
		t.Errorf("a question mark can stand for any character: %+v, %v", m, err)
	}
	if err := (&Table{}).Fits(m); !errors.Is(err, ErrMismatch) {
		t.Errorf("another number of columns: %v", err)
	}
}

// FuzzMembers checks that the members in a column's type come back as they were.
func FuzzMembers(f *testing.F) {
	f.Add("it's", "a\\n\n,'")
	f.Fuzz(func(t *testing.T, a, b string) {
		quote := strings.NewReplacer("'", "''", `\`, `\\`, "\n", `\n`, "\r", `\r`, "\x00", `\0`).Replace
		c := Column{DataType: "enum", Type: "enum('" + quote(a) + "','" + quote(b) + "')"}
		if got := c.members(); !slices.Equal(got, []string{a, b}) {
			t.Errorf("%s has %q", c.Type, got)
		}
		c.Type = a
		c.members()
	})
}

func TestEncryptionOf(t *testing.T) {
	for shown, want := range map[string]string{
		"row_format=DYNAMIC ENCRYPTION='y'":        " ENCRYPTION='Y'",
		`ENCRYPTION="Y" partitioned`:               " ENCRYPTION='Y'",
		"`encrypted`='yes' `ENCRYPTION_KEY_ID`=12": " ENCRYPTED=YES ENCRYPTION_KEY_ID=12",
		"ENCRYPTION='N' `ENCRYPTED`=NO":            "",
	} {
		if got := encryptionOf(shown); got != want {
			t.Errorf("%s: got %q, want %q", shown, got, want)
		}
	}
}
