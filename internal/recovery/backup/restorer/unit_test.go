package restorer

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const fakeSystemctl = `#!/bin/sh
case "$1 $3" in
"is-enabled mariadb.socket") echo $SOCKET ;;
is-active*) exit $INACTIVE ;;
cat*) ;;
*) echo "$*" >>"$0.log" ;;
esac
`

// TestSocketUnit: an enabled socket unit is stopped during a restore, and is started with the server.
func TestSocketUnit(t *testing.T) {
	for state, want := range map[string]struct{ refusal, calls string }{
		"disabled": {"`systemctl stop mariadb`", "start -- mariadb\n"},
		"enabled": {"`systemctl stop mariadb.socket mariadb`", "stop -- mariadb.socket mariadb\n" +
			"reset-failed -- mariadb.socket mariadb\nstart -- mariadb.socket mariadb\n"},
	} {
		program := filepath.Join(t.TempDir(), "systemctl")
		if err := os.WriteFile(program, []byte(fakeSystemctl), 0o700); err != nil {
			t.Fatal(err)
		}
		t.Setenv("PATH", filepath.Dir(program))
		t.Setenv("SOCKET", state)
		t.Setenv("INACTIVE", "0")
		if _, err := findUnit(t.Context(), "mariadb"); err == nil || !strings.Contains(err.Error(), want.refusal) {
			t.Errorf("%s: a running server: got %v, want %s", state, err, want.refusal)
		}
		t.Setenv("INACTIVE", "3")
		u, err := findUnit(t.Context(), "mariadb")
		if err := errors.Join(err, u.hold(t.Context()), u.start(t.Context())); err != nil {
			t.Fatal(err)
		}
		if calls, err := os.ReadFile(program + ".log"); string(calls) != want.calls {
			t.Errorf("%s: got %q, %v; want %q", state, calls, err, want.calls)
		}
	}
}
