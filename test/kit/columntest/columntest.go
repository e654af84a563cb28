// Package columntest makes random column types and values for tests with real servers. It covers every type and
// every character set of the server.
//
// The values are SQL expressions in ASCII. They include zero dates and characters that a column lacks, so the
// session needs an empty sql_mode. The same random numbers and the same server version give the same results.
package columntest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
)

// Type is the type of a column.
type Type struct {
	// SQL follows the column's name in CREATE TABLE. It says nothing about NULL, except for a TIMESTAMP.
	SQL string
	// Name is the first word of SQL, such as VARCHAR.
	Name string
	// Charset is the character set of a type with text, or "".
	Charset string
	// Value returns a random value, never NULL. A value has at most 80 KB, and is usually short.
	Value func() string
	// Key is true if an index can have the whole column. Such a column has at most 1,100 bytes.
	Key bool
}

// Generator makes the types of one server. Any 12 of them fit into a table. It is for one goroutine.
type Generator struct {
	*rand.Rand
	server   *mysqltest.Server
	charsets []characterSet
}

type characterSet struct {
	name       string
	collations []string
	native     []rune // the letters that information_schema can show as members of an ENUM
}

// New reads the character sets of a server.
func New(t testing.TB, rng *rand.Rand, s *mysqltest.Instance) *Generator {
	t.Helper()
	query := func(sql string) [][]string {
		t.Helper()
		rows, err := s.Query(t.Context(), "SET NAMES utf8mb4, sql_mode = ''; "+sql)
		if err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
		return rows
	}
	g := &Generator{Rand: rng, server: s.Server}
	var conversions []string
	for _, row := range query("SELECT CHARACTER_SET_NAME, COLLATION_NAME" +
		" FROM information_schema.COLLATION_CHARACTER_SET_APPLICABILITY" +
		" WHERE CHARACTER_SET_NAME <> 'binary' ORDER BY 1, 2") {
		if len(g.charsets) == 0 || g.charsets[len(g.charsets)-1].name != row[0] {
			g.charsets = append(g.charsets, characterSet{name: row[0]})
			conversions = append(conversions, fmt.Sprintf("CONVERT(_utf8mb4 X'%x' USING %s)", string(letters), row[0]))
		}
		c := &g.charsets[len(g.charsets)-1]
		c.collations = append(c.collations, row[1])
	}
	for i, text := range query("SELECT " + strings.Join(conversions, ", "))[0] {
		g.charsets[i].native = slices.DeleteFunc([]rune(text), func(r rune) bool {
			return r == '?' || r <= ' ' || r == 0x7f || r > 0xffff
		})
	}
	return g
}

// Types returns each type of the server, and each type of text in each character set, in random order. Lengths,
// precisions and collations are random.
func (g *Generator) Types() []Type {
	out := g.others()
	for _, c := range g.charsets {
		out = append(out, g.texts(c)...)
	}
	g.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out
}

// Type returns a random type. A quarter of them are text.
func (g *Generator) Type() Type {
	if g.IntN(4) == 0 {
		return Pick(g, g.texts(Pick(g, g.charsets...))...)
	}
	return Pick(g, g.others()...)
}

// Pick returns one of the options.
func Pick[T any](g *Generator, options ...T) T { return options[g.IntN(len(options))] }

// others returns the types that do not come in each character set.
func (g *Generator) others() []Type {
	out := slices.Concat(g.numbers(), g.Times(), g.binaries(), g.geometries())
	switch {
	case g.server.Flavour.MariaDB():
		out = append(out, g.mariaTypes()...)
		if g.server.AtLeast(11, 7) {
			out = append(out, g.vector())
		}
	case g.server.AtLeast(9, 0):
		out = append(out, g.vector())
		fallthrough
	case g.server.AtLeast(5, 7):
		for range 4 {
			out = append(out, newType("JSON", g.document))
		}
	}
	return out
}

func newType(sql string, value func() string) Type {
	return Type{SQL: sql, Name: sql[:strings.IndexAny(sql+" ", " (")], Value: value}
}

func keyType(sql string, value func() string) Type {
	t := newType(sql, value)
	t.Key = true
	return t
}
