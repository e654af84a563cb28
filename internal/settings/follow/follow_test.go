package follow

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
)

// keeper stores the settings of the cluster in memory.
type keeper struct{ now meta.Settings }

func (k *keeper) Settings() meta.Settings { return k.now }

func (k *keeper) AwaitSettings(context.Context, uint64) (meta.Settings, error) { return k.now, nil }

func (k *keeper) ChangeSettings(_ context.Context, revision uint64, values map[string]json.RawMessage) error {
	if revision != k.now.Revision {
		return meta.ErrChanged
	}
	all := map[string]json.RawMessage{}
	maps.Copy(all, k.now.Values)
	maps.Copy(all, values)
	k.now = meta.Settings{Revision: revision + 1, Values: all}
	return nil
}

func TestStore(t *testing.T) {
	k := &keeper{}
	s := NewStore(k, false, func() bool { return false })
	if now, at, err := s.Setting(); now != (Setting{}) || at != 0 || err != nil {
		t.Errorf("%+v at %d, %v", now, at, err)
	}
	want := Setting{
		Host: "h", Port: 3307, User: "u", Password: "p", Heartbeat: time.Second,
		SSL: "1", Verify: "0", CA: "/ca", PublicKey: true, Start: "b.1",
	}
	if err := s.decide(t.Context(), func(Setting) (Setting, error) { return want, nil }); err != nil {
		t.Fatal(err)
	}
	if now, at, err := s.Setting(); now != want || at != 1 || err != nil {
		t.Errorf("%+v at %d, %v", now, at, err)
	}
	// The same setting, an error, and an invalid setting must change nothing.
	err := s.decide(t.Context(), func(s Setting) (Setting, error) { return s, nil })
	if err != nil || k.now.Revision != 1 {
		t.Errorf("revision %d, %v", k.now.Revision, err)
	}
	no := errors.New("no")
	err = s.decide(t.Context(), func(s Setting) (Setting, error) { return Setting{Host: "x"}, no })
	if !errors.Is(err, no) || k.now.Revision != 1 {
		t.Errorf("revision %d, %v", k.now.Revision, err)
	}
	for _, bad := range []Setting{
		{SSL: "maybe"}, {Verify: "2"}, {Password: "p\xe4"}, {Password: strings.Repeat("p", 257)},
		{Host: strings.Repeat("h", 256)}, {CA: strings.Repeat("/", 2000)},
		{Heartbeat: time.Microsecond}, {Heartbeat: 2 * time.Hour},
	} {
		err := s.decide(t.Context(), func(Setting) (Setting, error) { return bad, nil })
		if err == nil || k.now.Revision != 1 {
			t.Errorf("%+v was stored", bad)
		}
	}
	// The zero Setting removes the key.
	err = s.decide(t.Context(), func(Setting) (Setting, error) { return Setting{}, nil })
	if err != nil || k.now.Values[Key] != nil {
		t.Errorf("%s, %v", k.now.Values[Key], err)
	}
	k.now.Values = map[string]json.RawMessage{Key: []byte(`{"host":"h","only_on_mondays":true}`)}
	if _, _, err := s.Setting(); err == nil {
		t.Error("an older version ignores a field that it does not know")
	}
}

// TestTLSMode: the cluster's setting lowers the mode of a node only if it does so explicitly.
func TestTLSMode(t *testing.T) {
	const preferred, disabled, required = wire.TLSPreferred, wire.TLSDisabled, wire.TLSRequired
	const ca, identity = wire.TLSVerifyCA, wire.TLSVerifyIdentity
	for _, tc := range []struct {
		s    Setting
		want [5]wire.TLSMode // expected result on nodes with each of the modes
	}{
		{Setting{}, [5]wire.TLSMode{preferred, disabled, required, ca, identity}},
		{Setting{Host: "h", CA: "f", Verify: "1"}, [5]wire.TLSMode{preferred, disabled, identity, identity, identity}},
		{Setting{CA: "f"}, [5]wire.TLSMode{preferred, disabled, ca, ca, identity}},
		{Setting{SSL: "1"}, [5]wire.TLSMode{required, required, required, ca, identity}},
		{Setting{SSL: "1", CA: "f"}, [5]wire.TLSMode{ca, ca, ca, ca, identity}},
		{Setting{SSL: "1", Verify: "1"}, [5]wire.TLSMode{identity, identity, identity, identity, identity}},
		{Setting{SSL: "1", Verify: "0"}, [5]wire.TLSMode{required, required, required, ca, ca}},
		{Setting{SSL: "0", Verify: "1", CA: "f"}, [5]wire.TLSMode{disabled, disabled, disabled, disabled, disabled}},
	} {
		for i, node := range []wire.TLSMode{preferred, disabled, required, ca, identity} {
			if got := tc.s.TLSMode(node, true); got != tc.want[i] {
				t.Errorf("%+v on a node with %s: %s, want %s", tc.s, node, got, tc.want[i])
			}
		}
	}
}

func TestTLSModeWithoutCA(t *testing.T) {
	if got := (Setting{Verify: "0"}).TLSMode(wire.TLSVerifyIdentity, false); got != wire.TLSRequired {
		t.Errorf("%s, but there is no CA to verify with", got)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"stopped":true,"host":"h","port":3306,"heartbeat":1000000000,"ssl":"1"}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := Decode(b)
		if err != nil {
			return
		}
		if again, err := Decode(s.Encode()); err != nil || again != s {
			t.Errorf("%s: %+v, %+v, %v", b, s, again, err)
		}
	})
}

// TestLeave: the record lasts until replication starts in any way, and a later stop does not bring it back.
func TestLeave(t *testing.T) {
	ctx, s := t.Context(), NewStore(&keeper{}, true, func() bool { return true })
	for i, step := range []struct {
		do   func() error
		left bool
	}{
		{func() error { return s.Leave(ctx) }, true},
		{func() error { return s.Reset(ctx) }, true},
		{func() error { return s.Start(ctx, "") }, false},
		{func() error { return s.Stop(ctx) }, false},
		{func() error { return s.Leave(ctx) }, true},
		{func() error { return s.Replace(ctx, Change{Host: new("h")}) }, false},
	} {
		err := step.do()
		if now, _, _ := s.Setting(); err != nil || now.Left != step.left {
			t.Errorf("step %d: %+v, %v", i, now, err)
		}
	}
}
