package verdict

import (
	"strings"
	"testing"
	"time"
)

// TestStallObstacles: each condition alone prevents the failover, although the operator accepts a loss.
func TestStallObstacles(t *testing.T) {
	for want, change := range map[string]func(*Facts){
		"once a commit has hung for 1m": func(*Facts) {},
		"still answers":                 func(f *Facts) { f.Stall.Limit = 0 },
		"MariaDB":                       func(f *Facts) { f.MariaDB = true },
		"strict":                        func(f *Facts) { f.Guarantee = nil },
		"strict semi-sync":              func(f *Facts) { f.Guarantee.Bypasses = []string{"a timeout"} },
		"needs strict":                  func(f *Facts) { f.Guarantee.Risks = []string{"a filter"} },
		"cannot tell":                   func(f *Facts) { f.Linked = false },
		"all confirmed commits":         func(f *Facts) { f.Ending = EndShutdown },
		"two voters":                    func(f *Facts) { f.Stall.Seen = false },
		"next disk":                     func(f *Facts) { f.Stall.Repeated = true },
		"needs a replica":               func(f *Facts) { f.Backlog = nil },
		"applied everything":            func(f *Facts) { f.Backlog.Transactions = 1 },
		"paused":                        func(f *Facts) { f.Pause = time.Hour },
		"emergency":                     func(f *Facts) { f.Emergency = true },
	} {
		f := Facts{
			Auto: true, AcceptLoss: true, Managed: true, Linked: true, Stalled: true, Candidate: "db2",
			Guarantee: &Guarantee{SemiSync: true}, Backlog: &Backlog{}, Stall: Stall{Limit: time.Minute, Seen: true},
		}
		change(&f)
		v := Of(f).Failover
		if !strings.Contains(v.Text, want) || (v.Code == FailoverReady) != strings.HasPrefix(want, "once") {
			t.Errorf("got %+v, want %q", v, want)
		}
	}
}
