package rows

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"

	"kingbus/internal/mysql/binlog"
)

// Types in binary JSON (sql-common/json_binary.cc).
const (
	jsonSmallObject = 0
	jsonLargeObject = 1
	jsonSmallArray  = 2
	jsonLargeArray  = 3
	jsonLiteral     = 4
	jsonInt16       = 5
	jsonUint16      = 6
	jsonInt32       = 7
	jsonUint32      = 8
	jsonInt64       = 9
	jsonUint64      = 10
	jsonDouble      = 11
	jsonString      = 12
	jsonOpaque      = 15
)

const (
	// maxDepth is the maximum depth of a document in MySQL.
	maxDepth = 100
	// maxJSON limits the text of a document in bytes, and maxGrowth how many times longer than the document
	// it may be. Several places of a document may point to the same value, so a short one could have a huge
	// text. What servers write grows to less than 8 times its length.
	maxJSON   = 4 << 20
	maxGrowth = 16
)

// jsonText returns the text of a binary JSON document.
func jsonText(b []byte) string {
	if len(b) == 0 { // an invalid default, as an ALTER TABLE leaves it
		return "null"
	}
	w := jsonWriter{most: min(maxJSON, maxGrowth*len(b))}
	w.value(b[0], b[1:], 0)
	if w.bad {
		return hexText(b)
	}
	return w.out.String()
}

// jsonWriter writes the text of a document. bad means that the document is malformed, or too long.
type jsonWriter struct {
	out  strings.Builder
	most int // how long the text may be
	bad  bool
}

// value writes the value of a type at the beginning of b.
func (w *jsonWriter) value(kind byte, b []byte, depth int) {
	if w.bad = w.bad || depth > maxDepth || w.out.Len() > w.most; w.bad {
		return
	}
	r := binlog.Reader{Rest: b}
	switch kind {
	case jsonSmallObject, jsonLargeObject, jsonSmallArray, jsonLargeArray:
		w.container(kind, b, depth)
	case jsonLiteral:
		w.literal(r.Uint(1))
	case jsonInt16:
		w.print(strconv.FormatInt(int64(int16(r.Uint(2))), 10))
	case jsonUint16:
		w.print(strconv.FormatUint(r.Uint(2), 10))
	case jsonInt32:
		w.print(strconv.FormatInt(int64(int32(r.Uint(4))), 10))
	case jsonUint32:
		w.print(strconv.FormatUint(r.Uint(4), 10))
	case jsonInt64:
		w.print(strconv.FormatInt(int64(r.Uint(8)), 10))
	case jsonUint64:
		w.print(strconv.FormatUint(r.Uint(8), 10))
	case jsonDouble:
		w.double(math.Float64frombits(r.Uint(8)))
	case jsonString:
		w.quote(r.Bytes(varint(&r)))
	case jsonOpaque:
		w.opaque(byte(r.Uint(1)), r.Bytes(varint(&r)))
	default:
		w.bad = true
	}
	w.bad = w.bad || r.Bad
}

func (w *jsonWriter) print(text string) { w.out.WriteString(text) }

func (w *jsonWriter) quote(b []byte) {
	var text strings.Builder
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false) // MySQL does not escape these characters
	w.bad = w.bad || e.Encode(string(b)) != nil
	w.print(strings.TrimSuffix(text.String(), "\n"))
}

func (w *jsonWriter) double(f float64) {
	text := strconv.FormatFloat(f, 'g', -1, 64)
	if !strings.ContainsAny(text, ".eIN") { // MySQL prints doubles so that they stay doubles
		text += ".0"
	}
	w.print(text)
}

func (w *jsonWriter) literal(v uint64) {
	switch v {
	case 0:
		w.print("null")
	case 1:
		w.print("true")
	case 2:
		w.print("false")
	default:
		w.bad = true
	}
}

// container writes an object or an array: the number of elements and the size in bytes, the places of the
// keys and of the values, and then these themselves. Places count from the beginning of b. Short values
// stand directly where their place would be.
func (w *jsonWriter) container(kind byte, b []byte, depth int) {
	size, object := uint64(2), kind == jsonSmallObject || kind == jsonLargeObject
	if kind == jsonLargeObject || kind == jsonLargeArray {
		size = 4
	}
	r := binlog.Reader{Rest: b}
	count, length := r.Uint(size), r.Uint(size)
	if r.Bad || length > uint64(len(b)) || count > length {
		w.bad = true
		return
	}
	b = b[:length]
	keys := binlog.Reader{Rest: r.Rest}
	if object {
		r.Bytes(count * (size + 2))
	}
	w.print(map[bool]string{true: "{", false: "["}[object])
	for i := range count {
		if i > 0 {
			w.print(", ")
		}
		if object {
			key := binlog.Reader{Rest: b}
			key.Bytes(keys.Uint(size))
			w.quote(key.Bytes(keys.Uint(2)))
			w.bad = w.bad || key.Bad || keys.Bad
			w.print(": ")
		}
		w.element(&r, b, size, depth)
		if w.bad = w.bad || r.Bad; w.bad {
			return
		}
	}
	w.print(map[bool]string{true: "}", false: "]"}[object])
}

// element writes the next value of a container with the bytes b.
func (w *jsonWriter) element(r *binlog.Reader, b []byte, size uint64, depth int) {
	kind := byte(r.Uint(1))
	place := r.Bytes(size)
	inline := kind == jsonLiteral || kind == jsonInt16 || kind == jsonUint16 ||
		size == 4 && (kind == jsonInt32 || kind == jsonUint32)
	if inline || r.Bad {
		w.value(kind, place, depth+1)
		return
	}
	at := binlog.Reader{Rest: place}
	value := binlog.Reader{Rest: b}
	value.Bytes(at.Uint(size))
	w.bad = w.bad || value.Bad
	w.value(kind, value.Rest, depth+1)
}

// varint reads a number of up to 5 bytes, of which each has 7 bits. The high bit means that more follow.
func varint(r *binlog.Reader) (v uint64) {
	for i := range 5 {
		b := r.Uint(1)
		if v |= b & 0x7f << (7 * i); b&0x80 == 0 {
			return v
		}
	}
	r.Bad = true
	return 0
}

// opaque writes a value of a type that JSON does not have.
func (w *jsonWriter) opaque(kind byte, b []byte) {
	r := binlog.Reader{Rest: b}
	switch kind {
	case typeNewDecimal:
		precision := int(r.Uint(1))
		w.print(r.Decimal(precision, int(r.Uint(1))))
		w.bad = w.bad || r.Bad
	case typeDate, typeDateTime, typeTimestamp, typeTime:
		v := int64(r.Uint(8))
		sign := ""
		if v < 0 {
			sign, v = "-", -v
		}
		part, t, d := v&(1<<24-1), v>>24&(1<<17-1), v>>41
		switch kind {
		case typeDate:
			w.print(fmt.Sprintf(`"%04d-%02d-%02d"`, d>>5/13, d>>5%13, d&31))
		case typeTime:
			w.print(fmt.Sprintf(`"%s%02d:%02d:%02d.%06d"`, sign, v>>24>>12&1023, t>>6&63, t&63, part))
		default:
			w.print(fmt.Sprintf(`"%04d-%02d-%02d %02d:%02d:%02d.%06d"`,
				d>>5/13, d>>5%13, d&31, t>>12, t>>6&63, t&63, part))
		}
	default:
		w.print(fmt.Sprintf(`"base64:type%d:%s"`, kind, base64.StdEncoding.EncodeToString(b)))
	}
}

// partialJSON says which JSON columns of a row have only their changes in the event
// (binlog_row_value_options=PARTIAL_JSON).
type partialJSON struct{ bits []byte }

// partialJSON reads the beginning of the second image of a row in a PARTIAL_UPDATE_ROWS event: options,
// and, if bit 0 is set, one bit for each JSON column of the table.
func (t *Table) partialJSON(r *binlog.Reader) *partialJSON {
	if r.Lenenc()&1 == 0 {
		return nil
	}
	n := 0
	for i := range t.Columns {
		if t.Columns[i].kind == typeJSON {
			n++
		}
	}
	return &partialJSON{r.Bytes(uint64(n+7) / 8)}
}

func (p *partialJSON) changes(t *Table, column int) bool {
	if p == nil || t.Columns[column].kind != typeJSON {
		return false
	}
	n := 0
	for i := range column {
		if t.Columns[i].kind == typeJSON {
			n++
		}
	}
	return has(p.bits, n)
}

// jsonChanges reads the changes of a document: 4 bytes with their length, then each: u8 replace, insert or
// remove, the path, and, unless it removes something, the value.
func jsonChanges(r *binlog.Reader) string {
	in := binlog.Reader{Rest: r.Bytes(r.Uint(4))}
	var out []string
	for len(in.Rest) > 0 && !in.Bad {
		op := in.Uint(1)
		path := string(in.Bytes(in.Lenenc()))
		switch op {
		case 0, 1:
			name := [...]string{"JSON_REPLACE", "JSON_INSERT"}[op]
			out = append(out, fmt.Sprintf("%s(%s, %s)", name, path, jsonText(in.Bytes(in.Lenenc()))))
		case 2:
			out = append(out, fmt.Sprintf("JSON_REMOVE(%s)", path))
		default:
			in.Bad = true
		}
	}
	r.Bad = r.Bad || in.Bad
	return strings.Join(out, ", ")
}
