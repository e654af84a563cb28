package operations

import (
	"cmp"
	"flag"
	"os"
	"regexp"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
)

var (
	rounds = flag.Int("rounds", 0, "number of rounds; 0: a few with the fixed seed, and more with another seed")
	first  = flag.Int("first-round", 1, "number of the first round; each round has a seed of its own")
	only   = flag.String("faults", "", "run only the rounds whose description matches this regular expression")
)

// The default numbers of rounds.
const (
	fixedRounds = 4
	soakRounds  = 25
)

func TestMySQL(t *testing.T)   { soak(t, mysqltest.MySQL97) }
func TestMariaDB(t *testing.T) { soak(t, mysqltest.MariaDB118) }

func soak(t *testing.T, flavour mysqltest.Flavour) {
	rig.Declare(t)
	need.Root(t)
	t.Parallel()
	count := cmp.Or(*rounds, soakRounds)
	if os.Getenv(seed.Variable) == "" {
		count = cmp.Or(*rounds, fixedRounds)
	}
	base := seed.Of(t)
	plans := drawPlans(t, base, count)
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

// drawPlans returns the plans of the rounds that the flags select.
func drawPlans(t *testing.T, base uint64, count int) (plans []plan) {
	wanted, err := regexp.Compile(*only)
	if err != nil {
		t.Fatalf("-faults: %v", err)
	}
	const patience = 100_000
	for number := *first; len(plans) < count; number++ {
		if p := drawPlan(base, number); wanted.MatchString(p.String()) {
			plans = append(plans, p)
		} else if len(plans) == 0 && number > *first+patience {
			t.Fatalf("-faults matches no description such as %q", p)
		}
	}
	return plans
}
