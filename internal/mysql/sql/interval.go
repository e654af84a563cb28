package sql

import (
	"math"
	"strings"
	"time"

	"kingbus/internal/mysql/lexer"
)

// Date arithmetic: x + INTERVAL n unit, x - INTERVAL n unit, DATE_ADD and DATE_SUB.

// units has the units that take one number. MySQL's other units, like DAY_HOUR, take a text, and
// are not supported.
var units = []string{"MICROSECOND", "SECOND", "MINUTE", "HOUR", "DAY", "WEEK", "MONTH", "QUARTER", "YEAR"}

// interval parses n unit, after the word INTERVAL.
func (p *parser) interval() Expr {
	p.Expect("INTERVAL")
	n := p.expr()
	unit := strings.ToUpper(p.Tok().Text)
	p.Expect(units...)
	return &Op{"INTERVAL", []Expr{n, &Literal{String(unit)}}}
}

func isInterval(e Expr) bool {
	op, ok := e.(*Op)
	return ok && op.Name == "INTERVAL"
}

// dateArithmetic returns DATE_ADD for the sign 1, and DATE_SUB for -1.
func dateArithmetic(sign int64) (function, bool) {
	return function{2, 2, func(ev *evaluation, args []Expr) (Value, error) {
		if !isInterval(args[1]) {
			return Null, lexer.NotSupported("date arithmetic without INTERVAL n unit")
		}
		return ev.addInterval(args[0], args[1].(*Op), sign)
	}}, true
}

// addInterval adds an interval to a date, or to a date and time. The result is NULL if x is not a
// date, or if the year of the sum has more than four digits.
func (ev *evaluation) addInterval(date Expr, interval *Op, sign int64) (Value, error) {
	v, err := ev.list([]Expr{date, interval.Args[0]})
	if err != nil || v[0].IsNull() || v[1].IsNull() {
		return Null, err
	}
	unit := interval.Args[1].(*Literal).Value.s
	text, layout := strings.TrimSpace(v[0].Text()), ""
	var t time.Time
	for _, layout = range []string{"2006-01-02 15:04:05.999999", "2006-01-02T15:04:05.999999", "2006-01-02"} {
		if t, err = time.Parse(layout, text); err == nil {
			break
		}
	}
	n := v[1].Float64()
	const days = 4_000_000 // more than any valid result
	perDay := map[string]float64{"MICROSECOND": 24 * 3600e6, "SECOND": 24 * 3600, "MINUTE": 24 * 60, "HOUR": 24,
		"DAY": 1, "WEEK": 1. / 7, "MONTH": 1. / 28, "QUARTER": 1. / 84, "YEAR": 1. / 365}[unit]
	if in := n / perDay; err != nil || !(in < days && in > -days) { // not a number
		return Null, nil
	}
	if unit != "SECOND" { // only seconds can have a fraction
		n = math.Round(n)
	}
	n *= float64(sign)
	clock := len(text) > len("2006-01-02")
	add := func(d time.Duration) {
		clock = clock || d < 24*time.Hour
		const day = 24 * time.Hour
		t = t.AddDate(0, 0, int(n*float64(d)/float64(day)))
		whole := float64(int64(n * float64(d) / float64(day)))
		t = t.Add(time.Duration(n*float64(d) - whole*float64(day)))
	}
	switch unit {
	case "MICROSECOND":
		add(time.Microsecond)
	case "SECOND":
		add(time.Second)
	case "MINUTE":
		add(time.Minute)
	case "HOUR":
		add(time.Hour)
	case "DAY":
		add(24 * time.Hour)
	case "WEEK":
		add(7 * 24 * time.Hour)
	default:
		months := int(n) * map[string]int{"MONTH": 1, "QUARTER": 3, "YEAR": 12}[unit]
		first := time.Date(
			t.Year(), t.Month()+time.Month(months), 1, t.Hour(), t.Minute(), t.Second(), t.Nanosecond(),
			time.UTC,
		)
		last := first.AddDate(0, 1, -1).Day() // the last day of a shorter month
		t = first.AddDate(0, 0, min(t.Day(), last)-1)
	}
	if t.Year() < 0 || t.Year() > 9999 {
		return Null, nil
	}
	out := "2006-01-02"
	if clock {
		out = "2006-01-02 15:04:05"
		if _, fraction, has := strings.Cut(text, "."); has && fraction != "" || t.Nanosecond() != 0 {
			out += ".000000"
		}
	}
	return Value{kind: v[0].kind, s: t.Format(out)}, nil
}
