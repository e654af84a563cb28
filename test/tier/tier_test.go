package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/test/kit/need"
)

// play gives a runner the events of a job. A line is "ACTION TEST [VALUE]", and the test "-" is the package.
func play(r *runner, script string) {
	t := newTranscript(r, job{label: "race"})
	for line := range strings.Lines(strings.TrimSpace(script)) {
		f := append(strings.SplitN(strings.TrimSpace(line), " ", 3), "")
		t.add(fmt.Appendf(nil, `{"Action":%q,"Package":"p","Test":%q,"Key":%q,"Value":%q,"Output":%q}`,
			f[0], strings.TrimPrefix(f[1], "-"), need.Attribute, f[2], f[2]+"\n"))
	}
}

func newRunner() (*runner, *strings.Builder) {
	out := &strings.Builder{}
	return &runner{out: out, results: newResults()}, out
}

const firstEvents = `
	pass TestUnit
	attr TestServer servers
	skip TestServer
	attr TestPure no-race
	pass TestPure
	attr TestSeeds no-race
	attr TestSeeds more
	pass TestSeeds
	attr TestHeavy race-in-soak
	pass TestHeavy
	attr TestHuge race-in-soak
	attr TestHuge long
	skip TestHuge
	attr TestSized no-race
	attr TestSized long
	attr TestSized seed
	pass TestSized
	attr TestReal no-race
	attr TestReal/9.7 each-version
	attr TestReal/9.7 servers
	skip TestReal/9.7
	pass TestReal
	attr TestMixed/large no-race
	attr TestMixed/large long
	skip TestMixed/large
	pass TestMixed
	pass FuzzRead`

func describe(jobs []job) (lines []string) {
	for _, j := range jobs {
		lines = append(lines, j.label+": "+strings.Join(j.tests, " "))
	}
	return lines
}

func TestPlan(t *testing.T) {
	r, _ := newRunner()
	play(r, firstEvents)
	soak := planSoak(r.results, "")
	for _, c := range []struct {
		jobs []job
		want []string
	}{
		{planRest(r.results, []string{"p"}), []string{
			"all: TestHuge TestMixed TestReal TestSized", "race: TestMixed TestServer",
		}},
		{planRest(r.results, nil), []string{"all: TestHuge TestMixed TestReal TestServer TestSized"}},
		{planVersions(r.results, olderVersions, nil, need.AttrEachVersion), []string{
			"mysql-8.0: TestReal/9.7", "mysql-8.4: TestReal/9.7",
		}},
		{planVersions(r.results, olderVersions, nil, need.AttrMoreVersions), nil},
		{planVersions(r.results, olderVersions, regexp.MustCompile(".")), []string{
			"mysql-8.0: TestReal TestServer", "mysql-8.4: TestReal TestServer",
		}},
		{planRepetitions(r.results), []string{
			"soak: TestHuge TestMixed TestReal TestSeeds TestServer TestSized", "race: TestHeavy TestHuge",
			"mysql-8.4: TestReal/9.7",
		}},
		{soak[0].jobs, []string{"new seed: TestSized: TestSized"}},
		{soak[1].jobs, []string{"FuzzRead: FuzzRead"}},
	} {
		if got := describe(c.jobs); !slices.Equal(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
	if got, want := pattern([]string{"TestA", "TestB/9.7"}), `^TestA$|^TestB$/^9\.7$`; got != want {
		t.Errorf("pattern: got %s, want %s", got, want)
	}
}

// TestEachTestOnce: the tests that decline the race detector run without it, and again only if that run was incomplete.
func TestEachTestOnce(t *testing.T) {
	r, _ := newRunner()
	play(r, `pass TestUnit
		attr TestPure no-race
		skip TestPure
		attr TestHeavy race-in-soak
		skip TestHeavy
		attr TestReal no-race
		skip TestReal`)
	if jobs := planUnraced(r.results, []string{"other"}); len(jobs) > 0 {
		t.Errorf("a package that has run without the detector runs again: %q", describe(jobs))
	}
	raced := []string{"p"}
	jobs := planUnraced(r.results, raced)
	if got := describe(jobs); !slices.Equal(got, []string{": TestHeavy TestPure TestReal"}) || jobs[0].race {
		t.Errorf("without the detector: got %+v", jobs)
	}
	play(r, "pass TestHeavy\npass TestPure\nattr TestReal servers\nskip TestReal")
	if got := describe(planRest(r.results, raced)); !slices.Equal(got, []string{"all: TestReal"}) {
		t.Errorf("the rest: got %q", got)
	}
}

// TestSimulationsYield: simulations get a job of their own, and only that job has a lower priority.
func TestSimulationsYield(t *testing.T) {
	r, _ := newRunner()
	play(r, `attr TestModel simulation
		attr TestModel long
		skip TestModel
		attr TestReal servers
		skip TestReal`)
	var got []string
	for _, j := range planRest(r.results, nil) {
		got = append(got, r.command(t.Context(), j).Args[0]+" "+strings.Join(j.tests, " "))
	}
	if want := []string{"go TestReal", "nice TestModel"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestFirstPassIsCached: Go caches no result with -count or -exec, so `make test-all` would repeat `make test`.
func TestFirstPassIsCached(t *testing.T) {
	r, _ := newRunner()
	j := firstPass("p")
	j.race = true
	cmd := r.command(t.Context(), j)
	if regexp.MustCompile(`-count|-exec`).MatchString(cmd.String()) || !slices.Contains(cmd.Args, "-race") ||
		!slices.Contains(cmd.Environ(), "CGO_ENABLED=1") {
		t.Errorf("got %s", cmd)
	}
}

// TestSkipped: in CI, a test or subtest that every pass skips fails the run.
func TestSkipped(t *testing.T) {
	for _, strict := range []bool{false, true} {
		r, out := newRunner()
		play(r, "skip TestLater\nskip TestNever/sub\npass TestNever")
		play(r, "pass TestLater\noutput TestNever/sub no browser\nskip TestNever/sub\npass TestNever")
		r.results.reportSkipped(out, strict)
		if want := "SKIP p TestNever/sub: no browser\n"; out.String() != want {
			t.Errorf("got %q, want %q", out, want)
		}
		if err := r.finish(); (err != nil) != strict {
			t.Errorf("strict=%v: got %v", strict, err)
		}
	}
}

// TestOutput: only failed and unfinished tests print their output. A later pass does not hide a failure.
func TestOutput(t *testing.T) {
	r, out := newRunner()
	play(r, `output TestGood quiet
		pass TestGood
		output TestBad got 1, want 2
		fail TestBad
		output TestHung panic: test timed out
		output - FAIL p
		fail -`)
	play(r, "pass TestBad")
	if want := "got 1, want 2\npanic: test timed out\nFAIL p\t(race)\n"; out.String() != want {
		t.Errorf("got %q, want %q", out, want)
	}
	if err := r.finish(); err == nil ||
		!strings.HasSuffix(out.String(), "FAIL p TestBad\n1 passed, 1 failed, 0 skipped\n") {
		t.Errorf("got %v after %q", err, out)
	}
}

// TestSummaryHasMessages: the end of the output says why a test has failed, also if it then hung.
func TestSummaryHasMessages(t *testing.T) {
	r, out := newRunner()
	play(r, `output TestHung a_test.go:7: no failover; the status is
		output TestHung {}
		output TestHung testing.go:9: TempDir RemoveAll cleanup
		output TestGood b_test.go:3: quiet
		pass TestGood
		fail -`)
	out.Reset()
	if err := r.finish(); err == nil || strings.Count(out.String(), ".go:") != 2 ||
		!strings.Contains(out.String(), "TestHung: a_test.go:7: no failover; the status is\n"+
			"TestHung: testing.go:9: TempDir RemoveAll cleanup\n") {
		t.Errorf("got %v after %q", err, out)
	}
}

// TestBrokenJob: a job that fails without a failed test, as after an error of the compiler, fails the run.
func TestBrokenJob(t *testing.T) {
	r, out := newRunner()
	if r.run(t.Context(), job{label: "check", command: []string{"sh", "-c", "echo broken >&2; exit 1"}}) {
		t.Error("the job has passed")
	}
	if err := r.finish(); err == nil || !strings.HasPrefix(out.String(), "broken\n") {
		t.Errorf("got %v after %q", err, out)
	}
}

// TestBrokenPackage: so does a package that fails without a failed test, as after a leak of goroutines.
func TestBrokenPackage(t *testing.T) {
	r, out := newRunner()
	play(r, "pass TestGood\nfail -")
	if err := r.finish(); err == nil || !strings.Contains(out.String(), "FAIL race p\n") {
		t.Errorf("got %v after %q", err, out)
	}
}

func TestNextKind(t *testing.T) {
	one := []job{{}}
	kinds := []*kind{
		{name: "empty"}, {name: "done", jobs: one, once: true, done: 1},
		{name: "more", jobs: one, spent: time.Hour}, {name: "less", jobs: one, done: 9, spent: time.Minute},
	}
	if got := nextKind(kinds).name; got != "less" {
		t.Errorf("got the kind %q", got)
	}
}

// TestScratch: only jobs with servers use the directory, and they find it from any package.
func TestScratch(t *testing.T) {
	r, _ := newRunner()
	if err := r.setScratch("missing"); err == nil {
		t.Error("a missing directory is accepted")
	}
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	if err := r.setScratch("."); err != nil {
		t.Fatal(err)
	}
	for servers, want := range []bool{false, true} {
		if got := slices.Contains(r.command(t.Context(), job{servers: servers}).Env, "TMPDIR="+here); got != want {
			t.Errorf("with %d servers, the job uses the directory: %t", servers, got)
		}
	}
}
