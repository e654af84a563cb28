package sql

import (
	"errors"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/lexer"
)

// function is a built-in function. Its arguments are passed without evaluation, because IF, for
// example, evaluates only some of them.
type function struct {
	min, max int // minimum and maximum number of arguments
	eval     func(ev *evaluation, args []Expr) (Value, error)
}

const anyNumber = MaxTokens

// call calls a function. The error is 1305 for an unknown function, and 1582 for a wrong number of
// arguments.
func (ev *evaluation) call(c *Call) (Value, error) {
	if _, is := isAggregate(c); is {
		return ev.aggregate(c)
	}
	f, ok := builtin(strings.ToUpper(c.Name))
	if c.Schema != "" || !ok {
		return Null, ev.noFunction(c)
	}
	if len(c.Args) < f.min || len(c.Args) > f.max {
		return Null, Errorf(1582, "42000", "Incorrect parameter count in the call to native function '%s'", c.Name)
	}
	v, err := f.eval(ev, c.Args)
	if errors.Is(err, ErrNoFunction) {
		return Null, ev.noFunction(c)
	}
	return v, err
}

// ErrNoFunction is returned by Env for a function that the source does not have.
var ErrNoFunction = errors.New("the function does not exist")

func (ev *evaluation) noFunction(c *Call) error {
	name := clip(c.Name, 256)
	if c.Schema != "" {
		name = clip(c.Schema, 256) + "." + name
	} else if db := ev.s.env.Database(); db != "" {
		name = db + "." + name
	}
	return Errorf(1305, "42000", "FUNCTION %s does not exist", name)
}

// builtin returns a function by its name in upper case.
func builtin(name string) (function, bool) {
	switch name {
	case "IF":
		return function{3, 3, func(ev *evaluation, args []Expr) (Value, error) {
			return ev.caseOf(append([]Expr{nil}, args...))
		}}, true
	case "IFNULL":
		return function{2, 2, coalesce}, true
	case "COALESCE":
		return function{1, anyNumber, coalesce}, true
	case "NULLIF":
		return function{2, 2, func(ev *evaluation, args []Expr) (Value, error) {
			v, err := ev.list(args)
			if err != nil || ev.comparison(args)("=", v[0], v[1]).isTrue() {
				return Null, err
			}
			return v[0], nil
		}}, true
	case "NOW", "CURRENT_TIMESTAMP", "LOCALTIME", "LOCALTIMESTAMP", "SYSDATE", "UTC_TIMESTAMP":
		return function{0, 1, func(ev *evaluation, args []Expr) (Value, error) { return ev.clock(name, args) }}, true
	case "DATE_ADD", "ADDDATE":
		return dateArithmetic(1)
	case "DATE_SUB", "SUBDATE":
		return dateArithmetic(-1)
	case "SLEEP": // connection pools check a connection with SLEEP(0)
		return function{1, 1, func(ev *evaluation, args []Expr) (Value, error) {
			v, err := ev.eval(args[0])
			if err == nil && v.Float64() > 0 {
				err = lexer.NotSupported("SLEEP with more than 0 seconds")
			}
			return Int(0), err
		}}, true
	case "UNIX_TIMESTAMP":
		return function{0, 1, unixTimestamp}, true
	case "VERSION":
		return fact(
			func(s *Session) Value { v, _ := s.SystemVariable(ScopeGlobal, "version"); return String(v.Text()) },
		)
	case "CONNECTION_ID":
		return fact(func(s *Session) Value { return Uint(uint64(s.env.ConnectionID())) })
	case "USER", "SESSION_USER", "SYSTEM_USER":
		return fact(func(s *Session) Value { return String(s.env.User()) })
	case "CURRENT_USER":
		return fact(func(s *Session) Value { return String(s.env.CurrentUser()) })
	case "UUID":
		return fact(func(s *Session) Value { return String(s.env.UUID()) })
	case "DATABASE", "SCHEMA":
		return fact(func(s *Session) Value {
			if db := s.env.Database(); db != "" {
				return String(db)
			}
			return Null
		})
	case "CONCAT":
		return strict(anyNumber, concat)
	case "LOWER":
		return strict(1, func(args []string) (Value, error) { return String(strings.ToLower(args[0])), nil })
	case "UPPER":
		return strict(1, func(args []string) (Value, error) { return String(strings.ToUpper(args[0])), nil })
	case "SUBSTRING_INDEX":
		return function{3, 3, substringIndex}, true
	case "LENGTH":
		return strict(1, func(args []string) (Value, error) { return Int(int64(len(args[0]))), nil })
	case "GTID_SUBSET":
		return gtidFunction(func(a, b gtid.Set) Value { return Bool(b.ContainsSet(a)) })
	case "WAIT_FOR_EXECUTED_GTID_SET":
		return function{1, 2, waitExecuted}, true
	case "MASTER_GTID_WAIT": // proxies and applications wait for a replica of MariaDB with it
		return function{1, 2, waitReached}, true
	case "BINLOG_GTID_POS": // MariaDB's replicas change from file and position to GTIDs with it
		return function{2, 2, binlogGTIDPos}, true
	case "GTID_SUBTRACT":
		return gtidFunction(func(a, b gtid.Set) Value { return String(a.Subtract(b).String()) })
	}
	return function{}, false
}

// fact returns a function without arguments.
func fact(f func(s *Session) Value) (function, bool) {
	return function{0, 0, func(ev *evaluation, _ []Expr) (Value, error) { return f(ev.s), nil }}, true
}

// strict returns a function with one to most text arguments. Its result is NULL if any argument is
// NULL.
func strict(most int, f func(args []string) (Value, error)) (function, bool) {
	return function{1, most, func(ev *evaluation, args []Expr) (Value, error) {
		values, err := ev.list(args)
		if err != nil {
			return Null, err
		}
		texts := make([]string, len(values))
		for i, v := range values {
			if v.IsNull() {
				return Null, nil
			}
			texts[i] = v.Text()
		}
		return f(texts)
	}}, true
}

func coalesce(ev *evaluation, args []Expr) (Value, error) {
	for _, e := range args {
		if v, err := ev.eval(e); err != nil || !v.IsNull() {
			return v, err
		}
	}
	return Null, nil
}

// substringIndex returns the text before the nth separator. If n is negative, it counts from the
// end, and returns the text behind it.
func substringIndex(ev *evaluation, args []Expr) (Value, error) {
	v, err := ev.list(args)
	if err != nil || slices.ContainsFunc(v, Value.IsNull) {
		return Null, err
	}
	text, separator, n := v[0].Text(), v[1].Text(), v[2].integer(false).Int64()
	if separator == "" || n == 0 {
		return String(""), nil
	}
	begin, end := 0, len(text)
	for ; n > 0; n-- {
		i := strings.Index(text[begin:], separator)
		if i < 0 {
			return String(text), nil
		}
		end, begin = begin+i, begin+i+len(separator)
	}
	if begin > 0 {
		return String(text[:end]), nil
	}
	for ; n < 0; n++ {
		if end = strings.LastIndex(text[:end], separator); end < 0 {
			return String(text), nil
		}
	}
	return String(text[end+len(separator):]), nil
}

// concat joins texts. If the result is longer than MaxString, it is NULL.
func concat(args []string) (Value, error) {
	size := 0
	for _, s := range args {
		size += len(s)
	}
	if size > MaxString {
		return Null, nil
	}
	return String(strings.Join(args, "")), nil
}

// clock returns the time. The argument is the number of digits after the seconds. Further digits
// are cut off, not rounded.
func (ev *evaluation) clock(name string, args []Expr) (Value, error) {
	layout := "2006-01-02 15:04:05"
	if len(args) > 0 {
		l, _ := args[0].(*Literal)
		if l == nil || l.Value.kind != KindInt {
			return Null, lexer.NotSupported(name + " with anything but a number")
		}
		if n := l.Value.n; n > 6 {
			return Null, Errorf(
				1426, "42000", "Too-big precision %d specified for '%s'. Maximum is 6.", n,
				strings.ToLower(name),
			)
		} else if n > 0 {
			layout += "." + strings.Repeat("0", int(n))
		}
	}
	t := ev.now
	if name == "UTC_TIMESTAMP" {
		t = t.UTC()
	}
	return Value{kind: KindDatetime, s: t.Format(layout)}, nil
}

// unixTimestamp accepts 2006-01-02 with or without 15:04:05. It ignores the fraction of a second.
func unixTimestamp(ev *evaluation, args []Expr) (Value, error) {
	if len(args) == 0 {
		return Int(ev.now.Unix()), nil
	}
	v, err := ev.eval(args[0])
	if err != nil || v.IsNull() {
		return Null, err
	}
	for _, layout := range [...]string{"2006-1-2 15:4:5", "2006-1-2"} {
		if t, err := time.ParseInLocation(layout, clip(v.Text(), 32), ev.now.Location()); err == nil {
			return Int(max(0, t.Unix())), nil
		}
	}
	return Int(0), nil
}

// gtidFunction returns a function of two GTID sets.
func gtidFunction(f func(a, b gtid.Set) Value) (function, bool) {
	return function{2, 2, func(ev *evaluation, args []Expr) (Value, error) {
		values, err := ev.list(args)
		if err != nil || values[0].IsNull() || values[1].IsNull() {
			return Null, err
		}
		var sets [2]gtid.Set
		for i, v := range values {
			if sets[i], err = ev.gtidSet(v.Text()); err != nil {
				return Null, err
			}
		}
		return f(sets[0], sets[1]), nil
	}}, true
}

// gtidSet parses a set. The set may need eight times as much memory as its text: 16 bytes for ":1".
func (ev *evaluation) gtidSet(text string) (gtid.Set, error) {
	if err := ev.make(8 * len(text)); err != nil {
		return gtid.Set{}, err
	}
	set, err := gtid.ParseSet(text)
	switch {
	case errors.Is(err, gtid.ErrMalformed):
		return set, Errorf(1772, "HY000", "Malformed GTID set specification '%s'.", clip(text, 256))
	case err != nil:
		return set, Errorf(1105, "HY000", "%v", err)
	}
	return set, nil
}

// waitExecuted is WAIT_FOR_EXECUTED_GTID_SET(set [, seconds]). The result is 0 if the set was
// executed, and 1 after the timeout.
func waitExecuted(ev *evaluation, args []Expr) (Value, error) {
	v, err := ev.list(args)
	if err != nil {
		return Null, err
	}
	if v[0].IsNull() {
		return Null, Errorf(1772, "HY000", "Malformed GTID set specification 'NULL'.")
	}
	set, err := ev.gtidSet(v[0].Text())
	if err != nil {
		return Null, err
	}
	var timeout time.Duration
	if len(v) > 1 {
		seconds := v[1].Float64()
		if v[1].IsNull() || seconds < 0 {
			return Null, Errorf(1210, "HY000", "Incorrect arguments to WAIT_FOR_EXECUTED_GTID_SET.")
		}
		if seconds > 0 {
			timeout = timeoutOf(seconds)
		}
	}
	if ev.dry {
		return Bool(true), nil
	}
	done, err := ev.s.env.WaitExecuted(set, timeout)
	return Bool(!done), err
}

// timeoutOf returns a timeout of at least a nanosecond, because 0 means no timeout.
func timeoutOf(seconds float64) time.Duration {
	const most = 365 * 24 * 60 * 60 // seconds
	return max(time.Duration(min(seconds, most)*float64(time.Second)), 1)
}

// waitReached is MASTER_GTID_WAIT(position [, seconds]). The result is 0 if the position was reached,
// and -1 after the timeout. NULL and negative numbers mean no timeout, and 0 means not to wait.
func waitReached(ev *evaluation, args []Expr) (Value, error) {
	v, err := ev.list(args)
	if err != nil || v[0].IsNull() {
		return Null, err
	}
	p, err := gtid.ParseHighest(v[0].Text())
	if err != nil {
		return Null, Errorf(1941, "HY000", "Could not parse GTID list")
	}
	var timeout time.Duration
	if len(v) > 1 && !v[1].IsNull() && v[1].Float64() >= 0 {
		timeout = timeoutOf(v[1].Float64())
	}
	if ev.dry {
		return Int(0), nil
	}
	done, err := ev.s.env.WaitReached(p, timeout)
	if err != nil || done {
		return Int(0), err
	}
	return Int(-1), nil
}

// binlogGTIDPos is BINLOG_GTID_POS(file, position).
func binlogGTIDPos(ev *evaluation, args []Expr) (Value, error) {
	v, err := ev.list(args)
	if err != nil || v[0].IsNull() || v[1].IsNull() {
		return Null, err
	}
	pos, _ := v[1].Uint64()
	return ev.s.env.MariaPosition(v[0].Text(), pos)
}
