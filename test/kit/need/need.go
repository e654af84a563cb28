// Package need lets a test declare what it needs. The declarations decide in which tier the test
// runs, so that no list of tests exists anywhere else.
//
// The environment variable KINGBUS_TEST_TIER selects the tier:
//
//	(not set)  tests that need only Go
//	smoke      the same, and the smoke test
//	all        all tests
//	soak       all tests, with further seeds, server versions and earlier releases
//
// Each declaration is an attribute of the test. test/tier reads the attributes to plan
// `make test-all`. A declaration that skips the test ends it, so call NoRace, RaceInSoak,
// Simulation and EachVersion first.
package need

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
)

// Variable is the environment variable that selects the tier.
const Variable = "KINGBUS_TEST_TIER"

// The values of Variable.
const (
	TierSmoke = "smoke"
	TierAll   = "all"
	TierSoak  = "soak"
)

// Attribute is the key of the test attributes that this package sets.
const Attribute = "needs"

// The values of Attribute.
const (
	AttrServers      = "servers"
	AttrLong         = "long"
	AttrMore         = "more"
	AttrNoRace       = "no-race"
	AttrRaceInSoak   = "race-in-soak"
	AttrEachVersion  = "each-version"
	AttrMoreVersions = "more-versions"
	AttrSeed         = "seed"
	AttrSimulation   = "simulation"
)

// Started is the key of the attribute that a test gets for each database server that it launches.
const Started = "started"

// smokeTests has the names of the tests that have called Smoke.
var smokeTests sync.Map

func tier(t testing.TB) string {
	t.Helper()
	value := os.Getenv(Variable)
	if value != "" && value != TierSmoke && value != TierAll && value != TierSoak {
		t.Fatalf("%s=%q: use %s, %s or %s, or leave it empty", Variable, value, TierSmoke, TierAll, TierSoak)
	}
	return value
}

// fast reports whether the tier is one of those before TierAll.
func fast(t testing.TB) bool {
	t.Helper()
	return tier(t) == "" || tier(t) == TierSmoke
}

// all skips the test in the fast tiers.
func all(t testing.TB, what string) {
	t.Helper()
	top, _, _ := strings.Cut(t.Name(), "/")
	if _, admitted := smokeTests.Load(top); !admitted && fast(t) {
		t.Skipf("needs %s: run `make test-all`, or set %s=%s", what, Variable, TierAll)
	}
}

// Smoke declares a test of `make test`. The test may start servers.
func Smoke(t testing.TB) {
	t.Helper()
	if tier(t) == "" {
		t.Skipf("needs MySQL: run `make test`, or set %s=%s", Variable, TierSmoke)
	}
	smokeTests.Store(t.Name(), true)
}

// Servers declares that the test runs an external server or tool, which may have to be downloaded.
func Servers(t testing.TB) {
	t.Helper()
	t.Attr(Attribute, AttrServers)
	all(t, "an external server")
}

// Long declares that the test takes too long for `go test ./...`.
func Long(t testing.TB) {
	t.Helper()
	t.Attr(Attribute, AttrLong)
	all(t, "much time")
}

// Size returns full in `make test-all`, and short in the faster tiers. Use it for the number of
// rounds or the amount of data.
func Size[T any](t testing.TB, short, full T) T {
	t.Helper()
	t.Attr(Attribute, AttrLong)
	if fast(t) {
		return short
	}
	return full
}

// More returns more in `make soak`, and otherwise usual. Use it only for repetitions: further seeds, a
// second version of a server, an older release. CI must still run each feature once.
func More[T any](t testing.TB, usual, more T) T {
	t.Helper()
	t.Attr(Attribute, AttrMore)
	if tier(t) == TierSoak {
		return more
	}
	return usual
}

// NoRace declares that the test runs only without the race detector. The detector makes a test five
// to ten times as slow, and has nothing to watch if one goroutine computes or other processes work.
func NoRace(t testing.TB) {
	t.Helper()
	t.Attr(Attribute, AttrNoRace)
	if race {
		t.Skip("runs without the race detector")
	}
}

// RaceInSoak declares that only `make soak` runs the test with the race detector. Use it for a top-level
// test with much data or many cases, if shorter tests show the same goroutines to the detector.
func RaceInSoak(t testing.TB) {
	t.Helper()
	t.Attr(Attribute, AttrRaceInSoak)
	if race && fast(t) {
		t.Skipf("runs with the race detector only with %s=%s", Variable, TierAll)
	}
}

// Simulation declares that a long top-level test computes in virtual time. The full tier runs it at a low
// priority, so that it takes no CPU time from the tests with servers.
func Simulation(t testing.TB) {
	t.Helper()
	t.Attr(Attribute, AttrSimulation)
}

// EachVersion declares that the test depends on the version of MySQL. `make test-all` runs it with
// MySQL 8.0, too. `make soak` and `make versions` add MySQL 8.4.
func EachVersion(t testing.TB) {
	t.Helper()
	t.Attr(Attribute, AttrEachVersion)
}

// MoreVersions is EachVersion for a long test: only `make soak` and `make versions` repeat it.
func MoreVersions(t testing.TB) {
	t.Helper()
	t.Attr(Attribute, AttrMoreVersions)
}

// Root declares that the test needs the privileges of root.
func Root(t testing.TB) {
	t.Helper()
	all(t, "root")
	if os.Geteuid() != 0 {
		Lacks(t, "root")
	}
}

// Program declares that the test runs an installed program, and returns its path. The program must
// be in Tools, so that `make test-all` and CI know it.
func Program(t testing.TB, name string) string {
	t.Helper()
	tool, known := toolOf(name)
	if !known {
		t.Fatalf("add %s to need.Tools", name)
	}
	all(t, name)
	path, err := exec.LookPath(name)
	if err != nil || !tool.Installed() {
		Lacks(t, tool)
	}
	return path
}

// Lacks ends a test for which this machine lacks something. In CI the test fails, because CI must
// run all tests. Elsewhere it is skipped.
func Lacks(t testing.TB, what any) {
	t.Helper()
	message := fmt.Sprintf("this machine lacks %v", what)
	if os.Getenv("CI") != "" {
		t.Fatal(message)
	}
	t.Skip(message)
}
