package mysqlctl

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"kingbus/test/kit/mysqltest"
)

// TestLockedOut checks a server that lacks an authentication plugin of the source.
func TestLockedOut(t *testing.T) {
	inst, s := startManaged(t, mysqltest.Options{})
	must(t, inst, "CREATE USER legacy IDENTIFIED WITH sha256_password BY 'x'; CREATE USER modern; "+
		"CREATE USER locked IDENTIFIED WITH sha256_password BY 'x' ACCOUNT LOCK")
	st, old := State{logins: "caching_sha2_password"}, State{logins: "caching_sha2_password,sha256_password"}
	check := func(want string) {
		t.Helper()
		err := On(t.Context(), s, func(c Conn) error { return c.lockedOut(t.Context(), st, old) })
		if want == "" && err != nil || errors.Is(err, ErrLockedOut) != (want != "") ||
			!strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got the error %v, want %q", err, want)
		}
	}
	warning := func() (got string) {
		t.Helper()
		on(t, s, func(c Conn) (err error) {
			got, err = c.LoginWarning(t.Context(), State{logins: "caching_sha2_password,plugin_of_99"})
			return err
		})
		return got
	}
	check("") // the grants that 0.2.0 asked for still allow a switchover
	if got := warning(); !strings.Contains(got, "'plugin_of_99'") || !strings.Contains(got, "SELECT ON mysql.user") {
		t.Errorf("without the grant, the warning is %q", got)
	}
	must(t, inst, "GRANT SELECT ON mysql.user TO u")
	if got := warning(); got != "" {
		t.Errorf("with the grant, the warning is %q", got)
	}
	check("log in to it: legacy@%. ")
	must(t, inst, "DROP USER legacy")
	check("")
}

// TestEventsOfRoot warns of events that kingbus could not enable.
func TestEventsOfRoot(t *testing.T) {
	inst, s := startManaged(t, mysqltest.Options{})
	must(t, inst, "CREATE DATABASE d; CREATE EVENT d.e ON SCHEDULE EVERY 1 DAY DISABLE ON REPLICA DO DO 1; "+
		"SET GLOBAL super_read_only = ON")
	warnings := func() (got []string) {
		t.Helper()
		err := On(t.Context(), s, func(c Conn) (err error) {
			got, err = c.Warnings(t.Context())
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	if got := warnings(); len(got) != 1 || !strings.Contains(got[0], "root@localhost will stay disabled") ||
		!strings.Contains(got[0], "SYSTEM_USER") {
		t.Errorf("without SYSTEM_USER: %q", got)
	}
	must(t, inst, "SET GLOBAL super_read_only = OFF; GRANT SYSTEM_USER ON *.* TO u; SET GLOBAL super_read_only = ON")
	if got := warnings(); len(got) != 0 {
		t.Errorf("with SYSTEM_USER: %q", got)
	}
}
