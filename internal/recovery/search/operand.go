package search

import (
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/charset"
	"kingbus/internal/mysql/rows"
)

// domain is a kind of values that can be compared. It is also their name in notes.
type domain string

const (
	numbers   domain = "numbers"
	moments   domain = "dates or times like '2026-01-31 14:00:00'"
	durations domain = "times like 14:00:00"
	texts     domain = "text"
	octets    domain = "bytes"
	documents domain = "documents" // JSON, geometry and vectors, which are compared by their text
)

var integerBits = map[rows.Type]uint{
	rows.TypeTiny: 8, rows.TypeShort: 16, rows.TypeInt24: 24, rows.TypeLong: 32, rows.TypeLongLong: 64,
}

func domainOf(c *rows.Column) domain {
	switch c.Type {
	case rows.TypeNewDecimal, rows.TypeFloat, rows.TypeDouble, rows.TypeYear, rows.TypeBit:
		return numbers
	case rows.TypeDate, rows.TypeNewDate, rows.TypeDateTime, rows.TypeDateTime2, rows.TypeTimestamp,
		rows.TypeTimestamp2:
		return moments
	case rows.TypeTime, rows.TypeTime2:
		return durations
	case rows.TypeJSON, rows.TypeGeometry, rows.TypeVector:
		return documents
	case rows.TypeEnum, rows.TypeSet:
		return texts
	}
	switch {
	case integerBits[c.Type] > 0:
		return numbers
	case c.Format == rows.FormatVector:
		return documents
	case c.Charset.Binary():
		return octets
	}
	return texts
}

// operand is a value in a comparison. Equal values have the same Weights.
type operand struct {
	charset.Key
	number *big.Rat // if it is set, it has the order
	text   string
}

// compare returns the order of two operands, and whether it is known.
func (a operand) compare(b operand) (order int, known bool) {
	if a.number != nil {
		return a.number.Cmp(b.number), true
	}
	order = strings.Compare(a.Weights, b.Weights)
	return order, order == 0 || a.Orders && b.Orders
}

// scale turns the cells of a column, and the values that people type for it, into operands.
type scale struct {
	column    *rows.Column
	domain    domain
	collation *charset.Collation // only for texts
}

func scaleOf(c *rows.Column) scale {
	s := scale{column: c, domain: domainOf(c)}
	if s.domain == texts {
		s.collation = charset.NewCollation(c.Collation)
	}
	return s
}

var (
	numberSyntax   = input.Pattern(`^[-+]?(\d{1,99}(\.\d{0,99})?|\.\d{1,99})([eE][-+]?\d{1,3})?$`)
	bitsSyntax     = input.Pattern(`^b'[01]{1,64}'$`)
	momentSyntax   = regexp.MustCompile(`^\d{4}-(0\d|1[0-2])-[0-3]\d( [0-2]\d:[0-5]\d:[0-5]\d(\.\d*)?)?$`)
	durationSyntax = regexp.MustCompile(`^(-?)(\d{1,3}):([0-5]\d)(:[0-5]\d(?:\.\d{0,9})?)?$`)
)

const midnight = " 00:00:00"

// printed returns a typed value as the server would print it. ok is false if it is not in the domain.
func (s scale) printed(text string) (_ string, ok bool) {
	switch s.domain {
	case numbers:
		if i := slices.Index([]string{"false", "true"}, strings.ToLower(text)); i >= 0 {
			return strconv.Itoa(i), true
		}
		return text, numberSyntax().MatchString(text) || bitsSyntax().MatchString(text)
	case moments:
		if at, err := input.Time(text, time.UTC); err == nil { // a server can also store dates such as 0000-00-00
			text = at.UTC().Format("2006-01-02 15:04:05.999999999")
		}
		if s.isDate() {
			text = strings.TrimSuffix(text, midnight)
		} else if len(text) == len(time.DateOnly) {
			text += midnight
		}
		return text, momentSyntax.MatchString(text)
	case durations:
		m := durationSyntax.FindStringSubmatch(text)
		if m == nil {
			return text, false
		}
		if m[4] == "" {
			m[4] = ":00"
		}
		return fmt.Sprintf("%s%02s:%s%s", m[1], m[2], m[3], m[4]), true
	default:
		return text, true
	}
}

func (s scale) isDate() bool {
	return s.column.Type == rows.TypeDate || s.column.Type == rows.TypeNewDate
}

// typed returns the operand for a value of a condition. ok is false if it is not in the domain.
func (s scale) typed(text string) (_ operand, ok bool) {
	if s.domain == octets {
		text = string(s.column.Bytes(text))
	}
	if text, ok = s.printed(text); !ok {
		return operand{}, false
	}
	return s.operand(text)
}

// stored returns the operand for a cell that is not NULL. ok is false if the binlog does not say enough.
func (s scale) stored(cell rows.Cell) (_ operand, ok bool) {
	if s.domain == octets {
		b, err := s.column.Content(cell)
		o, _ := s.operand(string(b))
		return o, err == nil
	}
	v := s.column.Value(cell)
	if v.Inexact != "" && !s.isASCII(cell, v.Text) {
		return operand{}, false
	}
	return s.operand(v.Text)
}

// isASCII reports whether the text of a string is the same in all usual character sets.
func (s scale) isASCII(cell rows.Cell, text string) bool {
	b, _ := s.column.Content(cell) // nil after an error
	return s.domain == texts && string(b) == text && utf8.RuneCount(b) == len(b)
}

// operand returns the operand for a value as the server prints it, or for bytes.
func (s scale) operand(text string) (o operand, ok bool) {
	o = operand{Key: charset.Key{Weights: text, Equates: true, Orders: true}, text: text}
	switch s.domain {
	case numbers, durations: // 1:30:00 has the order of 13000
		if bits, is := strings.CutPrefix(text, "b'"); is {
			text = "0b" + strings.TrimSuffix(bits, "'")
		}
		if o.number, ok = new(big.Rat).SetString(strings.ReplaceAll(text, ":", "")); !ok {
			return o, false
		}
		o.Weights = o.number.RatString()
	case moments:
		if strings.Contains(text, ".") {
			o.Weights = strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
		}
	case texts:
		o.Key = s.collation.Key(text)
	case octets, documents:
		o.Orders = s.domain == octets && s.column.Format != rows.FormatUUID // MariaDB reorders the parts of a UUID
	}
	return o, true
}

// misfit says what the column holds if no cell can equal a typed value, and returns "" otherwise.
func (s scale) misfit(text string) string {
	c := s.column
	o, ok := s.typed(text)
	switch bits := integerBits[c.Type]; {
	case !ok:
		return string(s.domain)
	case bits > 0:
		low, high := int64(-1)<<(bits-1), ^uint64(0)>>(64-bits)
		if c.Sign == rows.Unsigned {
			low = 0
		}
		if c.Sign == rows.Signed {
			high /= 2
		}
		n := o.number.Num()
		if !o.number.IsInt() || n.Cmp(big.NewInt(low)) < 0 || n.Cmp(new(big.Int).SetUint64(high)) > 0 {
			return fmt.Sprintf("whole numbers from %d to %d", low, high)
		}
	case c.Type == rows.TypeNewDecimal:
		after, _ := o.number.FloatPrec()
		whole, _, _ := strings.Cut(strings.TrimLeft(o.number.FloatString(after), "-0"), ".")
		if digits, scale := int(c.Meta>>8), int(c.Meta&0xff); after > scale || len(whole) > digits-scale {
			return fmt.Sprintf("DECIMAL(%d,%d)", digits, scale)
		}
	case s.isDate() && len(o.text) > len(time.DateOnly):
		return "dates without a time"
	case c.Type == rows.TypeEnum:
		return s.noMember(text)
	case c.Type == rows.TypeSet:
		return s.noMember(strings.Split(text, ",")...)
	case c.Type == rows.TypeVarchar || c.Type == rows.TypeString:
		return s.tooLong(o.text)
	}
	return ""
}

// tooLong is misfit for a string with a maximum length.
func (s scale) tooLong(text string) string {
	switch c := s.column; {
	case s.domain == octets && len(text) > int(c.Meta):
		return fmt.Sprintf("at most %d bytes", c.Meta)
	case s.domain != texts || c.Charset == nil || strings.HasPrefix(text, "0x"):
	case utf8.RuneCountInString(strings.TrimRight(text, " "))*c.Charset.MaxLength > int(c.Meta):
		return fmt.Sprintf("at most %d characters", int(c.Meta)/c.Charset.MaxLength)
	}
	return ""
}

// noMember is misfit for the members of an ENUM or SET.
func (s scale) noMember(names ...string) string {
	c := s.column
	if len(c.Members) == 0 || c.Charset == nil || c.Charset.Binary() {
		return ""
	}
	members := make([]string, len(c.Members))
	for i, m := range c.Members {
		members[i], _ = c.Charset.Decode([]byte(m))
	}
	for _, name := range names {
		key := s.collation.Key(name)
		same := func(m string) bool { return strings.EqualFold(m, name) || s.collation.Key(m).Weights == key.Weights }
		if name != "" && !slices.ContainsFunc(members, same) {
			return "only " + setText(strings.Join(members, ", "))
		}
	}
	return ""
}

// comparison returns the test of a condition that compares, for cells that are not NULL.
func (s scale) comparison(c condition) func(rows.Cell) verdict {
	var values []operand
	for _, text := range c.values {
		if o, ok := s.typed(text); ok {
			values = append(values, o)
		} else if c.op != opIn || c.not { // a note names the value
			return func(rows.Cell) verdict { return fails }
		}
	}
	holds := func(o operand) (yes, known bool) {
		low, knowsLow := o.compare(values[0])
		high, knowsHigh := o.compare(values[len(values)-1])
		yes = c.op == opLess && low < 0 || c.op == opGreater && low > 0 || c.op == opBetween && low >= 0 && high <= 0
		return yes, knowsLow && knowsHigh
	}
	if c.op == opIn {
		holds = s.oneOf(values)
	}
	return func(cell rows.Cell) verdict {
		o, ok := s.stored(cell)
		if !ok {
			return inexact
		}
		yes, known := holds(o)
		if !known {
			return uncollated
		}
		return verdictOf(yes != c.not)
	}
}

// oneOf returns the test for a list. Its time does not depend on the length of the list.
func (s scale) oneOf(values []operand) func(operand) (yes, known bool) {
	// outlines is true for the outlines of the values without Equates.
	keys, outlines, allEquate := map[string]bool{}, map[string]bool{}, true
	for _, v := range values {
		keys[v.Weights], allEquate = true, allEquate && v.Equates
		if s.collation == nil {
			continue
		}
		for _, form := range s.collation.Outlines(v.text) {
			outlines[form] = outlines[form] || !v.Equates
		}
	}
	return func(o operand) (yes, known bool) {
		if yes = keys[o.Weights]; yes || o.Equates && allEquate {
			return yes, true
		}
		return false, !slices.ContainsFunc(s.collation.Outlines(o.text), func(form string) bool {
			unsure, similar := outlines[form]
			return unsure || similar && !o.Equates
		})
	}
}
