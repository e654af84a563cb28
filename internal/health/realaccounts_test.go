package health_test

import (
	"slices"
	"strings"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// withAccounts reads the state of the server with its accounts and clients.
func (s *subject) withAccounts() (st instance.State) {
	s.Helper()
	server := mysqlctl.Server{Host: s.inst.Host, Port: uint16(s.inst.Port), User: "kingbus", Password: "secret"}
	wait.For(s.T, "the accounts of the server", func() error {
		return mysqlctl.On(s.Context(), server, func(c mysqlctl.Conn) (err error) {
			st, err = instance.Read(s.Context(), c, health.Parts|health.ApplicationParts|instance.Installed)
			return err
		})
	})
	return st
}

// after runs statements, and returns the findings about accounts. An earlier state of the server is its source.
func (s *subject) after(source *instance.State, statements ...string) health.Findings {
	s.Helper()
	s.exec(append([]string{"DO 0"}, statements...)...)
	return slices.DeleteFunc(health.Judge(health.Case{State: s.withAccounts(), Source: source}),
		func(f health.Finding) bool { return !strings.Contains(f.ID, "account") })
}

func (s *subject) says(found health.Findings, want string) {
	s.Helper()
	if got := found.Line(); !strings.Contains(got, want) || want == "" && got != "" {
		s.Fatalf("got %q, want %q", got, want)
	}
}

// TestRealAccounts changes each aspect of an account, and reverts that.
func TestRealAccounts(t *testing.T) {
	usual := []mysqltest.Flavour{mysqltest.MySQL97, mysqltest.MariaDB118}
	more := append([]mysqltest.Flavour{mysqltest.MySQL80, mysqltest.MySQL84, mysqltest.MariaDB1011}, usual...)
	for _, flavour := range need.More(t, usual, more) {
		t.Run(string(flavour), func(t *testing.T) { testRealAccounts(newSubject(t, flavour), flavour.MariaDB()) })
	}
}

func testRealAccounts(s *subject, maria bool) {
	const create = "CREATE USER shop IDENTIFIED BY 'secret'"
	s.exec(create, "CREATE ROLE clerk", "CREATE DATABASE d", "CREATE TABLE d.t (id INT)",
		"CREATE PROCEDURE d.p() DO 0", "GRANT PROCESS, REPLICATION CLIENT ON *.* TO kingbus")
	for source := s.withAccounts(); ; { // each remark has the grants for the next step
		found := s.after(&source)
		if len(found) == 0 {
			break
		}
		if len(found) > 1 || !found[0].Has(health.Remark) || len(found[0].SQL) == 0 {
			s.Fatalf("without grants: %s", found.Line())
		}
		if left := s.after(&source, found[0].SQL...); left.Line() == found.Line() {
			s.Fatalf("the fix has no effect: %s", left.Line())
		}
	}
	s.testInventory(maria)
	shop, err := s.inst.SessionAs(s.Context(), mysqltest.User{Name: "shop", Password: "secret"})
	if err != nil {
		s.Fatal(err)
	}
	defer func() { _ = shop.Close() }()
	if err := shop.Exec(s.Context(), "DO 0"); err != nil {
		s.Fatal(err)
	}
	source := s.withAccounts()
	changes := [][3]string{
		{"DROP USER shop", create, "the account shop@% is missing"}, // with a new salt
		{"ALTER USER shop PASSWORD EXPIRE", "ALTER USER shop IDENTIFIED BY 'secret'", "has an expired password"},
		{"ALTER USER shop IDENTIFIED BY ''", "ALTER USER shop IDENTIFIED BY 'secret'", "another password"},
		{"ALTER USER shop REQUIRE SSL", "ALTER USER shop REQUIRE NONE", "TLS requirement there: shop@%"},
		{"ALTER USER shop WITH MAX_USER_CONNECTIONS 5", "ALTER USER shop WITH MAX_USER_CONNECTIONS 0", "other limits"},
		{"GRANT clerk TO shop", "REVOKE clerk FROM shop", "other roles there: shop@%"},
		{"DROP ROLE clerk", "CREATE ROLE clerk", "are missing there: clerk"},
	}
	for _, grant := range []string{
		"INSERT ON *.*", "INSERT ON d.*", "INSERT ON d.t", "INSERT (id) ON d.t", "EXECUTE ON PROCEDURE d.p",
	} {
		changes = append(changes, [3]string{
			"GRANT " + grant + " TO shop", "REVOKE " + grant + " FROM shop", "other privileges there: shop@%",
		})
	}
	for _, change := range changes {
		s.says(s.after(&source, change[0]), change[2])
		s.says(s.after(&source, change[1]), "")
	}
	locked := s.after(&source, "ALTER USER shop ACCOUNT LOCK")
	s.says(locked, "the account shop@% is locked")
	before := s.withAccounts().Executed
	s.says(s.after(&source, locked[0].SQL...), "")
	if after := s.withAccounts().Executed; !after.Equal(before) {
		s.Errorf("the fix is an errant transaction: %s after %s", after, before)
	}
	if !maria {
		s.testShortConnections()
	}
	s.testLockedAccounts(maria)
	if maria {
		s.testMissingPlugin()
	}
}

// testMissingPlugin follows each piece of advice for an account of MariaDB whose plugin is not active.
func (s *subject) testMissingPlugin() {
	s.exec("INSTALL SONAME 'auth_ed25519'", "CREATE USER erp IDENTIFIED VIA ed25519 USING PASSWORD('secret')")
	lockedOut := func() health.Findings {
		return slices.DeleteFunc(health.Judge(health.Case{State: s.withAccounts()}),
			func(f health.Finding) bool { return f.ID != health.LockedOut })
	}
	for _, choice := range []string{"INSTALL", "ALTER USER"} {
		s.exec("UNINSTALL SONAME 'auth_ed25519'")
		found := lockedOut()
		s.says(found, "is not active: erp@%")
		rig.AdviceOf(s.T, found[0]).Choose(choice).Fill("PASSWORD", "secret").Follow(nil, s.inst)
		s.says(lockedOut(), "")
	}
	erp, err := s.inst.SessionAs(s.Context(), mysqltest.User{Name: "erp", Password: "secret"})
	if err != nil {
		s.Fatal(err)
	}
	defer func() { _ = erp.Close() }()
	if err := erp.Exec(s.Context(), "DO 0"); err != nil {
		s.Fatal(err)
	}
}

// testShortConnections: a MySQL shows a client that has no connection now.
func (s *subject) testShortConnections() {
	s.exec("CREATE USER php IDENTIFIED BY 'secret'")
	php := mysqlctl.Server{Host: s.inst.Host, Port: uint16(s.inst.Port), User: "php", Password: "secret"}
	for range 12 {
		if err := mysqlctl.On(s.Context(), php, func(mysqlctl.Conn) error { return nil }); err != nil {
			s.Fatal(err)
		}
	}
	wait.For(s.T, "the client without a session", func() error {
		st := s.withAccounts()
		return wait.That(slices.ContainsFunc(st.Clients, func(c instance.Client) bool { return c.User == "php" }) &&
			!slices.ContainsFunc(st.Sessions, func(o instance.Origin) bool { return o.User == "php" }),
			"the clients are %v, and the sessions %v", st.Clients, st.Sessions)
	})
}

// testLockedAccounts: the server ends a query that waits for a lock, so the rest of the state is known.
func (s *subject) testLockedAccounts(maria bool) {
	holder, err := s.inst.Session(s.Context())
	if err != nil {
		s.Fatal(err)
	}
	defer func() { _ = holder.Close() }()
	table := "mysql.user"
	if maria {
		table = "mysql.global_priv"
	}
	if err := holder.Exec(s.Context(), "LOCK TABLES "+table+" WRITE"); err != nil {
		s.Fatal(err)
	}
	s.says(s.after(&instance.State{}), "a query has failed or timed out")
}
