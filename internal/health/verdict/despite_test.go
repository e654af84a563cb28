package verdict

import (
	"fmt"
	"strings"
	"testing"
)

// TestUnacceptedLoss: each command in a verdict has the flag exactly if the failover would be refused without it.
func TestUnacceptedLoss(t *testing.T) {
	strict := &Guarantee{SemiSync: true}
	r := []string{"r"}
	off := &Guarantee{Risks: []string{"off"}, Bypasses: []string{"off"}}
	for name, tc := range map[string]struct {
		Facts
		refused bool
	}{
		"a power loss":         {Facts{Guarantee: strict}, false},
		"a crash":              {Facts{Guarantee: strict, Ending: EndCrash}, false},
		"a crash of a MariaDB": {Facts{Guarantee: strict, Ending: EndCrash, MariaDB: true}, false},
		"a shutdown, read":     {Facts{Guarantee: strict, Ending: EndRead}, false},
		"codes of their own":   {Facts{Guarantee: strict, Differing: r, CrashedRelaxed: r}, false},
		"suspect tables":       {Facts{Guarantee: strict, Ending: EndCrash, Suspect: []string{"r"}}, false},
		"a shutdown":           {Facts{Guarantee: strict, Ending: EndShutdown, Auto: true}, true},
		"unwatched":            {Facts{Guarantee: strict, Unwatched: true, Auto: true}, true},
		"unwatched, relaxed":   {Facts{Guarantee: strict, Unwatched: true, Relaxed: []string{"r"}}, true},
		"an emergency":         {Facts{Guarantee: strict, Emergency: true, Auto: true, AcceptLoss: true}, true},
		"asynchronous":         {Facts{Guarantee: off, Ending: EndCrash, Auto: true}, true},
		"asynchronous, manual": {Facts{Guarantee: off, Ending: EndCrash, AcceptLoss: true}, true},
		"stalled":              {Facts{Guarantee: off, Linked: true, Stalled: true}, true},
		"after-crash":          {Facts{Guarantee: off, Ending: EndCrash, Auto: true, AcceptCrash: true}, false},
		"after-crash, silent":  {Facts{Guarantee: off, Auto: true, AcceptCrash: true}, true},
		"true":                 {Facts{Guarantee: off, Auto: true, AcceptLoss: true}, false},
	} {
		tc.Managed, tc.Candidate = true, "r"
		s := Summarize(tc.Facts, Situation{})
		said := fmt.Sprintf("%s %s %s", s.Writes.Next, s.Writes.Command, s.Failover.Next)
		commands, flags := strings.Count(said, "kingbus failover"), strings.Count(said, "--despite loss`")
		if (tc.UnacceptedLoss() != "") != tc.refused || s.Failover.DespiteLoss != tc.refused ||
			tc.refused && (flags != commands || flags == 0 && tc.Ending != EndUnknown) || !tc.refused && flags > 0 {
			t.Errorf("%s: the refusal is %q, and the advice %q", name, tc.UnacceptedLoss(), said)
		}
	}
}

// TestAdviceForBypass: the advice names after-crash only if that helps, and never true.
func TestAdviceForBypass(t *testing.T) {
	for want, f := range map[string]Facts{
		"`kingbus config set failover-accept-loss=after-crash`": {Witnessed: true},
		"change that at the source":                             {Witnessed: true, AcceptCrash: true},
	} {
		f.Auto, f.Managed, f.Linked, f.Guarantee = true, true, true, &Guarantee{Bypasses: []string{"off"}}
		next := Of(f).Failover.Next
		if !strings.Contains(next, want) || strings.Contains(next, "=true") ||
			strings.Contains(next, "config set") == f.AcceptCrash {
			t.Errorf("got %q, want %q", next, want)
		}
	}
}
