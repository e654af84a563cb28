package rows

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"kingbus/internal/mysql/binlog"
)

// jsonValue returns the text of a binary JSON document, as MySQL prints it.
func jsonValue(b []byte) Value {
	w := jsonWriter{make([]byte, 0, len(b)+len(b)/4)}
	if !w.text(document(b), 0) || !utf8.Valid(w.out) {
		return Value{Text: hexText(b), Inexact: inexactBytes}
	}
	return Value{Text: string(w.out)}
}

// jsonWriter writes a document as text or as an SQL expression. Its methods return false if they cannot.
type jsonWriter struct{ out []byte }

func (w *jsonWriter) print(text string) { w.out = append(w.out, text...) }

func (w *jsonWriter) text(n node, depth int) bool {
	switch n.kind {
	case jsonSmallObject, jsonLargeObject, jsonSmallArray, jsonLargeArray:
		return w.container(n, depth, syntax{
			[2]string{"{", "}"}, [2]string{"[", "]"}, ", ", ": ", (*jsonWriter).quote, (*jsonWriter).text,
		})
	case jsonLiteral:
		w.print([...]string{"null", "true", "false"}[n.data[0]])
	case jsonInt16, jsonInt32, jsonInt64:
		w.out = strconv.AppendInt(w.out, signed(n.data), 10)
	case jsonUint16, jsonUint32, jsonUint64:
		w.out = strconv.AppendUint(w.out, unsigned(n.data), 10)
	case jsonDouble:
		start := len(w.out)
		w.out = appendFloat(w.out, float(n.data), 64)
		if !bytes.ContainsAny(w.out[start:], ".e") { // MySQL prints doubles so that they stay doubles
			w.print(".0")
		}
	case jsonString:
		w.quote(n.text())
	case jsonOpaque:
		return w.opaque(n)
	default:
		return false
	}
	return true
}

// syntax says how an object or an array is written.
type syntax struct {
	object, array [2]string // what precedes and follows the members
	comma, colon  string
	key           func(*jsonWriter, []byte)
	value         func(w *jsonWriter, n node, depth int) bool
}

func (w *jsonWriter) container(n node, depth int, s syntax) bool {
	brackets := s.array
	if n.object() {
		brackets = s.object
	}
	w.print(brackets[0])
	c := n.cursor()
	for c.next() {
		if n.object() {
			s.key(w, c.key)
			w.print(s.colon)
		}
		if depth > maxDepth || !s.value(w, c.node, depth+1) {
			return false
		}
		if c.left > 0 {
			w.print(s.comma)
		}
	}
	w.print(brackets[1])
	return !c.bad
}

// quote escapes the characters that MySQL escapes, which are fewer than in encoding/json.
func (w *jsonWriter) quote(b []byte) {
	const special, letters = "\"\\\b\f\n\r\t", `"\bfnrt`
	w.print(`"`)
	done := 0
	for at, c := range b {
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		w.out, done = append(w.out, b[done:at]...), at+1
		if i := strings.IndexByte(special, c); i >= 0 {
			w.out = append(w.out, '\\', letters[i])
		} else {
			w.out = fmt.Appendf(w.out, `\u%04x`, c)
		}
	}
	w.out = append(w.out, b[done:]...)
	w.print(`"`)
}

// opaque writes a value of a type that JSON does not have.
func (w *jsonWriter) opaque(n node) bool {
	const lineLength = 76 // of MySQL's base64
	text, cast, ok := opaqueText(n)
	switch kind := Type(n.data[0]); {
	case kind == TypeNewDecimal:
		w.print(text)
	case cast != "":
		w.quote([]byte(text))
	case kind == TypeVarString:
		w.quote(n.text())
	default:
		out := fmt.Appendf(nil, "base64:type%d:", kind)
		digits := base64.StdEncoding.EncodeToString(n.text())
		for ; len(digits) > lineLength; digits = digits[lineLength:] {
			out = append(append(out, digits[:lineLength]...), '\n')
		}
		w.quote(append(out, digits...))
	}
	return ok
}

// opaqueText returns the text of a decimal or temporal value, and its type in a CAST. Both are "" for
// other types.
func opaqueText(n node) (text, cast string, ok bool) {
	r := binlog.Reader{Rest: n.text()}
	switch kind := Type(n.data[0]); kind {
	case TypeNewDecimal:
		precision, scale := int(r.Uint(1)), int(r.Uint(1))
		text, cast = r.Decimal(precision, scale), fmt.Sprintf("DECIMAL(%d,%d)", min(precision, 65), scale)
	case TypeDate, TypeDateTime, TypeTimestamp, TypeTime:
		sign, v := split(int64(r.Uint(8)))
		fraction := fmt.Sprintf(".%06d", v&(1<<24-1))
		switch kind {
		case TypeDate:
			text, cast = packedDate(v>>41), "DATE"
		case TypeTime:
			text, cast = sign+packedTime(v>>24)+fraction, "TIME(6)"
		default:
			text, cast = packedDate(v>>41)+" "+packedTime(v>>24&(1<<17-1))+fraction, "DATETIME(6)"
		}
	}
	return text, cast, !r.Bad
}

// appendJSONLiteral appends an expression that builds a document from typed values. The text of the document
// would lose the types that JSON does not have, and MySQL does not parse every double exactly.
func appendJSONLiteral(dst, b []byte) ([]byte, error) {
	w, root := jsonWriter{dst}, document(b)
	scalar := !root.object() && !root.array()
	if scalar {
		w.print("JSON_EXTRACT(JSON_ARRAY(")
	}
	if !w.expression(root, 0) {
		return dst, fmt.Errorf("%w: the JSON document has a value that no SQL literal produces", ErrInexact)
	}
	if scalar {
		w.print("),_utf8mb4'$[0]')")
	}
	return w.out, nil
}

func (w *jsonWriter) expression(n node, depth int) bool {
	switch n.kind {
	case jsonSmallObject, jsonLargeObject, jsonSmallArray, jsonLargeArray:
		return w.container(n, depth, syntax{
			[2]string{"JSON_OBJECT(", ")"}, [2]string{"JSON_ARRAY(", ")"}, ",", ",",
			(*jsonWriter).literal, (*jsonWriter).expression,
		})
	case jsonLiteral:
		w.print([...]string{"NULL", "TRUE", "FALSE"}[n.data[0]])
	case jsonInt16, jsonInt32, jsonInt64:
		w.out = fmt.Appendf(w.out, "CAST(%d AS SIGNED)", signed(n.data))
	case jsonUint16, jsonUint32, jsonUint64:
		w.out = fmt.Appendf(w.out, "CAST(%d AS UNSIGNED)", unsigned(n.data))
	case jsonDouble:
		var err error
		w.out, err = appendDouble(w.out, float(n.data))
		return err == nil
	case jsonString:
		w.literal(n.text())
	case jsonOpaque:
		if Type(n.data[0]) == TypeVarchar {
			w.out = appendString(w.out, "binary", n.text())
			return true
		}
		text, cast, ok := opaqueText(n)
		w.out = fmt.Appendf(w.out, "CAST('%s' AS %s)", text, cast)
		return ok && cast != "" && !longTime(n)
	default:
		return false
	}
	return true
}

// longTime reports whether an opaque value is a TIME of 32 hours or more. MySQL 8.0 and 8.4 change such a value
// when they put it into a document: 543 hours become 415.
func longTime(n node) bool {
	if Type(n.data[0]) != TypeTime {
		return false
	}
	r := binlog.Reader{Rest: n.text()}
	_, v := split(int64(r.Uint(8)))
	return v>>36 >= 32
}

func (w *jsonWriter) literal(text []byte) { w.out = appendString(w.out, "utf8mb4", text) }
