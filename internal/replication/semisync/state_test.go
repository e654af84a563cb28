package semisync

import (
	"testing"

	"kingbus/internal/settings/acking"
)

// TestCodes: the status has a code beside each text. Programs compare both, so neither may change.
func TestCodes(t *testing.T) {
	for state, want := range map[State]Code{
		"off": "off",
		"kingbus acknowledges nothing until its replicas have all stored transactions": "deferred",
		"not known yet":                                                    "unknown",
		"the source waits for kingbus":                                     "waiting",
		"semi-sync is disabled at the source":                              "disabled",
		"the source has fallen back to asynchronous replication":           "asynchronous",
		"kingbus leaves the acknowledgements to the source's own replicas": "aside",
	} {
		r := &Replica{status: Status{State: state}, chain: newChain(acking.ChainSettings{})}
		if got := r.Status().Code; got != want {
			t.Errorf("%s: got code %q, want %q", state, got, want)
		}
	}
	for state, want := range map[ChainState]ChainCode{
		"nothing to acknowledge on this node":                                      "idle",
		"the quorum and the replicas":                                              "waits",
		"the quorum alone, since replicas took too long: until they keep up again": "degraded",
		"commits at the source hang until replicas have what waits":                "holds",
	} {
		if got := chainCodes[state]; got != want {
			t.Errorf("%s: got code %q, want %q", state, got, want)
		}
	}
}
