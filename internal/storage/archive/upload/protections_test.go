package upload

import (
	"encoding/json"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
)

// TestProtectionRaisesMinimum: 0.5.0 would accept the shared tokens again.
func TestProtectionRaisesMinimum(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r := newRetaining(t)
		for want, sharing := range []string{"on", "off"} {
			r.ok(meta.Decide(t.Context(), r.source.Stream, func(meta.Settings) (map[string]json.RawMessage, error) {
				return map[string]json.RawMessage{formats.SharedTokensKey: meta.Encode(sharing)}, nil
			}))
			r.ok(r.storeSettings(t.Context()))
			if marks := objects(t, r.Archive.Store, "cluster/2000000008"); len(marks) != want {
				t.Errorf("with shared tokens %s, the archive has %v", sharing, marks)
			}
		}
	})
}

// TestProtectionOfNode: a protection that a node reports counts without a change of the settings.
func TestProtectionOfNode(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r := newRetaining(t)
		for _, c := range []struct {
			needs uint16
			marks int
		}{{0, 0}, {formats.Newest + 1, 0}, {formats.Newest, 1}} {
			r.Protecting = func() uint16 { return c.needs }
			r.ok(r.storeSettings(t.Context()))
			if marks := objects(t, r.Archive.Store, "cluster/2"); len(marks) != c.marks {
				t.Errorf("for format %d, the archive has %v", c.needs, marks)
			}
		}
	})
}
