// Command tier runs the tests behind `make test`, `make test-all`, `make versions` and `make soak`.
//
// It knows no test by name. Its first pass runs all packages in a fast tier, and Go caches the results.
// In this pass, each test reports what it needs (test/kit/need). The later passes are planned from that,
// and run only what the first one has skipped or shortened.
//
// Run it in the root of the repository.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"kingbus/test/kit/need"
)

const usage = `usage: go run ./test/tier [flags] COMMAND

  smoke     the product's tests without servers, and the smoke test
  all       the same, and then all other tests
  versions  the tests that depend on the version of MySQL, with 8.0 and 8.4
  soak      the repetitions that "all" omits, the docs and the package; then new seeds, fuzzing and random delays
  packages  print the Debian packages that "all" needs and this machine lacks

`

// options are the flags.
type options struct {
	jobs     int
	timeout  time.Duration
	soak     time.Duration
	random   bool
	race     bool
	versions string
	list     string
	shard    shard
	slowest  int
	scratch  string
}

// setScratch makes the path absolute, because each test runs in the directory of its package.
func (o *options) setScratch(dir string) (err error) {
	if dir == "" {
		return nil
	}
	if _, err := os.ReadDir(dir); err != nil {
		return err
	}
	o.scratch, err = filepath.Abs(dir)
	return err
}

func main() {
	var o options
	flag.IntVar(&o.jobs, "jobs", 3, "number of packages that run at once")
	flag.DurationVar(&o.timeout, "timeout", time.Hour, "limit for the tests of one package")
	flag.DurationVar(&o.soak, "soak", time.Hour, "time for the random part of a soak")
	flag.BoolVar(&o.random, "random", false, "run only the random part of a soak")
	flag.BoolVar(&o.race, "race", false, "\"smoke\" uses the race detector as \"all\" does, which reuses the results")
	flag.StringVar(&o.versions, "versions", "", "run the tests with servers that match this `regexp` with each"+
		" version, instead of those that declare it")
	flag.StringVar(&o.list, "list", "", "write the name, the result and the seconds of each test to this `file`")
	flag.Var(&o.shard, "shard", "after the first pass, \"all\" runs only the packages of shard `K/N`")
	flag.IntVar(&o.slowest, "slowest", 0, "print this `number` of the slowest tests")
	flag.Func("scratch", "`directory` for the files of tests with servers, such as a tmpfs", o.setScratch)
	flag.Usage = func() {
		fmt.Fprint(os.Stderr, usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, strings.Join(flag.Args(), " "), o, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "tier:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, command string, o options, out io.Writer) error {
	versioned, err := regexp.Compile(o.versions)
	if err != nil {
		return fmt.Errorf("-versions: %w", err)
	}
	if o.versions == "" {
		versioned = nil
	}
	r := &runner{options: o, out: out, results: newResults(), began: time.Now()}
	switch command {
	case "smoke":
		r.runFirst(ctx, smokePackages, o.race)
	case "all":
		if err := checkMachine(out); err != nil {
			return err
		}
		if raced, passed := r.runFirst(ctx, allPackages, true); passed {
			older := planVersions(r.results, olderVersions[:1], versioned, need.AttrEachVersion)
			r.runShard(ctx, append(planRest(r.results, raced), older...))
			r.results.reportSkipped(out, inCI())
		}
	case "versions":
		if r.run(ctx, firstPass(allPackages)) {
			older := planVersions(r.results, olderVersions, versioned, need.AttrEachVersion, need.AttrMoreVersions)
			r.runAll(ctx, older)
		}
	case "soak":
		if err := checkMachine(out); err != nil {
			return err
		}
		if err := soak(ctx, r); err != nil {
			return err
		}
	case "packages":
		for _, tool := range missingTools() {
			fmt.Fprintln(out, tool.Package)
		}
		return nil
	default:
		return fmt.Errorf("unknown command %q; -help lists them", command)
	}
	return errors.Join(ctx.Err(), r.finish())
}

func inCI() bool { return os.Getenv("CI") != "" }

func missingTools() (missing []need.Tool) {
	for _, tool := range need.Tools() {
		if !tool.Installed() {
			missing = append(missing, tool)
		}
	}
	return missing
}

// checkMachine says what this machine lacks. That is an error in CI, which must run all tests.
func checkMachine(out io.Writer) error {
	var missing []string
	for _, tool := range missingTools() {
		missing = append(missing, tool.String())
	}
	if os.Geteuid() != 0 {
		missing = append(missing, "root, for network partitions and the container image")
	}
	shallow, err := exec.Command("git", "rev-parse", "--is-shallow-repository").Output()
	if err != nil || strings.TrimSpace(string(shallow)) != "false" {
		missing = append(missing, "the history of the repository, for earlier releases (git fetch --unshallow)")
	}
	if len(missing) == 0 {
		return nil
	}
	fmt.Fprintf(out, "This machine lacks:\n  %s\n", strings.Join(missing, "\n  "))
	if inCI() {
		return errors.New("CI must run all tests: install what is missing")
	}
	if _, err := exec.LookPath("cc"); err != nil {
		return errors.New("the race detector needs a C compiler: install one, or run `make test`")
	}
	fmt.Fprintln(out, "The tests that need this are skipped, and listed at the end.")
	return nil
}
