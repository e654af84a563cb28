package variable

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/sql"
)

// Shown is a variable in the form of the HTTP API.
type Shown struct {
	Name    string   `json:"name"`
	Aliases []string `json:"aliases,omitempty"`
	// Value is the value in effect, as in SHOW VARIABLES. Own is the value in the settings of the
	// node that answers. It applies unless the cluster has a value (Set).
	Value string `json:"value"`
	Own   string `json:"own"`
	Set   bool   `json:"set"`
	// Setting is the name of the node's own setting. Unit is the unit of a number.
	Setting string `json:"setting"`
	Unit    string `json:"unit,omitempty"`
}

// ErrNoVariable is returned for an unknown name.
var ErrNoVariable = errors.New("no such variable")

// ValueError is returned for an invalid value.
type ValueError struct{ err error }

func (e *ValueError) Error() string { return e.err.Error() }
func (e *ValueError) Unwrap() error { return e.err }

// Show returns all variables, in the order of Definitions.
func (s *Store) Show() []Shown {
	names, _ := s.Set()
	now := s.Values()
	var out []Shown
	for _, d := range Definitions() {
		out = append(
			out,
			Shown{d.Name, d.Aliases, d.text(now), d.text(s.own), slices.Contains(names, d.Name), d.Setting.Key, d.Unit},
		)
	}
	return out
}

func (d Definition) text(v Values) string {
	x := d.get(v)
	if d.Type == sql.VarBool {
		if x == sql.Bool(true) {
			return "ON"
		}
		return "OFF"
	}
	return x.Text()
}

// number parses a number. It may have a unit, like 7d or 5GB.
func (d Definition) number(text string) (uint64, error) {
	n, err := strconv.ParseUint(input.Digits(text), 10, 64)
	if err == nil || d.Unit == "" {
		return n, err
	}
	if d.Unit == "bytes" {
		return input.Size(text)
	}
	unit := units[d.Unit]
	age, err := input.Duration(text)
	if err == nil && (age < 0 || age%unit != 0) {
		err = strconv.ErrRange
	}
	return uint64(age / unit), err
}

// parse parses the text form of a value, and checks it.
func (d Definition) parse(text string) (sql.Value, error) {
	var v sql.Value
	text = d.plain(text)
	switch d.Type {
	case sql.VarBool:
		if on, err := input.Bool(text); err == nil {
			return sql.Bool(on), nil
		}
		return v, &ValueError{fmt.Errorf("%s must be ON or OFF, not %.64q", d.Name, text)}
	case sql.VarUint:
		n, err := d.number(text)
		if err != nil || n < d.Min || n > d.Max {
			unit := d.Unit
			if unit != "" {
				unit = " " + unit
			}
			return v, &ValueError{fmt.Errorf("%s must be from %d to %d%s, not %.64q", d.Name, d.Min, d.Max, unit, text)}
		}
		return sql.Uint(n), nil
	case sql.VarEnum:
		if !slices.Contains(d.Values, text) {
			return v, &ValueError{fmt.Errorf("%s must be %s, not %.64q", d.Name, strings.Join(d.Values, " or "), text)}
		}
	}
	v = sql.String(text)
	if d.check != nil {
		checked, err := d.check(v)
		if err != nil {
			return v, &ValueError{err}
		}
		return checked, nil
	}
	return v, nil
}

// Change sets and resets several variables. Either all changes are applied, or none. Names are those
// of Lookup, and values those of Translate. The errors are ErrNoVariable, *ValueError, and those of
// meta.Decide.
func (s *Store) Change(ctx context.Context, set map[string]string, reset []string) error {
	return s.change(ctx, func(values map[string]json.RawMessage) error { return assign(values, set, reset) })
}

// After returns the values that would be in effect after a Change.
func (s *Store) After(set map[string]string, reset []string) (Values, error) {
	return s.after(func(values map[string]json.RawMessage) error { return assign(values, set, reset) })
}

func assign(values map[string]json.RawMessage, set map[string]string, reset []string) error {
	for _, name := range reset {
		d, there := Lookup(name)
		if !there {
			return unknown(name)
		}
		delete(values, d.Name)
	}
	for name, text := range set {
		d, there := Lookup(name)
		if !there {
			return unknown(name)
		}
		text, err := d.Translate(name, text)
		if err != nil {
			return err
		}
		v, err := d.parse(text)
		if err != nil {
			return err
		}
		b, err := json.Marshal(d.encode(v))
		if err != nil {
			return err
		}
		values[d.Name] = b
	}
	return nil
}
