package meta

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"kingbus/internal/base/formats"
)

// TestFit: an operator's change with a field of a later format is refused, and an automatic one
// loses the field. All other values keep their bytes.
func TestFit(t *testing.T) {
	for _, tc := range []struct {
		format     uint16
		key, value string
		automatic  string // "": the value fits
	}{
		{3, "switch", `{"to":"b","id":"1"}`, ""},
		{5, "switch", `{"to":"b","older":true}`, ""},
		{4, "switch", `{"to":"b","lock_out":true,"older":true}`, `{"to":"b"}`},
		{2, "source", `{"host":"h","compression":"zstd"}`, `{"host":"h"}`},
		{3, "source", `{"host":"h","compression":"zstd"}`, ""},
		{3, "account/u@%", `{"user":"u","replay":{}}`, `{"user":"u"}`},
		{3, "account/u@%", `null`, ""},
		{3, "account/u@%", ``, ""},
		{2, "events", `{"older":true}`, ""},
	} {
		values := map[string]json.RawMessage{tc.key: json.RawMessage(tc.value)}
		got, err := Fit(t.Context(), tc.format, values)
		want := tc.automatic
		switch {
		case want == "":
			want = tc.value
			if err != nil || string(got[tc.key]) != want {
				t.Errorf("%+v: got %s, %v", tc, got, err)
			}
		case !errors.Is(err, ErrOldFormat) || !strings.Contains(err.Error(), "finish the upgrade"):
			t.Errorf("%+v: got the error %v", tc, err)
		}
		got, err = Fit(Automatic(t.Context()), tc.format, values)
		if err != nil || string(got[tc.key]) != want || string(values[tc.key]) != tc.value {
			t.Errorf("%+v, automatic: got %s, %v; the argument is now %s", tc, got, err, values)
		}
	}
}

// TestFitUndeclared: only a copy of stored settings may write an undeclared key. Any change may
// remove one.
func TestFitUndeclared(t *testing.T) {
	for name, tc := range map[string]struct {
		ctx   context.Context
		value string
		want  error
	}{
		"operator":  {t.Context(), `1`, formats.ErrUndeclared},
		"automatic": {Automatic(t.Context()), `1`, formats.ErrUndeclared},
		"copy":      {Verbatim(t.Context()), `1`, nil},
		"removal":   {t.Context(), `null`, nil},
	} {
		got, err := Fit(tc.ctx, 5, map[string]json.RawMessage{"undeclared": json.RawMessage(tc.value)})
		if !errors.Is(err, tc.want) || err == nil && string(got["undeclared"]) != tc.value {
			t.Errorf("%s: got %s, %v", name, got, err)
		}
	}
}

// TestCheckVariables: a variable of a later format gets no new value. If it is stored already, it
// blocks neither its own removal nor other changes.
func TestCheckVariables(t *testing.T) {
	const late = `{"kingbus_archive_hold":1}`
	for _, tc := range []struct {
		format        uint16
		before, after string
		want          error
	}{
		{3, ``, late, ErrOldFormat},
		{5, ``, late, nil},
		{2, ``, `{"kingbus_failover":"auto"}`, ErrOldFormat},
		{3, ``, `{"kingbus_failover":"auto"}`, nil},
		{3, late, `{"kingbus_archive_hold":2}`, ErrOldFormat},
		{3, late, `{"kingbus_archive_hold":1,"kingbus_archive_retain_age":1}`, ErrOldFormat},
		{3, late, `{"kingbus_archive_hold":1,"kingbus_retain_size":1}`, nil},
		{3, late, `{"kingbus_retain_size":1}`, nil},
		{3, late, ``, nil},
		{7, ``, `{"kingbus_rejoin":"rewind"}`, nil},
		{7, ``, `{"kingbus_rejoin":"rebuild"}`, ErrOldFormat},
		{8, ``, `{"kingbus_rejoin":"rebuild"}`, nil},
	} {
		stored := Settings{Values: map[string]json.RawMessage{formats.VariablesKey: json.RawMessage(tc.before)}}
		change := map[string]json.RawMessage{formats.VariablesKey: json.RawMessage(tc.after)}
		if err := CheckVariables(tc.format, stored, change); !errors.Is(err, tc.want) {
			t.Errorf("%+v: got %v", tc, err)
		}
	}
}
