package mysqlctl

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(mysqltest.Pooled(m)) }

const secret = "open sesame"

// startManaged starts a real server with the managing account.
func startManaged(t *testing.T, o mysqltest.Options) (*mysqltest.Instance, Server) {
	t.Helper()
	inst := mysqltest.Start(t, o)
	user := mysqltest.User{Name: "u", Password: secret, Grants: instance.ManageGrants + ", SET_ANY_DEFINER"}
	if err := inst.CreateUser(t.Context(), user); err != nil {
		t.Fatal(err)
	}
	return inst, Server{Name: "db1", Host: "127.0.0.1", Port: uint16(inst.Port), User: "u", Password: secret}
}

func must(t *testing.T, inst *mysqltest.Instance, sql string) {
	t.Helper()
	if err := inst.Exec(t.Context(), sql); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

// awaitValue waits until a query returns a value.
func awaitValue(t *testing.T, inst *mysqltest.Instance, sql, want string) {
	t.Helper()
	wait.For(t, sql, func() error {
		got, err := inst.QueryValue(t.Context(), sql)
		if err != nil {
			return wait.Abort(err)
		}
		return wait.That(got == want, "got %q, want %q", got, want)
	})
}

const waitingCommits = "SELECT variable_value FROM performance_schema.global_status " +
	"WHERE variable_name = 'Rpl_semi_sync_source_wait_sessions'"

// TestShutBeforeRelease makes a lost source read-only that has come back. Clients with all privileges
// wait for the confirmation of a commit. Another client's write waits until the server is read-only.
// kingbus has none of these commits, so no client may get a confirmation.
func TestShutBeforeRelease(t *testing.T) {
	inst, s := startManaged(t, mysqltest.Options{Persist: true, Args: []string{"--plugin-load-add=semisync_source.so"}})
	must(t, inst, `CREATE DATABASE d; CREATE TABLE d.t (a INT); CREATE USER app IDENTIFIED BY '`+secret+`';
		GRANT ALL ON *.* TO app; SET GLOBAL rpl_semi_sync_source_timeout = 4294967295;
		SET GLOBAL rpl_semi_sync_source_enabled = ON`)
	app := s
	app.User = "app"
	answers := make(chan error, 100)
	write := func(sql string) {
		c, err := Dial(t.Context(), app)
		if err == nil {
			defer c.Close()
			_, err = c.Exec(context.WithoutCancel(t.Context()), sql)
		}
		answers <- err
	}
	shut := func() error {
		return On(t.Context(), s, func(c Conn) error {
			_, err := c.Shut(t.Context(), func(context.Context, string) error { return nil })
			return err
		})
	}
	go write("INSERT INTO d.t VALUES (1)")
	awaitValue(t, inst, waitingCommits, "1")

	// The account may not end connections of an account with SYSTEM_USER.
	if err := shut(); !errors.Is(err, ErrSpared) || !strings.Contains(err.Error(), "app@") {
		t.Errorf("with a client whose connection cannot be ended: %v", err)
	}
	select {
	case err := <-answers:
		t.Fatalf("the client got an answer: %v", err)
	default:
	}
	must(t, inst, "SET sql_log_bin = 0; GRANT SYSTEM_USER ON *.* TO u")
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() { // applications connect again and again
		defer close(stopped)
		for n := 0; n < 50; n++ {
			select {
			case <-stop:
				return
			case <-time.After(20 * time.Millisecond):
				go write("INSERT INTO d.t VALUES (2)")
			}
			defer func() {
				if err := <-answers; err == nil {
					t.Error("a client got a confirmation for a commit that only the lost source has")
				}
			}()
		}
	}()
	if err := shut(); err != nil {
		t.Error(err)
	}
	close(stop)
	<-stopped
	if err := <-answers; err == nil {
		t.Error("a client got a confirmation for a commit that only the lost source has")
	}
	awaitValue(t, inst, "SELECT CONCAT(@@GLOBAL.super_read_only, @@GLOBAL.offline_mode)", "10")
}

// TestDisconnectDuringLogin ends the connections of all applications while a client logs in. That one
// must not be ended.
func TestDisconnectDuringLogin(t *testing.T) {
	inst, s := startManaged(t, mysqltest.Options{})
	must(t, inst, "CREATE USER app IDENTIFIED BY '"+secret+"'")
	disconnect := func() error {
		return On(t.Context(), s, func(c Conn) error {
			return c.disconnect(t.Context(), map[string]bool{})
		})
	}
	c, err := wire.Dial(t.Context(), wire.ClientConfig{
		Address: s.Address(), User: "app", Password: []byte(secret), TLSMode: wire.TLSRequired,
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := (&net.Dialer{}).DialContext(ctx, network, address)
			return &beforeWrite{Conn: c, do: disconnect}, err
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := disconnect(); err != nil {
		t.Error(err)
	}
	if _, err := c.Exec(t.Context(), "DO 1"); err == nil {
		t.Error("the connection of a client that has logged in was not ended")
	}
}

// TestLoginDuringRebuild lets a client with all privileges log in while its server prepares for CLONE. The
// client must not be able to write.
func TestLoginDuringRebuild(t *testing.T) {
	need.EachVersion(t)
	inst, s := startManaged(t, mysqltest.Options{})
	must(t, inst, "CREATE DATABASE d; CREATE TABLE d.t (a INT); CREATE USER app IDENTIFIED BY '"+secret+"'; "+
		"GRANT ALL ON *.* TO app; SET sql_log_bin = 0; GRANT SYSTEM_USER ON *.* TO u")
	refused, asked := make(chan error, 1), make(chan struct{}, 1000)
	watched := func(ctx context.Context, s Server) (Client, error) {
		c, err := Dial(ctx, s)
		return &watchedClient{Client: c, text: "AS logins", seen: asked}, err
	}
	prepare := func() (err error) {
		go func() {
			refused <- Dialer(watched).On(t.Context(), s, func(c Conn) error { return c.refuseWrites(t.Context()) })
		}()
		for range 2 { // before the second time, it has ended the connections of the others
			select {
			case <-asked:
			case err = <-refused:
				refused <- err
			}
		}
		return err
	}
	c, err := wire.Dial(t.Context(), wire.ClientConfig{
		Address: s.Address(), User: "app", Password: []byte(secret), TLSMode: wire.TLSRequired,
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := (&net.Dialer{}).DialContext(ctx, network, address)
			return &beforeWrite{Conn: c, do: prepare}, err
		},
	})
	if err == nil {
		defer c.Close()
	}
	if err := <-refused; err != nil {
		t.Fatal(err)
	}
	if err == nil {
		_, err = c.Exec(t.Context(), "INSERT INTO d.t VALUES (1)")
	}
	if err == nil {
		t.Error("a client has written while its server was prepared for CLONE")
	}
}

// awaitRefusal waits until refuseWrites has succeeded.
func awaitRefusal(t *testing.T, s Server) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	refused := make(chan error, 1)
	running.Go(func() { refused <- On(ctx, s, func(c Conn) error { return c.refuseWrites(ctx) }) })
	wait.For(t, "the end of refuseWrites", func() error { return wait.That(len(refused) > 0, "it still waits") })
	if err := <-refused; err != nil {
		t.Fatal(err)
	}
}

// TestEventDuringRebuild prepares a server for CLONE while a scheduled event runs. The event has begun with
// writable transactions, so it must be ended.
func TestEventDuringRebuild(t *testing.T) {
	need.EachVersion(t)
	inst, s := startManaged(t, mysqltest.Options{})
	must(t, inst, "CREATE DATABASE d; CREATE TABLE d.t (a INT); CREATE USER app; GRANT ALL ON *.* TO app; "+
		"GRANT SYSTEM_USER ON *.* TO u; SET GLOBAL event_scheduler = ON; CREATE DEFINER = app EVENT d.e "+
		"ON SCHEDULE EVERY 1 DAY DO BEGIN DO SLEEP(86400); INSERT INTO d.t VALUES (1); END")
	const events = "SELECT COUNT(*) FROM information_schema.processlist WHERE user = 'app'"
	awaitValue(t, inst, events+" AND state = 'User sleep'", "1")
	awaitRefusal(t, s)
	awaitValue(t, inst, events, "0")
	awaitValue(t, inst, "SELECT COUNT(*) FROM d.t", "0")
	awaitValue(t, inst, "SELECT @@GLOBAL.event_scheduler", "ON")
	must(t, inst, "SET GLOBAL transaction_read_only = OFF")
}

// TestSilentClientDuringRebuild prepares a server for CLONE while a client is connected that never logs in.
func TestSilentClientDuringRebuild(t *testing.T) {
	need.EachVersion(t)
	inst, s := startManaged(t, mysqltest.Options{})
	must(t, inst, "SET GLOBAL connect_timeout = 86400")
	silent, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", s.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	const logins = "SELECT COUNT(*) FROM information_schema.processlist WHERE user = 'unauthenticated user'"
	awaitValue(t, inst, logins, "1")
	awaitRefusal(t, s)
	awaitValue(t, inst, logins, "0")
	must(t, inst, "SET GLOBAL transaction_read_only = OFF")
}

// watchedClient reports the queries with a text.
type watchedClient struct {
	Client
	text string
	seen chan struct{}
}

func (c *watchedClient) Query(ctx context.Context, sql string) (*wire.Result, error) {
	if strings.Contains(sql, c.text) {
		c.seen <- struct{}{}
	}
	return c.Client.Query(ctx, sql)
}

// beforeWrite calls a function before the first write.
type beforeWrite struct {
	net.Conn
	once sync.Once
	do   func() error
	err  error
}

func (c *beforeWrite) Write(p []byte) (int, error) {
	c.once.Do(func() { c.err = c.do() })
	if c.err != nil {
		return 0, c.err
	}
	return c.Conn.Write(p)
}
