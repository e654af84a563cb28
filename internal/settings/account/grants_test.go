package account

import (
	"reflect"
	"strings"
	"testing"
)

// TestTableGrants: lists are sorted, and can be parsed again. Nothing that looks like a pattern is accepted.
func TestTableGrants(t *testing.T) {
	for text, want := range map[string]string{
		"shop.*, app.orders,shop.*": "app.orders shop.*",
		"`a,b`.`c``d`,`e`.`*`":      "`a,b`.`c``d` e.`*`",
		"my-shop.größe":             "my-shop.größe",
		"shop":                      "", "shop.": "", "*.*": "", "*.t": "", "shop.t*": "", "shop%.*": "", "a.b.c": "",
		"shop.``": "", "`shop%`.*": "", "`a\\_b`.*": "", "MySQL.user": "", "`a\nb`.*": "", "'a.b'": "",
		"a." + strings.Repeat("x", 65): "",
	} {
		tables, err := ParseTableGrants(text)
		if err == nil {
			err = Account{Tables: tables}.Check()
		}
		again, _ := ParseTableGrants(tables.Strings()...)
		if got := strings.Join(again.Strings(), " "); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
}

// TestStoredGrants: the settings keep the table grants, the login and the second password.
func TestStoredGrants(t *testing.T) {
	a := Account{User: "u", Host: "%", Tables: TableGrants{{"a", ""}, {"b", "t"}}, ReadsLogin: Login{"r", "p"}}
	identity, _ := NewIdentity("", "one", "")
	identity.On(&a)
	identity, _ = NewIdentity("", "two", "")
	if err := identity.Beside(&a); err != nil {
		t.Fatal(err)
	}
	if got, err := Decode(a.Encode()); err != nil || !reflect.DeepEqual(got, a) {
		t.Errorf("got %+v, %v", got, err)
	}
	a.Privileges = ReplicationSlave
	if _, err := Decode(a.Encode()); err == nil {
		t.Error("an account has both table grants and the whole binlog")
	}
}
