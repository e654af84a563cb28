package operations

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
)

var (
	rounds = flag.Int("rounds", 0, "number of rounds; 0: the fixed rounds without a seed, and 25 with a seed")
	first  = flag.Int("first-round", 1, "number of the first round; each round has a seed of its own")
	only   = flag.String("faults", "", "run only the rounds whose description matches this regular expression")
	fixed  = flag.Int("fixed-round", 0, "run only this one of the fixed rounds")
)

const soakRounds = 25

// fixedRounds run without a seed. They have each kind of work, at a moment at which it can do harm.
var fixedRounds = []plan{
	{
		event: twoFaults, semiSync: strict, faults: [2]fault{{sigstop, leader}, {fullPool, source}},
		work: []work{timeouts},
	},
	{
		event: twoFaults, semiSync: async, faults: [2]fault{{sigstop, source}, {sigkill, leader}}, gap: slowPace,
		work: []work{slowKiller},
	},
	{
		event: twoFaults, semiSync: strict, faults: [2]fault{{proxyDies, source}, {sigterm, source}}, gap: slowPace,
		acts: true, work: []work{readLock}, allReplicas: true,
	},
	{
		event: twoFaults, semiSync: strict, faults: [2]fault{{sigkill, source}, {sigkill, leader}}, gap: slowPace,
		work: []work{backupLock, longRead, ddl}, allReplicas: true,
	},
	{ // The new leader loses its majority while it repeats acknowledgements as dump requests.
		event: twoFaults, semiSync: strict, faults: [2]fault{{sigkill, leader}, {sigkill, follower2}},
		gap: 500 * time.Millisecond, brief: true, duration: 1500 * time.Millisecond, work: []work{idleKiller},
	},
	{event: rolling, semiSync: strict, stops: []step{{at: follower1}, {at: leader}}, work: []work{accounts}},
	{
		event: reboot, semiSync: strict, duration: 3 * time.Second,
		stops: []step{
			{at: follower1}, {at: follower2}, {leader, time.Second}, {at: source}, {at: replica}, {at: otherReplica},
		},
		starts: []step{{at: leader}, {at: follower1}, {at: follower2}, {at: replica}, {at: otherReplica}, {at: source}},
	},
}

func runsFixedRounds() bool { return os.Getenv(seed.Variable) == "" && *rounds == 0 && *only == "" }

// repeatCommand returns how to run one round alone.
func repeatCommand(t *testing.T, number int) string {
	if runsFixedRounds() {
		return fmt.Sprintf("set no seed, and add -fixed-round=%d", number)
	}
	return fmt.Sprintf("%s -first-round=%d -rounds=1", seed.Command(t, seed.Of(t)), number)
}

func TestMySQL(t *testing.T)   { soak(t, mysqltest.MySQL97) }
func TestMariaDB(t *testing.T) { soak(t, mysqltest.MariaDB118, 2, 3, 5, 6, 7) }

// soak runs the rounds. It leaves the fixed rounds with some numbers to `make soak`.
func soak(t *testing.T, flavour mysqltest.Flavour, repetitions ...int) {
	rig.Declare(t)
	need.Root(t)
	t.Parallel()
	base := seed.Of(t)
	plans := plansOf(t, base, need.More(t, repetitions, nil))
	x := newInstallation(t, flavour, base)
	total := newSummary(&x.done)
	t.Cleanup(func() { t.Logf("%s, seed %d: %s", x, base, total) })
	for _, p := range plans {
		r := &round{installation: x, plan: p, total: total}
		r.run()
		if t.Failed() {
			return
		}
	}
	(&round{installation: x, total: total}).blockNode()
}

// plansOf returns the plans that the flags select.
func plansOf(t *testing.T, base uint64, omitted []int) (plans []plan) {
	if runsFixedRounds() {
		for i, p := range fixedRounds {
			if p.number = i + 1; *fixed == 0 && !slices.Contains(omitted, p.number) || *fixed == p.number {
				plans = append(plans, p)
			}
		}
		return plans
	}
	const patience = 100_000
	wanted, err := regexp.Compile(*only)
	if err != nil {
		t.Fatalf("-faults: %v", err)
	}
	number := *first
	for range cmp.Or(*rounds, soakRounds) {
		p := drawPlan(base, number)
		for !wanted.MatchString(p.String()) {
			if p = drawPlan(base, p.number+1); p.number > number+patience {
				t.Fatalf("%q matches no description such as %q", *only, p)
			}
		}
		plans, number = append(plans, p), p.number+1
	}
	return plans
}
