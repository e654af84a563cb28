package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"kingbus/test/kit/need"
)

// testID names a test or a subtest.
type testID struct{ pkg, name string }

// top returns the test that a subtest belongs to.
func (id testID) top() testID {
	id.name, _, _ = strings.Cut(id.name, "/")
	return id
}

// test is what all passes have shown of a test.
type test struct {
	needs                   map[string]bool // its own declarations
	below                   map[string]bool // those, and the declarations of its subtests
	passed, failed, skipped bool            // in any pass
	skippedBelow            bool            // it was skipped, or a subtest was
	seconds                 float64         // in all passes
	reason                  string          // for the last skip
	messages                []string        // the last ones of a test that has failed or has not ended
}

// incomplete reports whether a fast tier skips or shortens a part of the test.
func (t *test) incomplete() bool { return t.skippedBelow || t.below[need.AttrLong] }

// declinesRace reports whether the race detector must not run the test, or a part of it.
func (t *test) declinesRace() bool { return t.below[need.AttrNoRace] || t.needs[need.AttrRaceInSoak] }

// results collects the events of all passes. Its methods may be used from several goroutines.
type results struct {
	mu     sync.Mutex
	tests  map[testID]*test
	starts int      // of MySQL and MariaDB servers
	broken []string // jobs that failed without a failed test, and tests that must not be skipped
}

func newResults() *results { return &results{tests: map[testID]*test{}} }

// event is a line of `go test -json`.
type event struct {
	Action, Package, Test string
	Output                string
	Elapsed               float64 // seconds
	Key, Value            string  // of an attribute
}

func (r *results) of(id testID) *test {
	if r.tests[id] == nil {
		r.tests[id] = &test{needs: map[string]bool{}, below: map[string]bool{}}
	}
	return r.tests[id]
}

// record notes an event of a test. lastLine is the last line that the test has logged.
func (r *results) record(e event, lastLine string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	id := testID{e.Package, e.Test}
	t, top := r.of(id), r.of(id.top())
	t.seconds += e.Elapsed
	switch {
	case e.Action == "attr" && e.Key == need.Attribute:
		t.needs[e.Value], top.below[e.Value] = true, true
	case e.Action == "attr" && e.Key == need.Started:
		r.starts++
	case e.Action == "pass":
		t.passed = true
	case e.Action == "fail":
		t.failed = true
	case e.Action == "skip":
		t.skipped, t.reason, top.skippedBelow = true, lastLine, true
	}
}

// message matches the first line of what a test logs.
var message = regexp.MustCompile(`^\s*(\w+\.go:\d+: .*)`)

// The summary repeats this many messages of a test, each up to this length.
const keptMessages, messageLength = 25, 400

// keepMessages notes the last messages of a test for the summary, because readers of a long output may get only
// its end. Go marks no message as the error, and that may also come from the kit or from a cleanup.
func (r *results) keepMessages(id testID, output []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.of(id)
	for _, line := range output {
		if m := message.FindStringSubmatch(line); m != nil {
			t.messages = append(t.messages, m[1][:min(len(m[1]), messageLength)])
		}
	}
	t.messages = t.messages[max(0, len(t.messages)-keptMessages):]
}

func (r *results) markBroken(what string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.broken = append(r.broken, what)
}

// sorted returns all tests by package and name. No job may run.
func (r *results) sorted() []testID {
	return slices.SortedFunc(maps.Keys(r.tests), func(a, b testID) int {
		return cmp.Or(cmp.Compare(a.pkg, b.pkg), cmp.Compare(a.name, b.name))
	})
}

// result sums up all passes. A test that one pass skips and another one runs has passed.
func (t *test) result() string {
	switch {
	case t.failed:
		return "failed"
	case t.passed:
		return "passed"
	case t.skipped:
		return "skipped"
	}
	return "unfinished"
}

// reportSkipped lists the tests that no pass has run. With strict, they fail the run.
func (r *results) reportSkipped(out io.Writer, strict bool) {
	for _, id := range r.sorted() {
		if t := r.tests[id]; t.result() == "skipped" {
			fmt.Fprintf(out, "SKIP %s %s: %s\n", id.pkg, id.name, t.reason)
			if strict {
				r.markBroken(fmt.Sprintf("%s %s was skipped in every pass", id.pkg, id.name))
			}
		}
	}
}

// reportSlowest lists the n tests that took longest in all passes together. Go does not add the time of parallel
// subtests to their test, so a test counts as at least as slow as each of its subtests.
func (r *results) reportSlowest(out io.Writer, n int) {
	seconds := map[testID]float64{}
	for id, t := range r.tests {
		seconds[id.top()] = max(seconds[id.top()], t.seconds)
	}
	ids := slices.DeleteFunc(r.sorted(), func(id testID) bool { return id != id.top() })
	slices.SortStableFunc(ids, func(a, b testID) int { return cmp.Compare(seconds[b], seconds[a]) })
	for _, id := range ids[:min(max(n, 0), len(ids))] {
		fmt.Fprintf(out, "SLOW %4.0f s  %s %s\n", seconds[id], id.pkg, id.name)
	}
}

// summary prints the failures and the totals, and returns the number of failures. The totals count
// top-level tests.
func (r *results) summary(out io.Writer) (failures int) {
	count := map[string]int{}
	for _, id := range r.sorted() {
		for _, text := range r.tests[id].messages {
			fmt.Fprintf(out, "%s: %s\n", id.name, text)
		}
		if id != id.top() {
			continue
		}
		result := r.tests[id].result()
		count[result]++
		if result == "failed" {
			fmt.Fprintf(out, "FAIL %s %s\n", id.pkg, id.name)
		}
	}
	for _, what := range r.broken {
		fmt.Fprintf(out, "FAIL %s\n", what)
	}
	failures = count["failed"] + len(r.broken)
	fmt.Fprintf(out, "%d passed, %d failed, %d skipped\n", count["passed"], failures, count["skipped"])
	return failures
}

// list returns a line for each test and subtest.
func (r *results) list() []byte {
	var b []byte
	for _, id := range r.sorted() {
		b = fmt.Appendf(b, "%s %s %s %.2f\n", id.pkg, id.name, r.tests[id].result(), r.tests[id].seconds)
	}
	return b
}
