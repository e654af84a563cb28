package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"kingbus/test/kit/need"
	"kingbus/test/kit/seed"
)

// delayed is the copy of kingbus with random delays: see test/delay.
const delayed = "bin/kingbus-delayed"

// fuzzLimit ends a fuzz test as Ctrl-C does. The end of -fuzztime has a race in Go 1.26, with which a test that has
// found nothing fails with "context deadline exceeded".
const fuzzLimit = "timeout --foreground --preserve-status --signal=INT 20"

// kind is one kind of work of a soak.
type kind struct {
	name  string
	jobs  []job
	once  bool // a second run would show nothing new
	done  int
	spent time.Duration
}

// soak first runs all that CI omits. Then it runs jobs until its time is over. It shares the time equally
// between the kinds of work, and takes the jobs of a kind in random order. A failure does not end it.
func soak(ctx context.Context, r *runner) error {
	if os.Geteuid() != 0 {
		return errors.New("a soak needs root")
	}
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	if !r.run(ctx, firstPass(allPackages)) ||
		!r.run(ctx, job{label: "build " + delayed, command: []string{"go", "run", "./test/delay", delayed}}) {
		return nil
	}
	if !r.random {
		r.runAll(ctx, planRepetitions(r.results))
		for _, target := range []string{"release-check", "deb-check", "rpm-check", "docs-check", "machines-check"} {
			r.run(ctx, job{label: "make " + target, command: []string{"make", target}})
		}
	}
	kinds := planSoak(r.results, dir+"/"+delayed)
	for _, k := range kinds {
		rand.Shuffle(len(k.jobs), func(a, b int) { k.jobs[a], k.jobs[b] = k.jobs[b], k.jobs[a] })
	}
	for end := time.Now().Add(r.soak); time.Now().Before(end) && ctx.Err() == nil; {
		k, began := nextKind(kinds), time.Now()
		r.run(ctx, k.jobs[k.done%len(k.jobs)])
		k.done++
		k.spent += time.Since(began)
	}
	for _, k := range kinds {
		fmt.Fprintf(r.out, "%s: %d runs of %d jobs in %s\n", k.name, k.done, len(k.jobs), k.spent.Round(time.Second))
	}
	return nil
}

// nextKind returns the kind that has had the least time, and has work left.
func nextKind(kinds []*kind) (next *kind) {
	for _, k := range kinds {
		if len(k.jobs) > 0 && (!k.once || k.done < len(k.jobs)) && (next == nil || k.spent < next.spent) {
			next = k
		}
	}
	return next
}

// planRepetitions returns the jobs with the seeds, versions, releases and race checks that CI omits. A test may
// skip before it calls need.More, so they also have all tests that the first pass has skipped or shortened.
func planRepetitions(r *results) []job {
	model := job{label: need.TierSoak, env: []string{need.Variable + "=" + need.TierSoak}}
	more := plan(r, model, func(id testID, t *test) bool {
		return id == id.top() && (t.incomplete() || t.below[need.AttrMore])
	})
	race := plan(r, job{label: "race", race: true}, func(id testID, t *test) bool {
		return id == id.top() && t.needs[need.AttrRaceInSoak]
	})
	return slices.Concat(more, race, planVersions(r, olderVersions[1:], nil, need.AttrEachVersion),
		planVersions(r, olderVersions, nil, need.AttrMoreVersions))
}

func planSoak(r *results, binary string) []*kind {
	newSeeds := seed.Variable + "=random"
	// The first pass shows a seed only if the test takes it before it skips.
	seeded := plan(r, job{label: "new seed", env: []string{newSeeds}}, func(id testID, t *test) bool {
		return id == id.top() && t.below[need.AttrSeed]
	})
	delays := plan(r, job{label: "delays", env: []string{newSeeds, "KINGBUS_TEST_BINARY=" + binary}},
		func(id testID, _ *test) bool { return id == id.top() && strings.Contains(id.pkg, "/test/e2e/") })
	var fuzz []job
	for _, id := range r.sorted() {
		if id == id.top() && strings.HasPrefix(id.name, "Fuzz") {
			fuzz = append(fuzz, job{label: id.name, pkg: id.pkg, tests: []string{id.name},
				flags: []string{"-fuzz", pattern([]string{id.name}), "-exec", fuzzLimit, "-fuzzminimizetime=5s"}})
		}
	}
	return []*kind{
		{name: "new seeds", jobs: singles(seeded)},
		{name: "fuzzing", jobs: fuzz},
		{name: "random delays", jobs: singles(delays)},
		{name: "MySQL 8.0 and 8.4", jobs: singles(planVersions(r, olderVersions, regexp.MustCompile("."))), once: true},
	}
}

// singles returns a job for each test, so that no job holds the soak for long.
func singles(jobs []job) (each []job) {
	for _, j := range jobs {
		for _, name := range j.tests {
			single := j
			single.tests, single.label = []string{name}, j.label+": "+name
			each = append(each, single)
		}
	}
	return each
}
