package search

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/mysql/charset"
	"kingbus/internal/mysql/rows"
)

func TestConditions(t *testing.T) {
	for text, want := range map[string]string{
		"id = 42": "id = 42", "`a b`='it''s'": "a b = it's", "a=null": "a NULL", "a='NULL'": "a = NULL", "a=": "a =",
		"a=1,2": "a = 1,2", "a=>1": "a = >1", "a=x IN (1)": "a = x IN (1)", "`new.a`=1": "new.a = 1",
		"new=1": "new = 1", "a=Ann and Bo in Rome!": "a = Ann and Bo in Rome!", "a='x'' or b=''y'": "a = x' or b='y",

		"new.a=0": "new a IN 0", "OLD.`a b` = 'x=y'": "old a b IN x=y", "new.a=NULL": "new a NULL", "a<1": "a < 1",
		"a>=-4": "a not < -4", "@2<=4": "@2 not > 4", "a!=x y": "a not IN x y", "a<>null": "a not NULL",
		"a is not null": "a not NULL", "a changed": "a CHANGED", "a NOT CHANGED": "a not CHANGED",
		"a in(1, 'x,''y)' ,'')": "a IN 1|x,'y)|", "a NOT IN ('=')": "a not IN =",
		"a between 2026-01-31 14:00 and 'b AND c'": "a BETWEEN 2026-01-31 14:00|b AND c",

		"a like '%x=1 AND b%'": "a LIKE %x=1 AND b%", "new.a NOT LIKE x_": "new a not LIKE x_", "a LIKE''": "a LIKE",
		`a LIKE 'x\'\\\%'`: `a LIKE x'\\%`, `a LIKE 'x\'`: "", "a LIKE 'x' 'y'": "", `a='x\\n\'`: `a = x\\n\`,
		"a LIKE": "", "a LIKEx": "", "a LIKE NULL": "", "a LIKE 'x' AND b=1": "",
		"id": "", "=4": "", "id==4": "", "a=1 and b=2": "", "a>1 and b": "", "a IN ()": "", "a IN (1,)": "",
		"a IN (NULL)": "", "a<NULL": "", "new.a=1,2": "", "new.a=": "", "t.a=1": "", "new.a CHANGED": "",
		"a BETWEEN 1": "", "a BETWEEN 1 AND 2 AND 3": "", "a>'x": "", "a<=>1": "", "achanged": "", "anull": "",
		"a='x' AND b='y'": "", "a='x' or b > 1": "", "a=x AND b IS NULL": "", `a="x" and b IN (1)`: "",
	} {
		where, err := parseConditions([]string{text})
		got := ""
		for _, c := range where {
			not := ""
			if c.not {
				not = "not "
			}
			got = strings.TrimSpace(fmt.Sprintf("%s %s %s%s %s", c.image, c.column, not, c.op,
				strings.Join(c.values, "|")))
		}
		if got != want || want == "" && !errors.Is(err, ErrRequest) {
			t.Errorf("%s: %q, %v, want %q", text, got, err, want)
		}
	}
}

func someColumns() map[string]rows.Column {
	utf8 := charset.ByName("utf8mb4")
	return map[string]rows.Column{
		"tiny":    {Type: rows.TypeTiny, Sign: rows.Signed},
		"big":     {Type: rows.TypeLongLong, Sign: rows.Unsigned},
		"decimal": {Type: rows.TypeNewDecimal, Meta: 4<<8 | 2},
		"date":    {Type: rows.TypeDate},
		"moment":  {Type: rows.TypeDateTime2},
		"time":    {Type: rows.TypeTime2},
		"enum":    {Type: rows.TypeEnum, Meta: 1, Members: []string{"new", "paid"}, Charset: utf8},
		"text":    {Type: rows.TypeVarchar, Meta: 12, Charset: utf8, Collation: "utf8mb4_0900_ai_ci"},
		"bytes":   {Type: rows.TypeString, Meta: 2, Charset: charset.ByName("binary")},
	}
}

// TestTypedValues has each value as the server prints it, or "" if the column cannot hold it.
func TestTypedValues(t *testing.T) {
	for name, values := range map[string]map[string]string{
		"tiny":    {"TRUE": "1", "-128": "-128", "128": "", "1.5": "", "4,2": "", "": "", "1e9999": ""},
		"big":     {"18446744073709551615": "18446744073709551615", "-1": ""},
		"decimal": {"-99.990": "-99.990", "0.5": "0.5", "100": "", "0.001": ""},
		"date":    {"2026-1-5": "2026-01-05", "0000-00-00": "0000-00-00", "2026-01-05 10:00": "", "2026-13-01": ""},
		"moment": {
			"2026-01-31T14:00:00Z": "2026-01-31 14:00:00", "2026-01-31 15:00+01:00": "2026-01-31 14:00:00", "noon": "",
			"2026-02-30": "2026-02-30 00:00:00", "0001-01-01 00:00:00.5": "0001-01-01 00:00:00.5",
		},
		"time":  {"9:30": "09:30:00", "-838:59:59.5": "-838:59:59.5", "9:60": ""},
		"enum":  {"PAID": "PAID", "unpaid": ""},
		"text":  {"äöü": "äöü", "abcd": ""},
		"bytes": {"0x0102": "0x0102", "abc": ""},
	} {
		s := scaleOf(new(someColumns()[name]))
		for text, want := range values {
			got, _ := s.printed(text)
			if misfit := s.misfit(text); (misfit != "") != (want == "") || want != "" && got != want {
				t.Errorf("%s, %q: %q, holds %q, want %q", name, text, got, misfit, want)
			}
		}
	}
}

// TestUnknownCollation: a comparison that depends on an unknown collation is neither true nor false.
func TestUnknownCollation(t *testing.T) {
	s := scaleOf(&rows.Column{Type: rows.TypeVarchar, Meta: 9})
	for text, want := range map[string]verdict{
		"new.a=Ann": passes, "new.a=Bob": fails, "new.a=ann": uncollated, "a!=ann": uncollated, "a<b": uncollated,
	} {
		c, _ := parseComparison(text)
		if got := s.comparison(c)(rows.Cell{Raw: []byte("\x03Ann")}); got != want {
			t.Errorf("%s: %d, want %d", text, got, want)
		}
	}
}

func FuzzCondition(f *testing.F) {
	for _, text := range []string{"a=1", "new.a IN ('ä', 0x41, 1e3)", "a BETWEEN 1:30 AND 2026-01-31", "a>\"b'1'\"",
		`a LIKE '%ä_\%'`} {
		f.Add(text, []byte{1, 'a'})
	}
	f.Fuzz(func(t *testing.T, text string, raw []byte) {
		where, err := parseConditions([]string{text})
		if err != nil {
			return
		}
		where[0].column = "@1"
		for _, c := range someColumns() {
			if holds := newRowFilter(where, &rows.Table{Columns: []rows.Column{c}}).tests[0].holds; holds != nil {
				holds(rows.Cell{Raw: raw})
			}
		}
	})
}
