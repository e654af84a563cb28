package mysqltest

import (
	"errors"
	"os"
	"strings"
	"testing"

	"kingbus/test/kit/need"
)

// Start launches an instance for a test, or fails the test. It declares need.Servers.
// The instance is closed when the test ends. If the test has failed, the server's error log is
// kept, and its path is logged.
func Start(t testing.TB, opts Options) *Instance {
	t.Helper()
	need.Servers(t)
	// kill -9 can tear a page that InnoDB is writing. Without its copy, the server would not start again.
	opts.Args = append([]string{"--innodb-doublewrite=ON"}, opts.Args...)
	if opts.Name == "" {
		opts.Name = t.Name()
	}
	if opts.Progress == nil {
		last := ""
		opts.Progress = func(message string) {
			kind, _, _ := strings.Cut(message, " ") // a test log wants the steps, not the counting
			if kind != last {
				t.Logf("mysqltest: %s", message)
			}
			last = kind
		}
	}
	if opts.Flavour == "" || opts.Flavour.Since80() {
		// Without a C compiler, servers start as usual.
		if library, err := fastStart(t.Context(), opts.Progress); err == nil {
			opts.Env = append([]string{"LD_PRELOAD=" + library}, opts.Env...) // the options may replace it
		}
	}
	inst, err := Launch(t.Context(), opts)
	if errors.Is(err, errNoConda) {
		need.Lacks(t, err)
	}
	if err != nil {
		t.Fatalf("%v", err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			if path, err := inst.KeepLog(); errors.Is(err, os.ErrNotExist) {
				t.Logf("error log of %s is gone: the test closed it", inst.Name)
			} else if err != nil {
				t.Logf("%v", err)
			} else {
				t.Logf("error log of %s is in %s", inst.Name, path)
			}
		}
		if err := inst.Close(); err != nil {
			t.Logf("%v", err)
		}
	})
	return inst
}

// Pooled returns the tests of a package, for which Start keeps servers and uses them again. Use it in
// TestMain: goleak.VerifyTestMain(mysqltest.Pooled(m)).
func Pooled(m *testing.M) interface{ Run() int } { return m }
