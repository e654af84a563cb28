package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/mysql/binlog"
)

// Operations of a diff (enum_json_diff_operation).
const (
	diffReplace = 0
	diffInsert  = 1
	diffRemove  = 2
)

// maxDiffWork limits the bytes that are copied for the diffs of one document. Each diff rebuilds the
// containers on its path.
const maxDiffWork = 1 << 30

// diff is a change of a JSON document, which MySQL logs with binlog_row_value_options=PARTIAL_JSON.
type diff struct {
	operation uint64
	path      string
	value     []byte // a document
}

// nextDiff reads the operation, the path, and, unless it removes something, the value.
func nextDiff(r *binlog.Reader) diff {
	d := diff{operation: r.Uint(1), path: string(r.Bytes(r.Lenenc()))}
	if d.operation != diffRemove {
		d.value = r.Bytes(r.Lenenc())
	}
	r.Bad = r.Bad || d.operation > diffRemove
	return d
}

// diffsValue lists the changes of a document.
func diffsValue(b []byte) Value {
	var out []string
	for r := (binlog.Reader{Rest: b}); len(r.Rest) > 0; {
		switch d := nextDiff(&r); {
		case r.Bad:
			return Value{Text: hexText(b), Partial: true, Inexact: inexactBytes}
		case d.operation == diffRemove:
			out = append(out, fmt.Sprintf("JSON_REMOVE(%s)", d.path))
		default:
			name := [...]string{"JSON_REPLACE", "JSON_INSERT"}[d.operation]
			out = append(out, fmt.Sprintf("%s(%s, %s)", name, d.path, jsonValue(d.value).Text))
		}
	}
	return Value{Text: strings.ToValidUTF8(strings.Join(out, ", "), "\uFFFD"), Partial: true, Inexact: inexactPartial}
}

// Resolve applies the changes of JSON documents in the current row to the documents in Before. After is then
// an image of an ordinary update, with whole documents. Resolve does nothing for rows without such changes.
// The error wraps ErrInexact if Before lacks a document. After any error, the row is unchanged.
func (r *Reader) Resolve() error {
	m := &r.After
	if len(m.diffs) == 0 {
		return nil
	}
	if len(m.ends) <= len(m.layouts) {
		return ErrCut
	}
	out := append(r.resolved[:0], m.Raw[:m.ends[0]]...)
	for i := range r.table.Columns {
		c, cell := &r.table.Columns[i], m.Cell(i)
		if !cell.Partial {
			out = append(out, cell.Raw...)
			continue
		}
		doc, err := c.resolve(r.Before.Cell(i), cell)
		if err != nil {
			return fmt.Errorf("column %s of %s.%s: %w", c.Label(i), r.table.Schema, r.table.Name, err)
		}
		out = binary.LittleEndian.AppendUint32(out, uint32(1+len(doc.data)))
		out = append(append(out, doc.kind), doc.data...)
	}
	r.resolved, m.diffs = out, m.diffs[:0]
	m.read(out)
	return nil
}

// resolve returns the document before with the changes in the cell diffs.
func (c *Column) resolve(before, diffs Cell) (node, error) {
	const lengthSize = 4
	if !before.plain() {
		return node{}, fmt.Errorf("%w: %s", ErrInexact, inexactPartial)
	}
	if c.Meta != lengthSize {
		return node{}, fmt.Errorf("%w: a JSON column whose length has %d bytes", ErrMalformed, c.Meta)
	}
	doc, work := document(before.Raw[lengthSize:]), 0
	for r := (binlog.Reader{Rest: diffs.Raw[lengthSize:]}); len(r.Rest) > 0; {
		d := nextDiff(&r)
		path, ok := strings.CutPrefix(d.path, "$")
		if ok && !r.Bad {
			work += len(doc.data) * (1 + min(maxDepth, strings.Count(path, ".")+strings.Count(path, "[")))
			doc = d.apply(doc, path, 0)
		}
		switch {
		case !ok || r.Bad || doc.kind == jsonInvalid:
			return node{}, fmt.Errorf("%w: a change that does not fit the JSON document", ErrMalformed)
		case work > maxDiffWork:
			return node{}, fmt.Errorf("%w: too many changes of a JSON document", ErrTooLarge)
		}
	}
	return doc, nil
}

// apply returns n with the change at the rest of the path. The result is jsonInvalid if they do not fit.
func (d diff) apply(n node, path string, depth int) node {
	invalid := node{kind: jsonInvalid}
	switch {
	case path == "" && d.operation == diffReplace:
		return document(d.value)
	case path == "" || depth > maxDepth || !n.object() && !n.array():
		return invalid
	}
	members, ok := n.members()
	if !ok {
		return invalid
	}
	at, ok := findLeg(n, members, path)
	switch last := at.rest == ""; {
	case !ok:
		return invalid
	case last && d.operation == diffInsert && (n.array() || !at.found):
		members = slices.Insert(members, at.index, member{at.key, document(d.value)})
	case !at.found:
		return invalid
	case last && d.operation == diffRemove:
		return container(n.object(), slices.Delete(members, at.index, at.index+1))
	case last:
		members[at.index].node = document(d.value)
	default:
		members[at.index].node = d.apply(members[at.index].node, at.rest, depth+1)
	}
	if members[at.index].kind == jsonInvalid {
		return invalid
	}
	return container(n.object(), members)
}

// leg is the place that the first step of a path names.
type leg struct {
	index int // of the member, or where to insert it
	found bool
	key   []byte
	rest  string // of the path
}

// findLeg reads the first step of a path: .key, ."key", [1], [last] or [last-1].
func findLeg(n node, members []member, path string) (at leg, ok bool) {
	if n.array() {
		var text string
		text, at.rest, ok = strings.Cut(path[1:], "]")
		if text == "last" {
			text = "last-0"
		}
		text, fromEnd := strings.CutPrefix(text, "last-")
		number, err := strconv.ParseUint(text, 10, 32)
		i := int(number)
		if fromEnd {
			i = len(members) - 1 - i
		}
		at.index, at.found = min(max(i, 0), len(members)), i >= 0 && i < len(members)
		return at, ok && path[0] == '[' && err == nil
	}
	key, rest, ok := cutKey(path[1:])
	at.key, at.rest = []byte(key), rest
	at.index, at.found = slices.BinarySearchFunc(members, at.key, func(m member, key []byte) int {
		return cmp.Or(cmp.Compare(len(m.key), len(key)), bytes.Compare(m.key, key))
	})
	return at, ok && path[0] == '.' && len(key) < 1<<16
}

func cutKey(path string) (key, rest string, ok bool) {
	if strings.HasPrefix(path, `"`) {
		d := json.NewDecoder(strings.NewReader(path))
		err := d.Decode(&key)
		return key, path[d.InputOffset():], err == nil
	}
	if i := strings.IndexAny(path, ".["); i >= 0 {
		return path[:i], path[i:], true
	}
	return path, "", true
}
