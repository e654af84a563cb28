package roster

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
)

func TestCheckDespite(t *testing.T) {
	hook, differs := []string{HookCode}, []string{"rows_differ"}
	for valid, switches := range map[bool][]Switch{
		true: {
			{To: "r1", Failover: true, Despite: hook},
			{Failover: true, Despite: []string{"loss", "rows_differ"}},
			{To: "r1", Despite: []string{"rows_differ", "other_settings", "suspect_tables"}},
		},
		false: {
			{To: "r1", Despite: hook},
			{To: "r1", Despite: []string{"loss"}},
			{To: "r1", Despite: []string{"errant_transactions"}},
			{To: "r1", Promoted: true, Despite: differs},
			{To: "r1", Failover: true, Despite: []string{"replication_filter"}},
		},
	} {
		for _, sw := range switches {
			if err := sw.CheckDespite(); (err == nil) != valid {
				t.Errorf("%+v: %v", sw, err)
			}
		}
	}
}

// TestOffer: the command keeps what the operator has given, and is missing if one code cannot be overruled.
func TestOffer(t *testing.T) {
	for want, tc := range map[string]struct {
		Switch
		code string
	}{
		"failover --despite loss`": {Switch{Failover: true, Seconds: 60}, "loss"},
		"failover r1 --despite hook,loss --force`": {
			Switch{To: "r1", Failover: true, Force: true, Despite: []string{"loss"}}, HookCode,
		},
		"switchover r1 --despite rows_differ --older --lock-out --timeout 30s`": {
			Switch{To: "r1", Older: true, LockOut: true, Seconds: 30}, "rows_differ",
		},
		"": {Switch{To: "r1"}, "replication"},
	} {
		_, got, _ := strings.Cut(tc.Offer(errors.New("no"), tc.To, tc.code).Error(), "`kingbus ")
		if !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestTerms: the terms count for one switch.
func TestTerms(t *testing.T) {
	for _, step := range []Step{StepCheck, StepFailed} {
		values := map[string]json.RawMessage{}
		(&Switch{ID: 7, Step: step, Despite: []string{HookCode}}).putTerms(values)
		same, next := Switch{ID: 7, Step: StepFailed}, Switch{ID: 8}
		same.ReadTerms(values[TermsKey])
		next.ReadTerms(values[TermsKey])
		if !same.Overrules(HookCode) || next.Overrules(HookCode) {
			t.Errorf("terms last written in the step %s: %+v, and then %+v", step, same, next)
		}
	}
}
