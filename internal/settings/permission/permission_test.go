package permission

import (
	"context"
	"encoding/json"
	"maps"
	"testing"

	"kingbus/internal/raftlog/meta"
)

type cluster struct {
	meta.Keeper
	now     meta.Settings
	unknown bool
}

func (c *cluster) Settings() meta.Settings { return c.now }
func (c *cluster) HasIdentity() bool       { return !c.unknown }

func (c *cluster) ChangeSettings(_ context.Context, _ uint64, values map[string]json.RawMessage) error {
	c.now = meta.Settings{Revision: c.now.Revision + 1, Values: maps.Clone(values)}
	return nil
}

func TestAllows(t *testing.T) {
	for _, tc := range []struct {
		name, value   string
		unknown, want bool
	}{
		{"upgraded, before the record", "", false, true},
		{"not yet a member", "", true, false},
		{"new", string(None()), false, false},
		{"recorded", `["link","port"]`, false, true},
		{"another door", `["link"]`, false, false},
		{"unreadable", `{"port":true}`, false, false},
	} {
		c := &cluster{unknown: tc.unknown}
		if tc.value != "" {
			c.now.Values = map[string]json.RawMessage{Key: json.RawMessage(tc.value)}
		}
		if got := NewStore(c).Allows(Port); got != tc.want {
			t.Errorf("%s: got %v", tc.name, got)
		}
	}
}

// TestRecord follows an upgraded cluster whose nodes have different settings.
func TestRecord(t *testing.T) {
	c, old := &cluster{}, ArchiveAt("file:///old")
	unset := func(d ...string) Report { return Report{Unset: d} }
	set := func(d ...string) Report { return Report{Set: d} }
	for _, step := range []struct {
		name    string
		reports []Report
		want    string
	}{
		{"one node is enough", []Report{set(Link, Port), unset(Port, Link), unset(old, Port)},
			`["archive file:///old","link","port"]`},
		{"a new archive", []Report{unset(ArchiveAt("file:///new"))}, `["archive file:///old","link","port"]`},
		{"a recovered node without a port", []Report{{}}, `["archive file:///old","link","port"]`},
		{"a rolling change", []Report{set(Port), unset(Port)}, `["archive file:///old","link","port"]`},
		{"its end", []Report{set(Port), set(Port), {}}, `["archive file:///old","link"]`},
		{"the removal of the setting", []Report{unset(Port)}, `["archive file:///old","link"]`},
		{"the other settings", []Report{set(Link, old)}, `[]`},
		{"their removal", []Report{unset(Link, old)}, `[]`},
	} {
		if err := NewStore(c).Record(t.Context(), step.reports); err != nil {
			t.Fatal(err)
		}
		if got := string(c.now.Values[Key]); got != step.want {
			t.Errorf("%s: got %s, want %s", step.name, got, step.want)
		}
	}
	if c.now.Revision != 3 {
		t.Errorf("%d changes of the settings, want 3", c.now.Revision)
	}
}

// TestRecordNothing: an upgraded cluster without open doors must not go on permitting all of them.
func TestRecordNothing(t *testing.T) {
	s := NewStore(&cluster{})
	if err := s.Record(t.Context(), []Report{{Set: []string{Link}}}); err != nil || s.Allows(Port) {
		t.Errorf("a new port would be open: %v", err)
	}
}
