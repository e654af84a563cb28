// Package bubble runs tests in the virtual time of testing/synctest, so that the load of the machine
// does not decide their result.
//
// Virtual time passes only while all goroutines of the test wait for a channel, a condition or a
// timer. It stands still while one of them spins, or waits for a mutex or a socket. Use memnet instead
// of sockets.
package bubble

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"kingbus/test/kit/seed"
	"kingbus/test/kit/wait"
)

var race = sync.OnceValue(func() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
})

// Test runs test in virtual time. crypto/rand begins with the seed of the test, because Raft ids and
// election timeouts come from there. So the test cannot be parallel.
func Test(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if race() {
		// In Go 1.26, all timers of a bubble share one context of the race detector. The process
		// crashes if two threads run such timers at once.
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	cryptotest.SetGlobalRandom(t, seed.Of(t))
	// No limit in virtual time ends a test whose time stands still.
	stuck := time.AfterFunc(5*wait.Limit(), func() {
		debug.SetTraceback("all")
		panic(fmt.Sprintf("%s does not end: look for a goroutine that spins or waits for a mutex", t.Name()))
	})
	defer stuck.Stop()
	synctest.Test(t, test)
}

// Run is t.Run for a subtest in virtual time.
func Run(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { Test(t, test) })
}
