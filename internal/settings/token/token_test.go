package token

import (
	"encoding/json"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
	"kingbus/test/kit/formattest"
)

// TestRecords: the types that other releases read have the fields of the recorded data formats.
func TestRecords(t *testing.T) {
	formattest.Check[record](t, formats.Setting, formats.TokenPrefix)
	formattest.Check[Sharing](t, formats.Setting, formats.SharedTokensKey)
}

// TestUnreadable: a value from a later release may be a restriction, so it gives no access.
func TestUnreadable(t *testing.T) {
	table := tableOf(meta.Settings{Values: map[string]json.RawMessage{
		formats.SharedTokensKey:   []byte(`"later"`),
		formats.TokenPrefix + "a": []byte(`{"name":"a","hash":"` + HashOf("a").text() + `","later":1}`),
	}})
	if _, found := table.Find(HashOf("a")); found || table.Sharing != SharingOff {
		t.Errorf("%+v", table)
	}
}
