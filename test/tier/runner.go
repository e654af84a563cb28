package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kingbus/test/kit/wait"
)

// runner runs jobs, and prints what `go test` prints without -v.
type runner struct {
	options
	results *results
	began   time.Time

	printing sync.Mutex
	out      io.Writer

	raceBuilt sync.Once
}

func (r *runner) print(text string) {
	r.printing.Lock()
	defer r.printing.Unlock()
	fmt.Fprint(r.out, text)
}

// runFirst runs the first pass, and reports whether it has passed. With race, the packages that have goroutines run
// with the race detector, and it returns them. Each test runs once: a test that declines the detector skips itself,
// and gets a job without it.
func (r *runner) runFirst(ctx context.Context, patterns string, race bool) (raced []string, passed bool) {
	if !race {
		return nil, r.run(ctx, firstPass(patterns))
	}
	raced, others, err := listPackages(ctx, patterns)
	if err != nil {
		r.results.markBroken(err.Error())
		return nil, false
	}
	passed = r.run(ctx, firstPass(others...))
	j := firstPass(raced...)
	j.label, j.race = "race", true
	r.raceBuilt.Do(func() {}) // one job builds each package once
	passed = r.run(ctx, j) && passed
	return raced, r.runAll(ctx, planUnraced(r.results, raced)) && passed
}

// runAll runs jobs in their order, several at once, and reports whether all have passed. Tests with servers wait much,
// and the others compute. So one worker prefers the others, which keeps the CPUs busy and the servers responsive.
func (r *runner) runAll(ctx context.Context, jobs []job) bool {
	var mu sync.Mutex
	var failed atomic.Bool
	next := func(servers bool) (j job, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		if len(jobs) == 0 || ctx.Err() != nil {
			return job{}, false
		}
		i := max(0, slices.IndexFunc(jobs, func(j job) bool { return (j.servers > 0) == servers }))
		j = jobs[i]
		jobs = slices.Delete(jobs, i, i+1)
		return j, true
	}
	var workers sync.WaitGroup
	for w := range max(1, r.jobs) {
		workers.Go(func() {
			for j, ok := next(w > 0); ok; j, ok = next(w > 0) {
				if !r.run(ctx, j) {
					failed.Store(true)
				}
			}
		})
	}
	workers.Wait()
	return !failed.Load()
}

// runShard runs the jobs of this machine's shard. Other shards answer for the tests that the first pass has
// skipped in their packages.
func (r *runner) runShard(ctx context.Context, jobs []job) {
	foreign := r.shard.foreign(jobs)
	maps.DeleteFunc(r.results.tests, func(id testID, t *test) bool {
		return foreign[id.pkg] && t.result() == "skipped"
	})
	r.runAll(ctx, slices.DeleteFunc(jobs, func(j job) bool { return foreign[j.pkg] }))
}

// raceEnv is the environment of jobs with the race detector. It cannot be given with -exec, because Go then caches no
// result. Some tests compare hundreds of megabytes, and two of them would need 20 GB without GOMEMLIMIT. With the
// first option of GORACE, the detector clears its own memory instead of unmapping it, which halves the CPU time of
// tests with much data. The second option saves a second at the end of each process.
var raceEnv = []string{
	"CGO_ENABLED=1", "GOGC=100", "GOMEMLIMIT=1GiB", "GORACE=clear_shadow_mmap_threshold=67108864 atexit_sleep_ms=0",
}

func (r *runner) command(ctx context.Context, j job) *exec.Cmd {
	argv, env := j.command, append([]string{"CGO_ENABLED=0"}, j.env...)
	if argv == nil {
		// `make lint` runs go vet.
		argv = []string{
			"go", "test", "-json", "-vet=off", "-p", strconv.Itoa(max(1, r.jobs)), "-timeout", r.timeout.String(),
		}
		if len(j.tests) > 0 {
			argv = append(argv, "-run", pattern(j.tests))
		}
		if j.race {
			argv = append(argv, "-race")
		}
		argv = slices.Concat(argv, j.flags, strings.Fields(j.pkg))
	}
	if j.race {
		env = append(env, raceEnv...)
	}
	if j.servers > 0 && r.scratch != "" {
		env = append(env, "TMPDIR="+r.scratch)
	}
	if j.simulation {
		// Servers have timeouts in real time, so they get the CPUs first. A simulation may then wait long for its
		// turn, which bubble must not take for a test that hangs.
		argv = append([]string{"nice", "-n", "10"}, argv...)
		env = append(env, wait.Variable+"=10m")
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 10 * time.Second
	return cmd
}

// run runs a job, and reports whether it has passed.
func (r *runner) run(ctx context.Context, j job) bool {
	if j.race { // else each of the first jobs would compile the same packages
		r.raceBuilt.Do(func() {
			// The job itself reports an error.
			_ = r.command(ctx, job{race: true, command: []string{"go", "build", "-race", "./internal/..."}}).Run()
		})
	}
	cmd := r.command(ctx, j)
	from, to := io.Pipe()
	cmd.Stdout, cmd.Stderr = to, to
	var err error
	var running sync.WaitGroup
	running.Go(func() {
		err = cmd.Run()
		_ = to.Close() // a pipe in memory
	})
	t := newTranscript(r, j)
	for lines := bufio.NewReader(from); ; {
		line, err := lines.ReadBytes('\n')
		t.add(line)
		if err != nil {
			break
		}
	}
	running.Wait()
	if err != nil && len(t.failed) == 0 {
		r.results.markBroken(fmt.Sprintf("%s: %v", j, err))
	}
	return err == nil
}

func (j job) String() string { return strings.TrimSpace(j.label + " " + j.pkg) }

// transcript turns the output of a job into results, and prints the part that people need.
type transcript struct {
	runner  *runner
	job     job
	pending map[testID][]string // output of tests that have not ended; the name "" is a package
	failed  map[string]bool     // packages whose failure is among the results
}

func newTranscript(r *runner, j job) *transcript {
	return &transcript{runner: r, job: j, pending: map[testID][]string{}, failed: map[string]bool{}}
}

func (t *transcript) add(line []byte) {
	var e event
	if !bytes.HasPrefix(line, []byte("{")) || json.Unmarshal(line, &e) != nil {
		t.runner.print(string(line))
		return
	}
	id := testID{e.Package, e.Test}
	switch {
	case e.Action == "build-output":
		t.runner.print(e.Output)
	case e.Action == "output":
		if !strings.HasPrefix(e.Output, "=== ") && !strings.HasPrefix(strings.TrimSpace(e.Output), "--- SKIP") {
			t.pending[id] = append(t.pending[id], e.Output)
		}
	case e.Test != "":
		t.runner.results.record(e, strings.TrimSpace(last(t.pending[id])))
		if e.Action == "fail" {
			t.failed[e.Package] = true
			t.runner.print(strings.Join(t.pending[id], ""))
			t.runner.results.keepMessages(id, t.pending[id])
		}
		if e.Action == "fail" || e.Action == "pass" || e.Action == "skip" {
			delete(t.pending, id)
		}
	case e.Action == "pass":
		t.runner.print(t.labelled(last(t.pending[id])))
	case e.Action == "fail":
		if !t.failed[e.Package] {
			t.failed[e.Package] = true
			t.runner.results.markBroken(job{label: t.job.label, pkg: e.Package}.String())
		}
		var text []string
		for other, lines := range t.pending { // a panic or a timeout leaves tests unfinished
			if other.pkg == id.pkg && other != id {
				text = append(text, lines...)
				t.runner.results.keepMessages(other, lines)
			}
		}
		t.runner.print(t.labelled(strings.Join(append(text, t.pending[id]...), "")))
	}
}

// labelled adds the name of the pass to the last line of a package.
func (t *transcript) labelled(text string) string {
	if t.job.label == "" {
		return text
	}
	return strings.TrimSuffix(text, "\n") + "\t(" + t.job.label + ")\n"
}

func last(lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	return lines[len(lines)-1]
}

// finish prints the totals. It returns an error if anything has failed.
func (r *runner) finish() (err error) {
	if r.list != "" {
		err = os.WriteFile(r.list, r.results.list(), 0o644)
	}
	r.results.reportSlowest(r.out, r.slowest)
	fmt.Fprintf(r.out, "%s; database servers started: %d\n", time.Since(r.began).Round(time.Second), r.results.starts)
	if r.results.summary(r.out) > 0 {
		return errors.Join(err, errors.New("tests have failed"))
	}
	return err
}
