package search

import (
	"encoding/binary"
	"regexp"
	"strings"
	"testing"

	"kingbus/internal/mysql/charset"
	"kingbus/internal/mysql/rows"
	"kingbus/test/kit/seed"
)

func TestLikeValues(t *testing.T) {
	for _, c := range []struct {
		collation, value, condition string
		want                        verdict
	}{
		{"utf8mb4_0900_ai_ci", "see http://Old.example/ä\n", "LIKE '%old.example/a%'", passes},
		{"utf8mb4_0900_ai_ci", "Müller", "LIKE 'm_ller'", passes},
		{"utf8mb4_0900_ai_ci", "Müller", "NOT LIKE 'm%'", fails},
		{"utf8mb4_0900_ai_ci", "aab", "LIKE '%ab'", passes},
		{"utf8mb4_0900_ai_ci", "aba", "LIKE '%ab'", fails},
		{"utf8mb4_0900_ai_ci", "", "LIKE '%%'", passes},
		{"utf8mb4_0900_ai_ci", "", "LIKE '_'", fails},
		{"utf8mb4_general_ci", "a ", "LIKE 'a'", fails},
		{"utf8mb4_general_ci", "5%_", `LIKE '5\%\_'`, passes},
		{"utf8mb4_general_ci", "5ab", `LIKE '5\%'`, fails},
		{"utf8mb4_general_ci", `a\`, `LIKE 'a\\'`, passes},
		{"utf8mb4_general_ci", `App\Models`, `LIKE 'App\\\\M%'`, passes},
		{"utf8mb4_general_ci", `App\Models`, `LIKE 'App\\M%'`, fails},
		{"utf8mb4_general_ci", `App\Models`, `LIKE App\\M%`, passes},
		{"utf8mb4_general_ci", "a\nb", `LIKE '%\n%'`, passes},
		{"utf8mb4_general_ci", "n", `LIKE "%\n%"`, fails},
		{"utf8mb4_bin", "Ann", "LIKE 'a%'", fails},
		{"binary", "Ä1", "LIKE '__1'", passes},
		{"binary", "Page1", "LIKE 'page%'", fails},
		{"binary", "Ä1", "LIKE 'Ä%'", passes},
		{"", "Ann", "LIKE 'A%'", passes},
		{"", "Ann", "LIKE 'B%'", fails},
		{"", "Ann", "LIKE 'a%'", uncollated},
		{"", "Ann", "NOT LIKE 'a%'", uncollated},
	} {
		column := rows.Column{Type: rows.TypeVarchar, Meta: 200, Collation: c.collation}
		column.Charset = charset.ByName("utf8mb4")
		if c.collation == "binary" {
			column.Charset = charset.ByName("binary")
		}
		where, err := parseConditions([]string{"@1 " + c.condition})
		if err != nil {
			t.Fatal(err)
		}
		f := newRowFilter(where, &rows.Table{Columns: []rows.Column{column}})
		got := f.tests[0].holds(rows.Cell{Raw: append([]byte{byte(len(c.value))}, c.value...)})
		if got != c.want || f.misfit != "" {
			t.Errorf("%+v: %d, %q", c, got, f.misfit)
		}
	}
}

// likeText returns the test of a condition on a LONGTEXT.
func likeText(t testing.TB, collation, condition string) func(value string) verdict {
	where, err := parseConditions([]string{"@1 " + condition})
	if err != nil {
		t.Fatal(err)
	}
	column := rows.Column{Type: rows.TypeBlob, Meta: 4, Collation: collation, Charset: charset.ByName("utf8mb4")}
	holds := newRowFilter(where, &rows.Table{Columns: []rows.Column{column}}).tests[0].holds
	return func(value string) verdict {
		return holds(rows.Cell{Raw: append(binary.LittleEndian.AppendUint32(nil, uint32(len(value))), value...)})
	}
}

// TestLongPatterns compares LIKE with a regular expression. The segments of the patterns span several words of bits.
func TestLongPatterns(t *testing.T) {
	random, matched := seed.Rand(t), 0
	const rounds = 500
	for range rounds {
		var pattern, value string
		for rare := 1 + random.IntN(150); len(value) < 300 && random.IntN(2*rare+2) > 0; {
			letter := []string{"a", "a", "a", "ä", "b"}[random.IntN(5)]
			switch {
			case random.IntN(rare) == 0:
				pattern, value = pattern+"%", value+strings.Repeat(letter, random.IntN(70))
			case random.IntN(4*rare) == 0:
				pattern += letter
			case random.IntN(4*rare) == 0:
				value += letter
			case random.IntN(3) == 0:
				pattern, value = pattern+"_", value+letter
			default:
				pattern, value = pattern+letter, value+letter
			}
		}
		want := regexp.MustCompile("^" + strings.NewReplacer("%", ".*", "_", ".").Replace(pattern) + "$")
		holds := likeText(t, "utf8mb4_bin", "LIKE '"+pattern+"'")
		for _, v := range []string{value, value + value, "a" + value} {
			if got := holds(v); got != verdictOf(want.MatchString(v)) {
				t.Fatalf("%q LIKE %q: got %d", v, pattern, got)
			}
		}
		if want.MatchString(value) {
			matched++
		}
	}
	if matched < rounds/5 || matched > rounds*19/20 {
		t.Errorf("%d of %d values match", matched, rounds)
	}
}

// BenchmarkLike looks for patterns that almost match everywhere in 4 MB.
func BenchmarkLike(b *testing.B) {
	var chinese strings.Builder
	for i := range 4 << 20 / 3 {
		chinese.WriteRune(rune(0x4e00 + i*7919%20000))
	}
	letters := strings.Repeat("a", 4<<20)
	for name, c := range map[string]struct{ pattern, value string }{
		"usual":       {"old.example", strings.Repeat("some other text ", 4<<20/16)},
		"letters":     {strings.Repeat("a", 1000) + "b", letters},
		"longest":     {strings.Repeat("A_", maxPattern/2-2) + "b", letters},
		"accents":     {strings.Repeat("a", 1000) + "b", strings.Repeat("ä", 2<<20)},
		"many others": {strings.Repeat("_", 1000) + "b", chinese.String()},
	} {
		b.Run(name, func(b *testing.B) {
			holds := likeText(b, "utf8mb4_0900_ai_ci", "LIKE '%"+c.pattern+"%'")
			for b.Loop() {
				if got := holds(c.value); got != fails {
					b.Fatal(got)
				}
			}
		})
	}
}
