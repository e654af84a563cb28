package schema

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
)

const definitions = "SET NAMES utf8mb4; CREATE DATABASE d; CREATE DATABASE other; USE d;" + `
	CREATE TABLE top (a INT PRIMARY KEY);
	CREATE TABLE ` + "`it's ä`" + ` (
		id INT UNSIGNED AUTO_INCREMENT, part INT, top INT, code VARCHAR(9) CHARSET latin1 NOT NULL,
		v INT AS (top + 1) VIRTUAL, s INT AS (top + 2) STORED, hidden INT INVISIBLE,
		changed TIMESTAMP(3) NULL DEFAULT CURRENT_TIMESTAMP(3) ON UPDATE CURRENT_TIMESTAMP(3),
		PRIMARY KEY (id, part), UNIQUE KEY a_code (code(3)), KEY (part),
		CONSTRAINT up FOREIGN KEY (part) REFERENCES top (a) ON DELETE RESTRICT ON UPDATE CASCADE);
	CREATE TABLE other.child (x INT, y INT UNSIGNED, CONSTRAINT down FOREIGN KEY (y, x)
		REFERENCES d.` + "`it's ä`" + ` (id, part) ON DELETE CASCADE ON UPDATE SET NULL);
	CREATE TRIGGER noted AFTER DELETE ON ` + "`it's ä`" + ` FOR EACH ROW SET @x = 1;
	CREATE TABLE TOP (a INT, b INT NOT NULL, UNIQUE (a), UNIQUE (b)) ENGINE=MyISAM;
	CREATE VIEW seen AS SELECT 1`

func login(t *testing.T, s *mysqltest.Instance, name, grants string) *wire.Client {
	t.Helper()
	if err := s.CreateUser(t.Context(), mysqltest.User{Name: name, Password: "secret", Grants: grants}); err != nil {
		t.Fatal(err)
	}
	c, err := wire.Dial(
		t.Context(),
		wire.ClientConfig{
			Network:            "unix",
			Address:            s.Socket,
			User:               name,
			Password:           []byte("secret"),
			GetServerPublicKey: true,
		},
	)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func read(t *testing.T, c *wire.Client, name string) *Table {
	t.Helper()
	table, err := Read(t.Context(), c, "d", name)
	if err != nil {
		t.Fatal(err)
	}
	return table
}

// TestRead reads definitions from real servers. The tests of package rows apply them to events of every type.
func TestRead(t *testing.T) {
	need.EachVersion(t)
	for _, f := range []mysqltest.Flavour{mysqltest.MySQL97, mysqltest.MariaDB118} {
		t.Run(string(f), func(t *testing.T) {
			s := mysqltest.Start(t, mysqltest.Options{Flavour: f})
			if err := s.Exec(t.Context(), definitions); err != nil {
				t.Fatal(err)
			}
			c := login(t, s, "wide", "REFERENCES, TRIGGER")
			whole := read(t, c, "it's ä")
			if got := whole.Server; got.ID == "" || got.UUID != s.UUID || got.Version == "" || got.ReadOnly {
				t.Errorf("the server is %+v", got)
			}
			whole.Server = Server{}
			checkDefinition(t, whole)
			keys, failed := ForeignKeys(t.Context(), c)
			for _, want := range slices.Concat(whole.Parents, whole.Children) {
				if !slices.ContainsFunc(keys, func(k ForeignKey) bool { return reflect.DeepEqual(k, want) }) {
					t.Errorf("all keys are %+v, %v, without %+v", keys, failed, want)
				}
			}
			if got := read(
				t,
				c,
				"TOP",
			); got.Transactional || !slices.Equal(got.RowKey(), []int{1}) ||
				got.Children != nil {
				t.Errorf("TOP is %+v", got)
			}
			for _, name := range []string{"missing", "seen", "Top", "' OR 1 -- \\"} {
				if _, err := Read(t.Context(), c, "d", name); !errors.Is(err, ErrNotFound) {
					t.Errorf("%s: %v", name, err)
				}
			}
			got := read(t, login(t, s, "reader", "SELECT"), "it's ä")
			if got.TriggersKnown || got.ChildrenKnown == f.MariaDB() ||
				got.ChildrenKnown && !reflect.DeepEqual(got.Children, whole.Children) {
				t.Errorf("with SELECT: %+v", got)
			}
			_, err := ReadColumns(t.Context(), login(t, s, "none", "REPLICATION SLAVE"), "d", "top")
			if !errors.Is(err, ErrNotFound) {
				t.Errorf("without privileges: %v", err)
			}
			checkSharedScans(t, login(t, s, "other", "INSERT"), c)
		})
	}
}

// counting counts the searches for children, and the queries for the rules of foreign keys.
type counting struct {
	instance.Querier
	queries int
}

func (c *counting) Query(ctx context.Context, sql string) (*wire.Result, error) {
	if strings.Contains(sql, "WHERE REFERENCED_TABLE_SCHEMA") || strings.Contains(sql, "REFERENTIAL_CONSTRAINTS") {
		c.queries++
	}
	return c.Querier.Query(ctx, sql)
}

// checkSharedScans: each account reads the foreign keys once, and gets what it would get alone.
func checkSharedScans(t *testing.T, accounts ...instance.Querier) {
	ctx := WithSharedScans(t.Context())
	for round := range 2 {
		for _, account := range accounts {
			for _, name := range []string{"it's ä", "top"} {
				q := &counting{Querier: account}
				got, err := Read(ctx, q, "d", name)
				want, _ := Read(t.Context(), account, "d", name)
				if err == nil && want != nil {
					want.Server.Time = got.Server.Time
				}
				if err != nil || !reflect.DeepEqual(got, want) || (q.queries > 0) != (round == 0 && name != "top") {
					t.Errorf("round %d, %s: %d queries, %v\ngot  %+v\nwant %+v", round, name, q.queries, err, got, want)
				}
			}
		}
	}
}

func checkDefinition(t *testing.T, got *Table) {
	t.Helper()
	c := got.Columns
	if len(c) != 8 || !c[0].AutoIncrement || !c[0].Unsigned() || c[1].Nullable || !c[2].Nullable ||
		c[3].Charset != "latin1" || !c[4].Virtual || !c[5].Generated || c[5].Virtual || !c[6].Invisible ||
		!c[7].OnUpdate || c[7].Generated || c[7].Precision != 3 {
		t.Errorf("columns: %+v", c)
	}
	want := &Table{
		Schema:        "d",
		Name:          "it's ä",
		Engine:        "InnoDB",
		Transactional: true,
		Columns:       c,
		Keys: []Key{
			{Name: "PRIMARY", Primary: true, Columns: []int{0, 1}}, {Name: "a_code", Columns: []int{3}, Prefix: true},
		},
		Triggers: []Trigger{{"noted", "DELETE", "AFTER"}},
		Parents: []ForeignKey{
			{"up", "d", "it's ä", []string{"part"}, "d", "top", []string{"a"}, "CASCADE", "RESTRICT"},
		},
		Children: []ForeignKey{
			{
				"down",
				"other",
				"child",
				[]string{"y", "x"},
				"d",
				"it's ä",
				[]string{"id", "part"},
				"SET NULL",
				"CASCADE",
			},
		},
		TriggersKnown: true,
		ChildrenKnown: true,
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}
