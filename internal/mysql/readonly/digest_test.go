package readonly

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/seed"
)

const rounds = 20_000 // for each SQL mode

// hostile has pieces of text that change how a server parses a statement, or what the statement
// does.
var hostile = []string{
	" INTO @a ", " FOR UPDATE ", " LOCK IN SHARE MODE ", " INTO OUTFILE '/x' ", "sleep(1)", "`sleep`(1)", "f()",
	"shop.f()", ":=", "@a:=1", "count (1)", "--", "-- ", "--\t", "/**/", "/*", "*/", "/*!", "/*!50000 ", "/*!99999 ",
	"/*!50000", "/*+ ", "/*M!", "#", "\n", "'", "\"", "`", "\\", "''", "\\'", "x'", "n'", "_utf8'", "$$", "$a$", ";",
	"(", ")", ",", ".", "1e", "1.", "0x", "@", "@@", "{", "}", "->", "<", ">", "=", "-", "\xc2\xa0", "ä", " AS ",
	" UNION ", " SELECT ", " FROM ", " mysql.user ", " WITH ", " PROCEDURE ANALYSE()", " ANALYZE ",
}

// Parts of a digest.
var (
	hint            = regexp.MustCompile(`/\*\+.*?\*/`)
	quotedName      = regexp.MustCompile("`[^`]*`")
	forbiddenClause = regexp.MustCompile(` INTO | FOR UPDATE| FOR SHARE|LOCK IN|:=|PROCEDURE ANALYSE|^EXPLAIN ANALYZE`)
	functionCall    = regexp.MustCompile("(. )?`([^`]*)` \\( ")
	accountTable    = regexp.MustCompile("(?i)(FROM|JOIN|TABLE) `mysql` \\. `user`")
)

// suspicious finds tokens that no read-only statement may contain in MySQL's digest of it. The
// digest has names in backticks, ? for constants, and one space between all tokens.
func suspicious(digest string) string {
	digest = hint.ReplaceAllString(digest, "")
	plain := quotedName.ReplaceAllString(digest, "`")
	if found := forbiddenClause.FindString(plain); found != "" {
		return found
	}
	for _, call := range functionCall.FindAllStringSubmatch(digest, -1) {
		if call[1] == ". " || !Harmless(strings.ToUpper(call[2]), lexer.Dialect{}) {
			return call[0]
		}
	}
	digest = columnFrom.ReplaceAllStringFunc(digest, func(call string) string {
		if strings.Contains(call, "SELECT") {
			return call
		}
		return ""
	})
	return accountTable.FindString(digest)
}

// columnFrom matches functions with a FROM between their arguments, before the column `user` of a
// table `mysql`: SUBSTRING('abc' FROM mysql.user).
var columnFrom = regexp.MustCompile(
	"(SUBSTR|SUBSTRING|MID|TRIM|EXTRACT) \\( ([^()]|\\([^()]*\\))*FROM `mysql` \\. `user`")

// TestServerReadsTheSame changes statements at random, and asks MySQL for the tokens of those that
// are still forwarded. MySQL's lexer and parser must not find anything in a statement that ours
// have not seen.
func TestServerReadsTheSame(t *testing.T) {
	need.NoRace(t)
	first := seed.Of(t)
	_, c := shop(t, mysqltest.MySQL97)
	for mode, d := range map[string]lexer.Dialect{
		"":                                 {},
		"ANSI_QUOTES,IGNORE_SPACE":         {ANSIQuotes: true},
		"NO_BACKSLASH_ESCAPES":             {NoBackslashEscapes: true},
		"ANSI_QUOTES,NO_BACKSLASH_ESCAPES": {ANSIQuotes: true, NoBackslashEscapes: true},
	} {
		if _, err := c.Query(t.Context(), "SET sql_mode = '"+mode+"'"); err != nil {
			t.Fatal(err)
		}
		d.Database, d.Server = "shop", c.Greeting().Version
		var seeds []string
		for _, line := range lines(t, "forwarded.txt") {
			_, text, _ := strings.Cut(line, " ")
			if r, err := Parse(text, d); err == nil && suspicious(digest(t, c, r.Text)) == "" {
				seeds = append(seeds, text)
			}
		}
		random := rand.New(rand.NewPCG(first, uint64(len(mode)))) // whatever the order of the modes is
		forwarded, understood := 0, 0
		for range rounds {
			text := mutate(random, seeds)
			r, err := Parse(text, d)
			if err != nil || strings.Contains(r.Text, "``") { // the digest shows such names in a misleading form
				continue
			}
			forwarded++
			words := digest(t, c, r.Text)
			if words != "" {
				understood++
			}
			if found := suspicious(words); found != "" {
				t.Errorf("%q\nis forwarded as %q,\nin which MySQL finds %q:\n%s", text, r.Text, found, words)
			}
		}
		t.Logf("sql_mode %q: %d were forwarded, and MySQL understood %d", mode, forwarded, understood)
		if understood < rounds/100 {
			t.Error("these are too few")
		}
	}
}

// digest returns the tokens that MySQL finds in a statement, or "" if MySQL cannot parse it.
func digest(t *testing.T, c *wire.Client, text string) string {
	t.Helper()
	rs, err := c.Query(t.Context(), fmt.Sprintf("SELECT STATEMENT_DIGEST_TEXT(_utf8mb4 x'%x')", text))
	var refused *wire.Error
	if errors.As(err, &refused) {
		return ""
	} else if err != nil {
		t.Fatal(err)
	}
	return string(rs.Rows[0][0])
}

// mutate inserts hostile pieces and parts of other statements into a statement.
func mutate(random *rand.Rand, seeds []string) string {
	text := seeds[random.IntN(len(seeds))]
	for range 1 + random.IntN(3) {
		at := random.IntN(len(text) + 1)
		if random.IntN(2) == 0 { // between words
			if space := strings.IndexAny(text[at:], " (,)"); space >= 0 {
				at += space
			}
		}
		end := min(at+random.IntN(2)*random.IntN(8), len(text))
		piece := hostile[random.IntN(len(hostile))]
		if random.IntN(8) == 0 {
			other := seeds[random.IntN(len(seeds))]
			from := random.IntN(len(other))
			piece = other[from : from+random.IntN(len(other)-from)]
		}
		text = text[:at] + piece + text[end:]
	}
	return text
}
