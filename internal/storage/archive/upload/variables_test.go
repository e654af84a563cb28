package upload

import (
	"maps"
	"testing"

	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/stream"
)

// TestArchivedVariables: the state has what a recovered cluster must not guess. It is not encrypted, so it has
// nothing else.
func TestArchivedVariables(t *testing.T) {
	want := map[string]string{
		"lower_case_table_names": "1",
		"log_slave_updates":      "ON",
		"character_set_server":   "latin1",
	}
	st := stream.Status{Transactions: 1}
	st.Source.Variables = maps.Clone(want)
	st.Source.Variables["init_connect"] = "private"
	if got := stateOf(st, meta.Settings{}).Variables; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
