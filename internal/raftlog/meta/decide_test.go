package meta

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/raftlog/cluster"
)

// behind is a node whose copy of the settings may be older than the cluster's.
type behind struct {
	own, cluster Settings
	cutOff       bool
}

func (b *behind) Settings() Settings { return b.own }

func (b *behind) catchUp(ctx context.Context) error {
	if b.cutOff {
		<-ctx.Done()
		return ctx.Err()
	}
	b.own = b.cluster
	return nil
}

func (b *behind) AwaitSettings(ctx context.Context, _ uint64) (Settings, error) {
	err := b.catchUp(ctx)
	return b.own, err
}

func (b *behind) ChangeSettings(ctx context.Context, revision uint64, values map[string]json.RawMessage) (err error) {
	if b.cluster, err = b.cluster.Apply(b.cluster.Revision+1, Change{Revision: revision, Values: values}); err != nil {
		return err
	}
	return b.catchUp(ctx)
}

// TestDecideBehind: a node does not answer an operator from an old copy of the settings.
func TestDecideBehind(t *testing.T) {
	const limit = time.Minute
	errLocked := errors.New("locked")
	for name, c := range map[string]struct {
		own, cluster string
		cutOff       bool
		want         error
		after        string
		waits        time.Duration
	}{
		"a change":                  {own: "off", cluster: "off", after: "on"},
		"nothing to do":             {own: "on", cluster: "on", after: "on"},
		"seemingly nothing to do":   {own: "on", cluster: "off", after: "on"},
		"a refusal":                 {own: "locked", cluster: "locked", want: errLocked, after: "locked"},
		"an outdated refusal":       {own: "locked", cluster: "off", after: "on"},
		"a refusal that comes late": {own: "on", cluster: "locked", want: errLocked, after: "locked"},
		"cut off":                   {"on", "off", true, cluster.ErrNoLeader, "off", limit},
		"cut off, and a refusal":    {"locked", "off", true, errLocked, "off", refusalWait},
	} {
		synctest.Test(t, func(t *testing.T) {
			node := &behind{
				own:     Settings{Revision: 1, Values: map[string]json.RawMessage{"k": []byte(c.own)}},
				cluster: Settings{Revision: 1, Values: map[string]json.RawMessage{"k": []byte(c.cluster)}},
				cutOff:  c.cutOff,
			}
			if c.own != c.cluster {
				node.cluster.Revision++
			}
			ctx, cancel := context.WithTimeout(WithCatchUp(t.Context(), node.catchUp), limit)
			defer cancel()
			began := time.Now()
			err := Decide(ctx, node, func(now Settings) (map[string]json.RawMessage, error) {
				switch string(now.Values["k"]) {
				case "on":
					return nil, nil
				case "locked":
					return nil, errLocked
				}
				return map[string]json.RawMessage{"k": []byte("on")}, nil
			})
			after, waited := string(node.cluster.Values["k"]), time.Since(began)
			if !errors.Is(err, c.want) || after != c.after || waited != c.waits {
				t.Errorf("%s: %v after %v, and the cluster has %q", name, err, waited, after)
			}
		})
	}
}

func TestUnchanged(t *testing.T) {
	s := Settings{Revision: 1}
	for i, step := range []struct {
		key    string
		oldest uint64 // the oldest revision whose decisions hold
	}{{"late-read", 1}, {"late", 1}, {"source", 4}, {"late-read", 4}} {
		var err error
		s, err = s.Apply(uint64(i+2), Change{Revision: s.Revision, Values: map[string]json.RawMessage{step.key: {'1'}}})
		if err != nil || !s.Unchanged(step.oldest) || s.Unchanged(step.oldest-1) || s.Unchanged(s.Revision+1) {
			t.Errorf("after change %d: %+v, %v", i, s, err)
		}
	}
}
