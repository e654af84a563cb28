// Package formattest compares the Go types of stored records with the fields that each data format
// has recorded.
//
// recorded/N.txt lists what format N added, one field a line: the kind and name of the record, the
// path of the field, and its JSON type. The list of a released format never grows.
package formattest

import (
	"embed"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kingbus/internal/base/formats"
)

//go:embed recorded/*.txt
var recorded embed.FS

// Whole is the path of a record's value itself.
const Whole = "."

// Field is a line of a recorded list.
type Field struct {
	Kind   formats.Kind
	Record string
	// Path has the names of nested fields, with dots between them. Lists and maps add no name.
	Path string
	Type string
}

func (f Field) String() string { return fmt.Sprintf("%s %s %s %s", f.Kind, f.Record, f.Path, f.Type) }

// Recorded returns all recorded fields, each with the format that added it.
func Recorded(t testing.TB) map[Field]uint16 {
	t.Helper()
	files, err := recorded.ReadDir("recorded")
	if err != nil {
		t.Fatal(err)
	}
	out := map[Field]uint16{}
	for _, file := range files {
		format, err := strconv.ParseUint(strings.TrimSuffix(file.Name(), ".txt"), 10, 16)
		if err != nil {
			t.Fatal(err)
		}
		text, err := recorded.ReadFile("recorded/" + file.Name())
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.SplitSeq(string(text), "\n") {
			if line == "" || line[0] == '#' {
				continue
			}
			words := strings.SplitN(line, " ", 4)
			if len(words) != 4 {
				t.Fatalf("%s has an invalid line: %s", file.Name(), line)
			}
			out[Field{formats.Kind(words[0]), words[1], words[2], words[3]}] = uint16(format)
		}
	}
	return out
}

// Check fails the test unless a record is declared, and its type T has exactly the recorded fields.
func Check[T any](t testing.TB, kind formats.Kind, name string) {
	t.Helper()
	if _, declared := formats.Find(kind, name); !declared {
		t.Errorf("internal/base/formats does not declare the %s %s", kind, name)
	}
	has := fieldsOf(Field{Kind: kind, Record: name, Path: Whole}, reflect.TypeFor[T](), false)
	want := Recorded(t)
	for _, f := range has {
		if want[f] == 0 {
			t.Errorf("no data format has this field; docs/format/records.md says how to add it: %s", f)
		}
	}
	for f, format := range want {
		if f.Kind == kind && f.Record == name && !slices.Contains(has, f) {
			t.Errorf("data format %d has this field, and it is gone or has changed: %s", format, f)
		}
	}
}

// fieldsOf returns f with its JSON type, and all fields inside it. quoted is the option "string".
func fieldsOf(f Field, t reflect.Type, quoted bool) []Field {
	kind := t.Kind()
	switch {
	case kind == reflect.Pointer:
		return fieldsOf(f, t.Elem(), quoted)
	case t == reflect.TypeFor[json.RawMessage](), kind == reflect.Interface:
		f.Type += "JSON"
	case quoted, t.Implements(reflect.TypeFor[encoding.TextMarshaler]()),
		kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		f.Type += "string"
	case kind == reflect.Slice, kind == reflect.Array:
		f.Type += "list of "
		return fieldsOf(f, t.Elem(), false)
	case kind == reflect.Map:
		f.Type += "map of "
		return fieldsOf(f, t.Elem(), false)
	case kind == reflect.Struct:
		f.Type += "object"
		return append([]Field{f}, membersOf(f, t)...)
	default:
		f.Type += kind.String()
	}
	return []Field{f}
}

// membersOf returns the fields that encoding/json writes for a struct.
func membersOf(parent Field, t reflect.Type) (out []Field) {
	for member := range t.Fields() {
		tag := strings.Split(member.Tag.Get("json"), ",")
		inner := member.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		switch {
		case member.Anonymous && tag[0] == "" && inner.Kind() == reflect.Struct:
			out = append(out, membersOf(parent, inner)...)
		case member.IsExported() && tag[0] != "-":
			f := Field{Kind: parent.Kind, Record: parent.Record, Path: tag[0]}
			if f.Path == "" {
				f.Path = member.Name
			}
			if parent.Path != Whole {
				f.Path = parent.Path + "." + f.Path
			}
			out = append(out, fieldsOf(f, member.Type, slices.Contains(tag[1:], "string"))...)
		}
	}
	return out
}
