package mysqlctl

import (
	"errors"
	"fmt"
	"net"
	"testing"

	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/mysqltest"
)

// TestOlderAndLockedOut: an older server is also checked for accounts that could not log in to it.
func TestOlderAndLockedOut(t *testing.T) {
	inst, s := startManaged(t, mysqltest.Options{})
	must(t, inst, "GRANT SELECT ON mysql.user TO u; CREATE USER legacy; "+
		"UPDATE mysql.user SET plugin = 'plugin_of_99' WHERE user = 'legacy'")
	source, err := net.Listen("tcp", "127.0.0.1:0") // it never answers, so the server goes on connecting
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()
	must(t, inst, fmt.Sprintf("CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = %d, "+
		"SOURCE_USER = 'u', SOURCE_AUTO_POSITION = 1; START REPLICA", source.Addr().(*net.TCPAddr).Port))
	err = On(t.Context(), s, func(c Conn) error {
		st, err := c.State(t.Context())
		if err != nil {
			return err
		}
		old := st
		old.UUID, old.Version, old.logins = "another", "99.0.0", st.logins+",plugin_of_99"
		stored := func() gtid.Set { return st.Executed }
		return c.Obstacle(t.Context(), stored, func() (State, error) { return old, nil })
	})
	if !errors.Is(err, ErrOlder) || !errors.Is(err, ErrLockedOut) {
		t.Errorf("got %v", err)
	}
}
