package operations

import (
	"cmp"
	"flag"
	"os"
	"regexp"
	"slices"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
)

var (
	rounds = flag.Int("rounds", 0, "number of rounds; 0: a few with the fixed seed, and 25 with another seed")
	first  = flag.Int("first-round", 1, "number of the first round; each round has a seed of its own")
	only   = flag.String("faults", "", "run only the rounds whose description matches this regular expression")
)

const soakRounds = 25

// fixedRounds select the rounds for the fixed seed. The first four would have no failover.
var fixedRounds = []string{
	`^strict.*; SIGSTOP at the leader, then full connection pool.*operator`,
	`^no semi-sync; SIGSTOP at the source, then SIGKILL at the leader.*operator repairs`,
	`^strict.*; dead proxy at the source, then SIGTERM at the source.*operator acts`,
	`^strict.*; SIGKILL at the source, then SIGKILL at the leader.*operator`,
	// The new leader loses its majority while it repeats acknowledgements as dump requests.
	`^strict.*; SIGKILL at the leader, then SIGKILL at the second follower after [45]\d\dms; repair after 1\.`,
}

func TestMySQL(t *testing.T)   { soak(t, mysqltest.MySQL97) }
func TestMariaDB(t *testing.T) { soak(t, mysqltest.MariaDB118) }

func soak(t *testing.T, flavour mysqltest.Flavour) {
	rig.Declare(t)
	need.Root(t)
	t.Parallel()
	base := seed.Of(t)
	patterns := slices.Repeat([]string{*only}, cmp.Or(*rounds, soakRounds))
	if os.Getenv(seed.Variable) == "" && *rounds == 0 && *only == "" {
		patterns = fixedRounds
	}
	plans := drawPlans(t, base, patterns)
	x := newInstallation(t, flavour, base)
	total := newSummary()
	t.Cleanup(func() { t.Logf("%s, seed %d: %s", x, base, total) })
	for _, p := range plans {
		r := &round{installation: x, plan: p, total: total}
		r.run()
		if t.Failed() {
			return
		}
	}
}

// drawPlans returns a plan for each pattern: that of the next round whose description matches.
func drawPlans(t *testing.T, base uint64, patterns []string) (plans []plan) {
	const patience = 100_000
	number := *first
	for _, pattern := range patterns {
		wanted, err := regexp.Compile(pattern)
		if err != nil {
			t.Fatalf("-faults: %v", err)
		}
		p := drawPlan(base, number)
		for !wanted.MatchString(p.String()) {
			if p = drawPlan(base, p.number+1); p.number > number+patience {
				t.Fatalf("%q matches no description such as %q", pattern, p)
			}
		}
		plans, number = append(plans, p), p.number+1
	}
	return plans
}
