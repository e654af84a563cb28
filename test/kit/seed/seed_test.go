package seed

import (
	"flag"
	"strings"
	"testing"
)

// failed is a test that has failed. It notes its log.
type failed struct {
	testing.TB
	log []any
}

func (*failed) Failed() bool                 { return true }
func (*failed) Attr(_, _ string)             {}
func (f *failed) Logf(_ string, args ...any) { f.log = append(f.log, args...) }

func TestOf(t *testing.T) {
	t.Setenv("KINGBUS_TEST_TIER", "all")
	t.Setenv("KINGBUS_TEST_MYSQLD", "/it's here/mysqld")
	t.Setenv("KINGBUS_TEST_BINARY", "/delayed")
	t.Setenv("KINGBUS_TEST_TIMEOUT", "")
	timeout := flag.Lookup("test.timeout").Value
	defer func(was string) { _ = timeout.Set(was) }(timeout.String()) // it was valid
	if err := timeout.Set("2h"); err != nil {
		t.Fatal(err)
	}
	var f *failed
	for value, want := range map[string]uint64{"": fixed, "random": random(), "7": 7} {
		t.Setenv(Variable, value)
		t.Run("value "+value, func(t *testing.T) {
			f = &failed{TB: t}
			if got := Of(f); got != want {
				t.Errorf("got %d, want %d", got, want)
			}
		})
		if len(f.log) != 1 || f.log[0] != Command(t, want) {
			t.Errorf("%s=%s: the log has %q", Variable, value, f.log)
		}
	}
	got := strings.Replace(Command(t, 7), " -race", "", 1)
	if want := `KINGBUS_TEST_SEED=7 KINGBUS_TEST_TIER=all KINGBUS_TEST_MYSQLD='/it'\''s here/mysqld' ` +
		`KINGBUS_TEST_BINARY=/delayed go test -count=1 ./test/kit/seed -run '^TestOf$' -timeout=2h0m0s`; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
