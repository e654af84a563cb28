package switchover

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/meta"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/instancetest"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// TestUnsafeSource: a lost MariaDB is replaced automatically only if it cannot start writable.
func TestUnsafeSource(t *testing.T) {
	c := &fakeCluster{}
	s := roster.NewStore(c)
	for name, uuid := range map[string]string{"maria": "server-id-1", "mysql": uuidOne} {
		server := mysqlctl.Server{Name: name, Host: name, Port: 3306, User: "u", UUID: uuid}
		if err := s.AddServer(t.Context(), server); err != nil {
			t.Fatal(err)
		}
	}
	check := func(address, uuid, want string) {
		t.Helper()
		host := newStubHost(c)
		host.source = func() string { return address }
		c.status.Source.UUID = uuid
		source, _ := fleet.New(c, host, nil).LastSource()
		if got := roster.Read(
			c.Settings(),
		).Unguarded(
			source,
		); (got == "") != (want == "") ||
			!strings.Contains(got, want) {
			t.Errorf("the source at %s with the UUID %s: %q, want %q", address, uuid, got, want)
		}
	}
	check("mysql:3306", uuidOne, "")
	check("maria:3306", "server-id-1", "has not checked")
	for _, lacks := range []string{"its configuration lacks read_only = ON", ""} {
		values := map[string]json.RawMessage{roster.StartedPrefix + "maria": meta.Encode(lacks)}
		if err := c.ChangeSettings(t.Context(), c.Settings().Revision, values); err != nil {
			t.Fatal(err)
		}
		check("maria:3306", "server-id-1", lacks)
		check("alias:3306", "server-id-1", lacks)
	}
}

// TestUnguarded has a source whose account may only replicate. kingbus changes nothing there, and does not
// replace it automatically, until the account has the privileges.
func TestUnguarded(t *testing.T) { bubble.Test(t, testUnguarded) }

func testUnguarded(t *testing.T) {
	one := startFake(t, "db1", uuidOne)
	one.Unguarded = "its account lacks something"
	_, r := newCluster(t, one)
	one.readOnly = true
	one.past = func(s *instancetest.Server) { s.Grants = instance.FollowGrants }
	keepOnce(t, r)
	const lacks = "lacks REPLICATION_SLAVE_ADMIN, SYSTEM_VARIABLES_ADMIN"
	if got := unguardedIn(t, r, one.Name); !strings.Contains(got, lacks) {
		t.Errorf("without the privilege: %q", got)
	}
	if one.writable() || one.heard("PERSIST") {
		t.Error("kingbus has changed the server")
	}
	one.mu.Lock()
	one.past = nil
	one.mu.Unlock()
	keepOnce(t, r)
	if got := unguardedIn(t, r, one.Name); got != "" {
		t.Errorf("with the privilege: %q", got)
	}
	keepOnce(t, r)
	if !one.writable() {
		t.Error("the source is still read-only")
	}
}

// TestFollowedOnly has a source that kingbus can only follow, because the account lacks one of the privileges. Then
// kingbus must not use the others, and must not replace the source automatically.
func TestFollowedOnly(t *testing.T) {
	one := startSocketFake(t, "db1", uuidOne)
	one.past = func(s *instancetest.Server) { s.Grants = strings.Replace(s.Grants, "CONNECTION_ADMIN, ", "", 1) }
	added, err := mysqlctl.Dialer(mysqlctl.Dial).Examine(t.Context(), one.Server)
	if err != nil {
		t.Fatal(err)
	}
	one.Server = added
	_, r := newCluster(t, one)
	keepOnce(t, r)
	if one.heard("PERSIST ") || one.heard("PERSIST_ONLY") {
		t.Errorf("kingbus has changed the server: %q", one.said)
	}
	if got := unguardedIn(t, r, one.Name); !strings.Contains(got, "lacks CONNECTION_ADMIN") {
		t.Errorf("a lost source would be replaced automatically: %q", got)
	}
}

// TestFollowedMaria is TestFollowedOnly with a MariaDB. Its account lacks EVENT, until it gets that.
func TestFollowedMaria(t *testing.T) {
	inst := mysqltest.Start(t, mysqltest.Options{Flavour: mysqltest.MariaDB118, Args: []string{"--read-only"}})
	user := mysqltest.User{
		Name:     "u",
		Password: secret,
		Grants:   strings.TrimSuffix(instance.MariaManageGrants, ", EVENT"),
	}
	if err := inst.CreateUser(t.Context(), user); err != nil {
		t.Fatal(err)
	}
	source := mysqlctl.Server{Name: "db1", Host: "127.0.0.1", Port: uint16(inst.Port), User: "u", Password: secret}
	source, err := mysqlctl.Dialer(mysqlctl.Dial).Examine(t.Context(), source)
	if err != nil {
		t.Fatal(err)
	}
	_, r := newCluster(t, &fake{Server: source})
	var log bytes.Buffer
	r.cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
	for range 3 {
		keepOnce(t, r)
	}
	changed, err := inst.QueryValue(t.Context(), "SELECT @@GLOBAL.kingbus.key_cache_age_threshold DIV 100 > 0")
	if err != nil || changed != "0" {
		t.Errorf("kingbus has changed the server: %s, %v", changed, err)
	}
	if got := unguardedIn(t, r, source.Name); !strings.Contains(got, "lacks EVENT") {
		t.Errorf("a lost source would be replaced automatically: %q", got)
	}
	if log.Len() > 0 {
		t.Errorf("the log repeats what `kingbus server list` says:\n%s", &log)
	}
	if err := inst.Exec(t.Context(), "GRANT EVENT ON *.* TO u"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		keepOnce(t, r)
	}
	if got := unguardedIn(t, r, source.Name); !strings.Contains(got, "its configuration lacks") {
		t.Errorf("with the privilege: %q", got)
	}
}

// TestRejoinFollowedOnly attaches a server that kingbus can only follow. If kingbus made it read-only, and then could
// not connect it, applications of the server would have no way to write.
func TestRejoinFollowedOnly(t *testing.T) { bubble.Test(t, testRejoinFollowedOnly) }

func testRejoinFollowedOnly(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	two.Unguarded = "its account lacks something"
	_, r := newCluster(t, one, two)
	two.readOnly, two.replicating = false, false
	two.past = func(s *instancetest.Server) { s.Grants = instance.FollowGrants + ", SYSTEM_VARIABLES_ADMIN" }
	m := r.parts()
	if err := m.Attach(t.Context(), "db2"); !strings.Contains(fmt.Sprint(err), "its account lacks") || !two.writable() {
		t.Errorf("the server accepts writes: %v; %v", two.writable(), err)
	}
	two.mu.Lock()
	two.past = nil
	two.mu.Unlock()
	if err := m.Attach(t.Context(), "db2"); err != nil || two.writable() {
		t.Errorf("with the privileges, the server accepts writes: %v; %v", two.writable(), err)
	}
}

// TestRemoveGuarded removes a source that kingbus makes start read-only, although it could not do so when the server
// was added. The server must start writable again.
func TestRemoveGuarded(t *testing.T) { bubble.Test(t, testRemoveGuarded) }

func testRemoveGuarded(t *testing.T) {
	one := startFake(t, "db1", uuidOne)
	one.Unguarded = "its account lacks something"
	_, r := newCluster(t, one)
	m := r.parts()
	if err := m.Remove(t.Context(), "db1"); err != nil || !one.heard("RESET PERSIST IF EXISTS read_only") {
		t.Errorf("%v, %q", err, one.said)
	}
}

// TestForgetfulServers has servers that ignore persisted variables, so they would start writable. `kingbus server
// add` refuses them, but it could not check this with an account that may only replicate. kingbus must notice it
// when the accounts have the privileges.
func TestForgetfulServers(t *testing.T) { bubble.Test(t, testForgetfulServers) }

func testForgetfulServers(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", uuidTwo)
	one.Unguarded, two.Unguarded = "its account lacks something", "its account lacks something"
	_, r := newCluster(t, one, two)
	one.forgetful = true
	keepOnce(t, r)
	if got := unguardedIn(t, r, one.Name); !strings.Contains(got, "persisted_globals_load is OFF") {
		t.Errorf("a lost source would be replaced automatically: %q", got)
	}
	for _, forgetful := range []*fake{one, two} {
		one.forgetful, two.forgetful = forgetful == one, forgetful == two
		if _, err := r.fleet.Store.Begin(t.Context(), roster.Switch{To: "db2", Seconds: 10}, time.Now()); err != nil {
			t.Fatal(err)
		}
		if err := r.lead(t.Context()); !errors.Is(err, errIdle) {
			t.Fatal(err)
		}
		sw, err := r.fleet.Store.Switch()
		if err != nil || sw.Step != roster.StepFailed || !strings.Contains(sw.Error, "persisted_globals_load is OFF") {
			t.Errorf("%s would start writable: %+v, %v", forgetful.Name, sw, err)
		}
	}
}

// TestSilentReplica restarts the source while a managed MariaDB does not answer. The source must accept writes
// before kingbus gives up on the other server.
func TestSilentReplica(t *testing.T) { bubble.Test(t, testSilentReplica) }

func testSilentReplica(t *testing.T) {
	one, two := startFake(t, "db1", uuidOne), startFake(t, "db2", "server-id-2")
	_, r := newCluster(t, one, two)
	one.readOnly = true
	dial := r.fleet.Dial
	r.fleet.Dial = func(ctx context.Context, s mysqlctl.Server) (mysqlctl.Client, error) {
		if s.Name == "db1" {
			return dial(ctx, s)
		}
		soon, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if err := wait.Until(soon, func() error { return wait.That(one.writable(), "db1 is read-only") }); err != nil {
			t.Errorf("the source waits for a server that does not answer: %v", err)
		}
		return nil, errors.New("no answer")
	}
	keepOnce(t, r)
}

// TestCheckedBeforeChange: a MariaDB starts with a configuration that is no longer right. kingbus
// changes the server before the regular check comes, and could not see the configuration after
// that.
func TestCheckedBeforeChange(t *testing.T) {
	inst := mysqltest.Start(t, mysqltest.Options{Flavour: mysqltest.MariaDB118, Args: []string{"--log-slave-updates"}})
	user := mysqltest.User{Name: "u", Password: secret, Grants: instance.MariaManageGrants}
	if err := inst.CreateUser(t.Context(), user); err != nil {
		t.Fatal(err)
	}
	old := mysqlctl.Server{Name: "db1", Host: "127.0.0.1", Port: uint16(inst.Port), User: "u", Password: secret}
	old, err := mysqlctl.Dialer(mysqlctl.Dial).Examine(t.Context(), old)
	if err != nil {
		t.Fatal(err)
	}
	source := startSocketFake(t, "db2", uuidTwo)
	c, r := newCluster(t, source, &fake{Server: old})
	set := func(key string, value any) {
		t.Helper()
		values := map[string]json.RawMessage{key: meta.Encode(value)}
		if err := c.ChangeSettings(t.Context(), c.Settings().Revision, values); err != nil {
			t.Fatal(err)
		}
	}
	check := func(after string) {
		t.Helper()
		keepOnce(t, r)
		if got := unguardedIn(t, r, old.Name); !strings.Contains(got, "lacks read_only = ON") {
			t.Errorf("after %s, the server would be replaced automatically: %q", after, got)
		}
	}
	set(roster.StartedPrefix+old.Name, "")
	set(roster.FencePrefix+old.Name, true)
	check("it was fenced")

	set(roster.StartedPrefix+old.Name, "")
	if err := inst.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	m := r.parts()
	hostOf(r).attach = func(context.Context, string) (mysqlctl.Replication, error) {
		return mysqlctl.Replication{Nodes: []mysqlctl.Node{{Host: source.Host, Port: source.Port}}, User: "u"}, nil
	}
	if err := m.Attach(t.Context(), old.Name); !errors.Is(err, mysqlctl.ErrNotReceiving) { // the node is a fake
		t.Fatal(err)
	}
	check("it has rejoined")
}

// unguardedIn returns why a managed server could accept writes after a start.
func unguardedIn(t *testing.T, r *Runner, name string) string {
	t.Helper()
	s, err := r.fleet.Store.Server(name)
	if err != nil {
		t.Fatal(err)
	}
	return r.fleet.Now().Unguarded(s)
}
