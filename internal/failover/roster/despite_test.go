package roster

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestCheckDespite(t *testing.T) {
	hook := []string{HookCode}
	for i, sw := range []Switch{
		{To: "r1", Failover: true, Despite: hook}, // only this one is valid
		{Failover: true, Despite: hook},
		{To: "r1", Despite: hook},
		{To: "r1", Failover: true, Promoted: true, Despite: hook},
		{To: "r1", Failover: true, Despite: []string{"replication_filter"}},
	} {
		if err := sw.CheckDespite(); (err == nil) != (i == 0) {
			t.Errorf("%+v: %v", sw, err)
		}
	}
}

// TestTerms: the terms count for one switch, and the refusal of an older leader says that it has ignored them.
func TestTerms(t *testing.T) {
	for step, older := range map[Step]bool{StepCheck: true, StepFailed: false} {
		values := map[string]json.RawMessage{}
		(&Switch{ID: 7, Step: step, Despite: []string{HookCode}}).putTerms(values)
		same, next := Switch{ID: 7, Step: StepFailed}, Switch{ID: 8}
		same.ReadTerms(values[TermsKey])
		next.ReadTerms(values[TermsKey])
		if !same.Overrules(HookCode) || next.Overrules(HookCode) || strings.Contains(same.Error, "older") != older {
			t.Errorf("terms last written in the step %s: %+v, and then %+v", step, same, next)
		}
	}
}
