package meta

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"kingbus/internal/base/formats"
)

type (
	automaticKey struct{}
	verbatimKey  struct{}
)

// Automatic returns the context for a change that no operator waits for, such as a step of a
// failover. Such a change must go on during an upgrade: see Fit.
func Automatic(ctx context.Context) context.Context {
	return context.WithValue(ctx, automaticKey{}, true)
}

// Verbatim returns the context for a change that copies stored settings, as a recovery from the
// archive does. A newer release may have written them, so Fit accepts undeclared keys.
func Verbatim(ctx context.Context) context.Context {
	return context.WithValue(ctx, verbatimKey{}, true)
}

// Fit returns the values of a change as a cluster of a data format may store them. Older nodes
// cannot read a setting with a field of a later format. Fit refuses such a change with
// ErrOldFormat. If ctx is from Automatic, or the setting is an event, it leaves the field out
// instead. It does not modify values.
//
// Fit also refuses a key that package formats does not declare. It accepts the removal of any key.
func Fit(ctx context.Context, format uint16, values map[string]json.RawMessage) (map[string]json.RawMessage, error) {
	out := maps.Clone(values)
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if removes(values[key]) {
			continue
		}
		if err := formats.Check(formats.Setting, key); err != nil && ctx.Value(verbatimKey{}) == nil {
			return nil, err
		}
		record, _ := formats.Find(formats.Setting, key)
		var fields map[string]json.RawMessage
		if len(record.Later) == 0 || json.Unmarshal(values[key], &fields) != nil {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(fields)) {
			needs := record.Later[name]
			if needs <= format {
				continue
			}
			if ctx.Value(automaticKey{}) == nil && !record.Descriptive() {
				return nil, TooEarly(fmt.Sprintf("%s in the setting %.100q", name, key), needs, format)
			}
			delete(fields, name)
			out[key] = Encode(fields)
		}
	}
	return out, nil
}

// CheckVariables returns ErrOldFormat if a change gives a new value to a variable of a later format.
// A variable that is stored already may keep its value, or be removed.
func CheckVariables(format uint16, stored Settings, values map[string]json.RawMessage) error {
	before, after := variables(stored.Values), variables(values)
	for _, v := range formats.Variables() {
		value, set := after[v.Name]
		var text string
		_ = json.Unmarshal(value, &text) // other types have no later values
		switch {
		case !set || bytes.Equal(value, before[v.Name]):
		case v.Since > format:
			return TooEarly("the variable "+v.Name, v.Since, format)
		case v.Later[text] > format:
			return TooEarly(v.Name+" = "+text, v.Later[text], format)
		}
	}
	return nil
}

// variables returns the variables among the values of settings. It returns nil if they are missing
// or unreadable.
func variables(values map[string]json.RawMessage) map[string]json.RawMessage {
	var set map[string]json.RawMessage
	if json.Unmarshal(values[formats.VariablesKey], &set) != nil {
		return nil
	}
	return set
}

// TooEarly returns the ErrOldFormat for something that needs a later format.
func TooEarly(what string, needs, format uint16) error {
	return &Refusal{Code: oldFormat, Text: fmt.Sprintf("%s needs data format %d, but the cluster still writes "+
		"format %d: %s, and try again", what, needs, format, formats.Finish)}
}
