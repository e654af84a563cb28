package past

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/seed"
)

var (
	alone  = flag.Bool("alone", false, "run each trait alone")
	pairs  = flag.Int("pairs", 0, "run this many random pairs of traits")
	listed = flag.String("cases", "", "run these cases, such as myisam@both,delay@replica+ansi@both")
)

// selected reports whether flags select the cases.
func selected() bool { return *listed != "" || *pairs > 0 || *alone }

// soakPairs is the number of pairs with a new seed and without flags.
const soakPairs = 10

func TestMySQL(t *testing.T) {
	runCases(t, mysqltest.MySQL84, "binlog-do-db@source+myisam@both,no-persisted-load@replica,"+
		"prepared-xa@source+select-limit@both+other-grants@source+few-connections@replica,missing-account@replica")
}

func TestMariaDB(t *testing.T) {
	runCases(t, mysqltest.MariaDB118, "binlog-ignore-db@both+no-autocommit@both+role@source")
}

func runCases(t *testing.T, flavour mysqltest.Flavour, fixed string) {
	rig.Declare(t)
	t.Parallel()
	eachCase(t, flavour, dialect{flavour.MariaDB()}.traits(), fixed, func(x *site) {
		x.setUp(flavour)
		x.run()
	})
}

// eachCase runs the cases that the flags select, or else the fixed ones.
func eachCase(t *testing.T, flavour mysqltest.Flavour, all []trait, fixed string, test func(*site)) {
	var mu sync.Mutex
	outcomes := map[string][]string{}
	t.Cleanup(func() { t.Logf("%s: %s", flavour, summary(outcomes)) })
	for _, p := range choose(t, all, fixed) {
		t.Run(p.String(), func(t *testing.T) {
			t.Parallel()
			x := &site{t: t, past: p, dialect: dialect{flavour.MariaDB()}, exempt: map[string]bool{}}
			t.Cleanup(func() {
				outcome := strings.Join(x.outcome, ", ")
				if t.Failed() {
					outcome = "FAILED after [" + outcome + "]"
				}
				mu.Lock()
				defer mu.Unlock()
				outcomes[outcome] = append(outcomes[outcome], p.String())
			})
			test(x)
		})
	}
}

func choose(t *testing.T, all []trait, fixed string) (cases []past) {
	names, count := *listed, *pairs
	switch {
	case selected():
	case os.Getenv(seed.Variable) == "":
		names = fixed
	default:
		count = soakPairs
	}
	var singles, doubles []past
	for i, a := range all {
		singles = append(singles, past{a})
		for _, b := range all[i+1:] {
			if a.goesWith(b) {
				doubles = append(doubles, past{a, b})
			}
		}
	}
	if *alone {
		cases = singles
	}
	for _, i := range seed.Rand(t).Perm(len(doubles))[:min(max(count, 0), len(doubles))] {
		cases = append(cases, doubles[i])
	}
	for name := range strings.FieldsFuncSeq(names, func(r rune) bool { return r == ',' }) {
		var p past
		for part := range strings.SplitSeq(name, "+") {
			i := slices.IndexFunc(all, func(tr trait) bool { return tr.String() == part })
			if i < 0 {
				t.Fatalf("-cases: this flavour has no trait %q, only %s", part, all)
			}
			p = append(p, all[i])
		}
		cases = append(cases, p)
	}
	return cases
}

// summary lists the cases by their outcome.
func summary(outcomes map[string][]string) string {
	var lines strings.Builder
	total := 0
	for _, outcome := range slices.Sorted(maps.Keys(outcomes)) {
		cases := slices.Sorted(slices.Values(outcomes[outcome]))
		total += len(cases)
		fmt.Fprintf(&lines, "\n%4d  %s\n        %s", len(cases), outcome, strings.Join(cases, ","))
	}
	return fmt.Sprintf("%d cases%s", total, &lines)
}
