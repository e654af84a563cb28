package node

import (
	"encoding/json"
	"strings"
	"testing"

	"kingbus/internal/settings/config"
)

// TestRequestsAtStart: a node may lead as soon as its stream is open. It must not answer requests about
// the source as an older version would.
func TestRequestsAtStart(t *testing.T) {
	cfg, err := config.Load(config.Input{Flags: map[string]string{"data-dir": t.TempDir()}})
	if err != nil {
		t.Fatal(err)
	}
	n := openCore(t, cfg)
	for _, request := range []string{`{"flush":true}`, `{"look":true}`} {
		b, err := n.requests.Answer(t.Context(), json.RawMessage(request))
		if err != nil || !strings.Contains(string(b), "is not followed at present") {
			t.Errorf("%s: %s, %v", request, b, err)
		}
	}
}
