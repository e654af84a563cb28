package verdict

import (
	"strings"
	"testing"
	"time"
)

func TestLastResort(t *testing.T) {
	const why = "kingbus gives the source five minutes to return, because r1 may have wrong rows in d.t"
	const waits, ready = "NOT AUTOMATIC: " + why + "; the failover begins in 4m0s", "automatic, to r1"
	for name, tc := range map[string]struct {
		change func(*Facts)
		want   string
	}{
		"crash":          {func(*Facts) {}, waits},
		"normal stop":    {func(f *Facts) { f.Ending = EndRead }, waits},
		"unfit, too":     {func(f *Facts) { f.NoCandidate = "r1: why" }, waits},
		"beforehand":     {func(f *Facts) { f.Ending, f.Linked = EndUnknown, true }, ready + "; after a crash, " + why},
		"too long ago":   {func(f *Facts) { f.Ended = ReturnTime }, ready},
		"vanished":       {func(f *Facts) { f.Ending = EndUnknown }, ready},
		"short binlog":   {func(f *Facts) { f.Short = true }, ready},
		"better replica": {func(f *Facts) { f.LastResort = "" }, ready},
		"accepted":       {func(f *Facts) { f.AcceptLoss = true }, ready},
		"after-crash":    {func(f *Facts) { f.AcceptCrash = true }, ready},
		"manual":         {func(f *Facts) { f.Auto = false }, "manual, to r1"},
		"no replica":     {func(f *Facts) { f.Candidate, f.NoCandidate = "", "why" }, "NOT AUTOMATIC: why"},
	} {
		f := Facts{
			Auto: true, Managed: true, Witnessed: true, Candidate: "r1", Guarantee: &Guarantee{SemiSync: true},
			Ending: EndCrash, Ended: time.Minute, LastResort: "r1 may have wrong rows in d.t", Backlog: &Backlog{},
		}
		tc.change(&f)
		s := Summarize(f, Situation{})
		if s.Failover.Text != tc.want || s.Failover.DespiteLoss {
			t.Errorf("%s: got %+v, want %q", name, s.Failover, tc.want)
		}
		if tc.want == waits && (!strings.HasPrefix(s.Writes.Next, "start the source") || s.Writes.Command != "") {
			t.Errorf("%s: got %+v", name, s.Writes)
		}
		if f.Linked && *s.Failover.Estimate.Seconds != ReturnTime.Seconds() {
			t.Errorf("%s: the estimate is %q", name, s.Failover.Estimate.Text)
		}
	}
}
