package main

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"kingbus/test/kit/need"
)

// job is one run of `go test`, or of another command.
type job struct {
	label   string   // of its pass
	pkg     string   // a package, or patterns with spaces between them
	tests   []string // empty: all
	flags   []string
	env     []string
	race    bool
	servers int      // number of its tests that start servers
	command []string // runs instead of `go test`

	simulation bool // its tests run in virtual time, so the job can leave the CPUs to others
}

// The packages of a first pass. smokePackages omits the tests of our test tools, and the end-to-end packages, which
// would be compiled with a browser's driver only to skip their tests.
const (
	allPackages   = "./..."
	smokePackages = "./cmd/kingbus/... ./docs/... ./internal/... ./packaging/... ./test/smoke/..."
)

// firstPass runs packages in a fast tier. It has no -count=1, so Go repeats only the packages that have changed. With
// a larger heap, the compiler and the simulations spend less time on garbage collection.
func firstPass(packages ...string) job {
	return job{
		pkg: strings.Join(packages, " "),
		env: []string{need.Variable + "=" + need.TierSmoke, "GOGC=400", "GOMEMLIMIT=2GiB"},
	}
}

// pattern returns the value of -run for tests and subtests.
func pattern(names []string) string {
	each := make([]string, len(names))
	for i, name := range names {
		each[i] = "^" + strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^") + "$"
	}
	return strings.Join(each, "|")
}

// plan returns a job like the model for each package that has selected tests, and another one for its simulations.
// The jobs run in the tier all, unless the model names another one.
func plan(r *results, model job, selected func(testID, *test) bool) []job {
	type key struct {
		pkg        string
		simulation bool
	}
	jobs := map[key]job{}
	for _, id := range r.sorted() {
		t := r.tests[id]
		if !selected(id, t) {
			continue
		}
		k := key{id.pkg, t.needs[need.AttrSimulation]}
		j, ok := jobs[k]
		if !ok {
			j = model
			j.pkg, j.simulation = k.pkg, k.simulation
			j.flags = append([]string{"-count=1"}, model.flags...)
			j.env = append([]string{need.Variable + "=" + need.TierAll}, model.env...)
		}
		j.tests = append(j.tests, id.name)
		if r.tests[id.top()].below[need.AttrServers] {
			j.servers++
		}
		jobs[k] = j
	}
	return slices.SortedFunc(maps.Values(jobs), func(a, b job) int {
		return cmp.Or(
			cmp.Compare(b.servers, a.servers),
			cmp.Compare(len(b.tests), len(a.tests)),
			cmp.Compare(a.pkg, b.pkg),
			slices.Compare(a.tests, b.tests),
		)
	})
}

// planUnraced returns the jobs of the first pass for the tests that have declined the race detector. It forgets their
// skips, because only those jobs can show whether the fast tier runs them whole.
func planUnraced(r *results, raced []string) (jobs []job) {
	tests := map[string][]string{}
	for _, id := range r.sorted() {
		if t := r.tests[id]; id == id.top() && slices.Contains(raced, id.pkg) && t.declinesRace() {
			tests[id.pkg], t.skippedBelow = append(tests[id.pkg], id.name), false
		}
	}
	for _, pkg := range slices.Sorted(maps.Keys(tests)) {
		j := firstPass(pkg)
		j.tests = tests[pkg]
		jobs = append(jobs, j)
	}
	return jobs
}

// planRest returns the jobs for the tests that the first pass has skipped or shortened. In the raced packages, a test
// runs with the race detector, unless it declares otherwise.
func planRest(r *results, raced []string) []job {
	plain := plan(r, job{label: "all"}, func(id testID, t *test) bool {
		return id == id.top() && t.incomplete() && (t.declinesRace() || !slices.Contains(raced, id.pkg))
	})
	race := plan(r, job{label: "race", race: true}, func(id testID, t *test) bool {
		return id == id.top() && t.incomplete() && slices.Contains(raced, id.pkg) &&
			!t.needs[need.AttrNoRace] && !t.needs[need.AttrRaceInSoak]
	})
	return append(plain, race...)
}

// olderVersions are the versions of MySQL that can replace the default one. CI runs only the first, which
// differs most.
var olderVersions = []string{"mysql-8.0", "mysql-8.4"}

// planVersions returns the jobs with older versions of MySQL. They run the tests with one of the attributes, or
// all tests with servers that match a regexp.
func planVersions(r *results, versions []string, match *regexp.Regexp, attributes ...string) (jobs []job) {
	for _, version := range versions {
		model := job{label: version, env: []string{"KINGBUS_TEST_MYSQLD=" + version}}
		jobs = append(jobs, plan(r, model, func(id testID, t *test) bool {
			if match == nil {
				return slices.ContainsFunc(attributes, func(a string) bool { return t.needs[a] })
			}
			return id == id.top() && t.below[need.AttrServers] && match.MatchString(id.name)
		})...)
	}
	return jobs
}
