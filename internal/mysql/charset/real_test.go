package charset

import (
	"encoding/hex"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
)

var update = flag.Bool("update", false, "record differences.txt again, from all real servers")

// server converts characters.
type server struct {
	*mysqltest.Instance
	t          *testing.T
	collations map[*Charset][]string
}

func (s server) query(sql string) [][]string {
	s.t.Helper()
	rows, err := s.Query(s.t.Context(), "SET sql_mode = ''; "+sql)
	if err != nil {
		s.t.Fatalf("%s: %v", sql, err)
	}
	return rows
}

// start starts a server, and checks that each of its collations is known.
func start(t *testing.T, f mysqltest.Flavour) server {
	s := server{mysqltest.Start(t, mysqltest.Options{Flavour: f}), t, map[*Charset][]string{}}
	var values []string
	for i := range 256 {
		values = append(values, fmt.Sprintf("(%d)", i))
	}
	s.query(
		"CREATE DATABASE d; CREATE TABLE d.n (n INT PRIMARY KEY); INSERT INTO d.n VALUES " + strings.Join(values, ","),
	)
	list := "SELECT ID, CHARACTER_SET_NAME, COLLATION_NAME FROM information_schema.COLLATIONS"
	if f.MariaDB() {
		list = "SELECT ID, CHARACTER_SET_NAME, FULL_COLLATION_NAME" +
			" FROM information_schema.COLLATION_CHARACTER_SET_APPLICABILITY"
	}
	for _, row := range s.query(list) {
		id, _ := strconv.ParseUint(row[0], 10, 64)
		c := ByCollation(id)
		if c == nil || c != Of(row[1], row[2]) {
			t.Errorf("%s: the collation %v is not known", f, row)
		}
		s.collations[c] = append(s.collations[c], row[2])
	}
	for _, row := range s.query("SELECT CHARACTER_SET_NAME, MAXLEN FROM information_schema.CHARACTER_SETS") {
		if c := ByName(row[0]); c == nil || strconv.Itoa(c.MaxLength) != row[1] {
			t.Errorf("%s: the character set %v is not known", f, row)
		}
	}
	return s
}

// convert calls each with every code of a character set, and with the server's character for it. Of the 1.6
// million codes of gb18030 with four bytes, it takes those of the Basic Multilingual Plane and some others.
func (s server) convert(c *Charset, each func(code []byte, r rune)) {
	sources := []string{"CHAR(a.n) AS x FROM d.n a"}
	if c.form != formSingle {
		sources = append(sources, "CHAR(a.n, b.n) AS x FROM d.n a, d.n b WHERE a.n > 127")
	}
	switch c.form {
	case formEUCJP:
		sources = append(sources, "CHAR(143, a.n, b.n) AS x FROM d.n a, d.n b WHERE a.n > 159 AND b.n > 159")
	case formGB18030:
		sources = append(sources, "CHAR(a.n, b.n, c.n, e.n) AS x FROM d.n a, d.n b, d.n c, d.n e"+
			" WHERE a.n IN (129, 130, 131, 132, 144, 227)"+
			" AND b.n BETWEEN 48 AND 57 AND c.n BETWEEN 129 AND 254 AND e.n BETWEEN 48 AND 57")
	}
	collations := s.collations[c]
	if c.form != formSingle { // only a collation of single bytes can have a table of its own
		collations = collations[:min(1, len(collations))]
	}
	for _, collation := range collations {
		for _, source := range sources {
			for _, row := range s.query(fmt.Sprintf("SELECT HEX(x),"+
				" HEX(CONVERT(CONVERT(x USING %s) COLLATE %s USING utf8mb4))"+
				" FROM (SELECT %s) codes", c.Name, collation, source)) {
				code, _ := hex.DecodeString(row[0])
				text, _ := hex.DecodeString(row[1]) // NULL has no digits
				r, size := utf8.DecodeRune(text)
				switch {
				case c.size(code) < len(code):
					continue
				case size == 0 || r == '?' && row[0] != "3F" || r == utf8.RuneError && c.form != formGB18030:
					r = none
				case size < len(text):
					s.t.Errorf("%s %x is not one character, but %q", collation, code, text)
				}
				each(code, r)
			}
		}
	}
}

// TestServers compares each character of each character set that is not Unicode with real servers.
//
//	KINGBUS_TEST_TIER=all go test ./internal/mysql/charset -run TestServers -update
func TestServers(t *testing.T) {
	need.NoRace(t)
	need.EachVersion(t)
	if *update {
		record(t)
		return
	}
	for _, f := range []mysqltest.Flavour{mysqltest.MySQL97, mysqltest.MariaDB118} {
		t.Run(string(f), func(t *testing.T) {
			s := start(t, f)
			for _, c := range withTables() {
				compare(t, s, c)
			}
		})
	}
}

// withTables returns the character sets that are not Unicode or binary.
func withTables() []*Charset {
	out := []*Charset{&czech}
	for i := range all {
		if all[i].base != nil {
			out = append(out, &all[i])
		}
	}
	return out
}

// disputed reports whether the servers disagree about a code, so that Decode must not convert it. In
// latin2_czech_cs, MySQL has the control characters from 7F to 9F, and MariaDB does not.
func disputed(c *Charset, code uint32) bool { return c == &czech && code >= 0x7f && code <= 0x9f }

func compare(t *testing.T, s server, c *Charset) {
	var wrong []string
	s.convert(c, func(code []byte, r rune) {
		if disputed(c, codeOf(code)) {
			r = none
		}
		if text, ok := c.Decode(code); ok != (r != none) || ok && text != string(r) {
			wrong = append(wrong, fmt.Sprintf("%x is %q, not %q", code, r, text))
		}
	})
	if len(wrong) > 0 {
		t.Errorf("%s: %d codes differ: %q", c.table(), len(wrong), wrong[:min(len(wrong), 9)])
	}
}

// record writes differences.txt.
func record(t *testing.T) {
	var servers []server
	for _, f := range mysqltest.Flavours() {
		if f.Since80() || f.MariaDB() {
			servers = append(servers, start(t, f))
		}
	}
	var out strings.Builder
	for _, c := range withTables() {
		agreed, standard := map[uint32]rune{}, map[uint32]rune{}
		d := decoder{Charset: c}
		for _, s := range servers {
			s.convert(c, func(b []byte, r rune) {
				if c.size(b) != len(b) {
					return
				}
				code := codeOf(b)
				other, seen := agreed[code]
				if disputed(c, code) {
					r = none
				} else if seen && other != r {
					t.Fatalf("%s %x is %x and, in %s, %x", c.table(), code, other, s.Server.Version, r)
				}
				agreed[code], standard[code] = r, d.character(b)
			})
		}
		for _, r := range ranges(agreed, standard) {
			fmt.Fprintf(&out, "%s %x %x %x\n", c.table(), r.first, r.last, r.character)
		}
	}
	if err := os.WriteFile("differences.txt", []byte(out.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

// ranges returns the codes whose characters differ.
func ranges(want, standard map[uint32]rune) (out []difference) {
	open := false // the last range may grow
	for _, code := range slices.Sorted(maps.Keys(want)) {
		r := want[code]
		if open {
			last := &out[len(out)-1]
			if last.character == none {
				open = r == none && code>>24 == last.first>>24
			} else {
				open = code == last.last+1 && r == last.character+rune(code-last.first)
			}
		}
		switch {
		case r == standard[code]:
		case open:
			out[len(out)-1].last = code
		default:
			out, open = append(out, difference{code, code, r}), true
		}
	}
	return out
}
