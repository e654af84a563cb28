package variable

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/sql"
	"kingbus/internal/raftlog/meta"
)

// Key is the key under which the cluster's settings store the variables. The value is a JSON object
// with the variables that were set.
const Key = formats.VariablesKey

// Effective returns the values in effect on a node: its own values, overridden by those of the
// cluster. It ignores values that this version cannot read, and returns an error about them.
func Effective(own Values, settings meta.Settings) (Values, error) {
	set, err := decode(settings.Values[Key])
	errs := []error{err}
	for _, d := range Definitions() {
		raw, there := set[d.Name]
		if !there {
			continue
		}
		delete(set, d.Name)
		v, err := d.decode(raw)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		d.set(&own, v)
	}
	for name := range set {
		errs = append(errs, fmt.Errorf("unknown variable %.64q", name))
	}
	return own, errors.Join(errs...)
}

func decode(b json.RawMessage) (map[string]json.RawMessage, error) {
	set := map[string]json.RawMessage{}
	if len(b) == 0 {
		return set, nil
	}
	if err := json.Unmarshal(b, &set); err != nil {
		return nil, fmt.Errorf("read the variables of the cluster: %w", err)
	}
	return set, nil
}

func (d Definition) decodeText(raw []byte) (sql.Value, error) {
	var text string
	if err := json.Unmarshal(raw, &text); err != nil {
		return sql.Null, fmt.Errorf("%s: %w", d.Name, err)
	}
	v := sql.String(text)
	if d.check != nil {
		return d.check(v)
	}
	if !slices.Contains(d.Values, text) {
		return sql.Null, fmt.Errorf("%s has the invalid value %.64q", d.Name, text)
	}
	return v, nil
}

// Store reads and changes the variables. It is safe for concurrent use.
type Store struct {
	// Vet returns why the values after a change would stop a running site. It may be nil, and must not change after
	// the first use of the Store.
	Vet func(ctx context.Context, next Values) error

	settings meta.Keeper
	own      Values
	values   *meta.View[Values]
}

// NewStore returns a Store. own has the values from the node's own settings.
func NewStore(settings meta.Keeper, own Values) *Store {
	return &Store{settings: settings, own: own, values: meta.NewView(settings, func(now meta.Settings) Values {
		v, _ := Effective(own, now) // the caller of Effective logs the error
		return v
	})}
}

// Values returns the values in effect.
func (s *Store) Values() Values { return s.values.Now() }

// Variables returns the variables for SQL sessions.
func (s *Store) Variables() []sql.Variable {
	var out []sql.Variable
	for _, d := range Definitions() {
		out = append(out, d.variable(s.Values))
	}
	return out
}

// ErrNotSet is returned by Reset if the cluster has no value for the variable.
var ErrNotSet error = meta.Already("the variable is not set for the cluster")

// Set returns the variables for which the cluster has a value, in the order of Definitions.
func (s *Store) Set() (names []string, values []sql.Value) {
	set, _ := decode(s.settings.Settings().Values[Key])
	for _, d := range Definitions() {
		if v, err := d.decode(set[d.Name]); set[d.Name] != nil && err == nil {
			names, values = append(names, d.Name), append(values, v)
		}
	}
	return names, values
}

// SetGlobal sets several variables. Either all are set, or none. The caller must check the values
// first. For Default, the node's own settings apply again. Unknown names are ignored.
func (s *Store) SetGlobal(ctx context.Context, values []sql.GlobalValue) error {
	return s.change(ctx, func(set map[string]json.RawMessage) error {
		for _, v := range values {
			d, there := Lookup(v.Name)
			switch {
			case !there:
			case v.Default:
				delete(set, d.Name)
			default:
				b, err := json.Marshal(d.encode(v.Value))
				if err != nil {
					return err
				}
				set[d.Name] = b
			}
		}
		return nil
	})
}

// Reset removes the cluster's value of a variable, or all values if name is empty.
func (s *Store) Reset(ctx context.Context, name string) error {
	return s.change(ctx, func(set map[string]json.RawMessage) error {
		if name == "" {
			clear(set)
			return nil
		}
		d, _ := Lookup(name)
		if _, there := set[d.Name]; !there {
			return ErrNotSet
		}
		delete(set, d.Name)
		return nil
	})
}

// ErrVetoed is returned for a change that Store.Vet has refused.
var ErrVetoed = errors.New("nothing was changed")

// after returns the values that would be in effect after a change.
func (s *Store) after(do func(set map[string]json.RawMessage) error) (Values, error) {
	set, err := decode(s.settings.Settings().Values[Key])
	if err == nil {
		err = do(set)
	}
	if err != nil {
		return Values{}, err
	}
	return Effective(s.own, meta.Settings{Values: map[string]json.RawMessage{Key: meta.Encode(set)}})
}

func (s *Store) change(ctx context.Context, do func(set map[string]json.RawMessage) error) error {
	if next, err := s.after(do); err == nil && s.Vet != nil { // the change itself returns an error of do
		if err := s.Vet(ctx, next); err != nil {
			// The cause is not wrapped, because a timeout would look like a change with an unknown outcome.
			return fmt.Errorf("%w, because %s", ErrVetoed, err.Error())
		}
	}
	return meta.Decide(ctx, s.settings, func(now meta.Settings) (map[string]json.RawMessage, error) {
		set, err := decode(now.Values[Key])
		if err != nil {
			return nil, err
		}
		before, _ := json.Marshal(set) // the decoded value
		if err := do(set); err != nil {
			return nil, err
		}
		after, err := json.Marshal(set)
		switch {
		case err != nil:
			return nil, err
		case string(after) == string(before):
			return nil, nil
		case len(set) == 0:
			after = nil
		}
		return map[string]json.RawMessage{Key: after}, nil
	})
}
