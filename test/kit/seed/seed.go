// Package seed gives random tests their seeds. The seed is the same in each run, unless KINGBUS_TEST_SEED
// is a number or "random". `make soak` sets it.
package seed

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"testing"

	"kingbus/test/kit/need"
	"kingbus/test/kit/wait"
)

// Variable is the environment variable that replaces the fixed seed.
const Variable = "KINGBUS_TEST_SEED"

// fixed is the seed of CI.
const fixed = 1

// random is the same for all tests of a process, so that one number repeats a test and its subtests.
// It leaves room for tests that count up from their seed.
var random = sync.OnceValue(func() uint64 { return 1 + rand.Uint64N(1<<48) })

// Of returns the seed of a test. If the test fails, it prints the command that repeats it.
func Of(t testing.TB) uint64 {
	t.Helper()
	t.Attr(need.Attribute, need.AttrSeed)
	var seed uint64
	switch text := os.Getenv(Variable); text {
	case "":
		seed = fixed
	case "random":
		seed = random()
	default:
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("%s=%q: use a number or random", Variable, text)
		}
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("to repeat: %s", Command(t, seed))
		}
	})
	return seed
}

// Rand returns a generator that begins with the seed of a test.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	return rand.New(rand.NewPCG(Of(t), 0))
}

// Command returns the shell command that runs a test again with a seed, with the tier, the server,
// the binary, the time limits and the test's own flags of this run.
func Command(t testing.TB, seed uint64) string {
	words := []string{fmt.Sprintf("%s=%d", Variable, seed)}
	for _, name := range []string{need.Variable, "KINGBUS_TEST_MYSQLD", "KINGBUS_TEST_BINARY", wait.Variable} {
		if value := os.Getenv(name); value != "" {
			words = append(words, name+"="+quote(value))
		}
	}
	words = append(words, "go test -count=1")
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "-race" && s.Value == "true" {
				words = append(words, "-race")
			}
		}
		words = append(words, "."+strings.TrimSuffix(strings.TrimPrefix(info.Path, info.Main.Path), ".test"))
	}
	top, _, _ := strings.Cut(t.Name(), "/")
	words = append(words, "-run", quote("^"+top+"$"))
	if limit := flag.Lookup("test.timeout").Value.String(); limit != defaultTimeout {
		words = append(words, "-timeout="+limit)
	}
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			words = append(words, quote("-"+f.Name+"="+f.Value.String()))
		}
	})
	return strings.Join(words, " ")
}

// defaultTimeout is the limit that `go test` gives to the tests of a package.
const defaultTimeout = "10m0s"

var plain = regexp.MustCompile(`^[\w./=:-]+$`)

// quote makes one word of the shell.
func quote(s string) string {
	if plain.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
