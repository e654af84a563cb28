package linkstatus

import (
	"encoding/json"
	"reflect"
	"testing"
)

// TestLinkReport: nodes of different versions read each other's reports about the link. The text is
// the report of an older version.
func TestLinkReport(t *testing.T) {
	const older = `{"running": "No", "state": "Connecting to source", "tls": true, "by_gtid": true,
		"received": {"file": "b.000007", "pos": 1234}, "behind": 1500000000, "known": true, "errno": 13117,
		"error": "the source is behind", "error_at": "2026-01-02T03:04:05Z", "next_step": "wait",
		"key_refused": true, "cause": {}, "heartbeats": 7, "heartbeat_at": "2026-01-02T03:04:06Z"}`
	var l Report
	if err := json.Unmarshal([]byte(older), &l); err != nil {
		t.Fatal(err)
	}
	b, err := json.Marshal(l)
	if err != nil {
		t.Fatal(err)
	}
	var want, got map[string]any
	if err := json.Unmarshal([]byte(older), &want); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(b, &got); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %s, want %s", b, older)
	}
}
