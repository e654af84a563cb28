package wire

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// accounts is a fixed set of accounts.
type accounts map[string]Account

func (a accounts) Account(user, host string) (Account, bool) {
	if acc, ok := a[user]; ok {
		return acc, true
	}
	var real []Verifier
	for _, acc := range a {
		real = append(real, acc.Verifier)
	}
	return Account{Verifier: NewDecoys(real).Verifier(user)}, false
}

// liveAccounts can change while sessions log in.
type liveAccounts struct{ atomic.Pointer[accounts] }

func (a *liveAccounts) Account(user, host string) (Account, bool) {
	return a.Load().Account(user, host)
}

func verifier(t testing.TB, password string, also VerifierForms) Verifier {
	t.Helper()
	v, err := NewVerifier([]byte(password), also)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// testServer accepts sessions and answers a few statements, so that the client and the server of
// this package can be tested together.
type testServer struct {
	addr     string
	acceptor *Acceptor
	sessions chan *Session // sessions that logged in
	failures chan error    // errors of failed logins
	wrapper  atomic.Pointer[func(net.Conn) net.Conn]
}

// wrap, if set, wraps each new connection.
func (srv *testServer) wrap(f func(net.Conn) net.Conn) { srv.wrapper.Store(&f) }

func startServer(t testing.TB, cfg AcceptorConfig, tweaks ...func(*Acceptor)) *testServer {
	t.Helper()
	if cfg.Version == "" {
		cfg.Version = "9.7.4-kingbus"
	}
	a, err := NewAcceptor(cfg)
	if err != nil {
		t.Fatal(err)
	}
	for _, tweak := range tweaks {
		tweak(a)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &testServer{
		addr:     ln.Addr().String(),
		acceptor: a,
		sessions: make(chan *Session, 100),
		failures: make(chan error, 100),
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			nc, err := ln.Accept()
			if err != nil {
				return
			}
			if f := s.wrapper.Load(); f != nil {
				nc = (*f)(nc)
			}
			wg.Go(func() {
				sess, err := a.Accept(ctx, nc)
				if err != nil {
					s.failures <- err
					return
				}
				defer sess.Close()
				defer sess.CloseOn(ctx)()
				for sess != nil {
					s.sessions <- sess
					sess = s.answerStatements(ctx, sess)
				}
			})
		}
	})
	t.Cleanup(func() {
		cancel()
		_ = ln.Close()
		wg.Wait()
	})
	return s
}

// answerStatements answers statements until the session ends or the client changes the user. Then
// it returns the new session.
func (srv *testServer) answerStatements(ctx context.Context, s *Session) *Session {
	for {
		cmd, p, err := s.ReadCommand(1 << 20)
		if err != nil {
			return nil
		}
		switch cmd {
		case ComQuit:
			return nil
		case ComChangeUser:
			next, err := srv.acceptor.ChangeUser(ctx, s, p)
			if err != nil {
				srv.failures <- err
			}
			return next
		case ComPing:
			err = s.WriteOK(OK{Status: StatusAutocommit})
		case ComQuery:
			err = answerQuery(s, string(p))
		case ComStmtPrepare:
			err = s.WritePrepared(7, 2, []Column{stringColumn("s", 10), IntColumn("i", false)})
		default:
			err = s.WriteError(Errorf(ErUnknownCom, "Unknown command"))
		}
		if err != nil || s.Flush() != nil {
			return nil
		}
	}
}

func answerQuery(s *Session, sql string) error {
	switch sql {
	case "rows":
		w, err := s.TextResult([]Column{stringColumn("name", 60), IntColumn("n", true)})
		if err != nil {
			return err
		}
		for i := range 3 {
			if err := w.Row(fmt.Sprint("row ", i), uint64(i)); err != nil {
				return err
			}
		}
		if err := w.Row(nil, int64(-1)); err != nil {
			return err
		}
		return w.End(StatusAutocommit, 2)
	case "empty":
		w, err := s.TextResult([]Column{stringColumn("name", 60)})
		if err != nil {
			return err
		}
		return w.End(StatusAutocommit, 0)
	case "big":
		w, err := s.TextResult([]Column{stringColumn("blob", 60)})
		if err != nil {
			return err
		}
		if err := w.Row(make([]byte, MaxPacketPayload+10)); err != nil {
			return err
		}
		return w.End(StatusAutocommit, 0)
	case "half":
		w, err := s.TextResult([]Column{stringColumn("name", 60)})
		if err != nil {
			return err
		}
		if err := w.Row("x"); err != nil {
			return err
		}
		return s.WriteError(Errorf(ErUnknown, "broke off"))
	case "hang":
		_, err := s.ReadPacket(1)
		return err
	case "":
		return s.WriteError(Errorf(ErEmptyQuery, "Query was empty"))
	}
	return s.WriteOK(OK{Affected: 3, LastInsertID: 1 << 33, Status: StatusAutocommit, Warnings: 1, Info: sql})
}

const secret = "s3cret"

func clientConfig(addr, user string) ClientConfig {
	return ClientConfig{Address: addr, User: user, Password: []byte(secret), TLSMode: TLSDisabled,
		Attributes: ReplicaAttributes("kingbus", "9.7.4", "")}
}

// checkStatements runs a statement for each kind of answer that answerQuery can give.
func checkStatements(t *testing.T, c *Client) {
	t.Helper()
	ctx := testContext(t)
	if err := c.Ping(ctx); err != nil {
		t.Fatal(err)
	}
	res, err := c.Query(ctx, "rows")
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprintf("%s %s %q %v", res.Columns[0].Name, res.Columns[1].Name, res.Rows, res.OK.Warnings)
	if want := `name n [["row 0" "0"] ["row 1" "1"] ["row 2" "2"] ["" "-1"]] 2`; got != want || res.Rows[3][0] != nil {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if res, err = c.Query(ctx, "empty"); err != nil || len(res.Rows) != 0 || len(res.Columns) != 1 {
		t.Errorf("empty: %+v, %v", res, err)
	}
	if _, err := c.Query(ctx, ""); !IsCode(err, ErEmptyQuery) {
		t.Errorf("empty query: %v", err)
	}
	if _, err := c.Query(ctx, "half"); !IsCode(err, ErUnknown) {
		t.Errorf("error after a row: %v", err)
	}
	ok, err := c.Exec(ctx, "SET x")
	want := OK{Affected: 3, LastInsertID: 1 << 33, Status: StatusAutocommit, Warnings: 1, Info: "SET x"}
	if err != nil || ok != want {
		t.Errorf("got  %+v, %v\nwant %+v", ok, err, want)
	}
	if _, err := c.Do(ctx, []byte{ComRegisterReplica}); !IsCode(err, ErUnknownCom) {
		t.Errorf("unknown command: %v", err)
	}
}

// TestFastPath: after one full authentication, the account can log in without TLS and RSA until its
// password changes.
func TestFastPath(t *testing.T) {
	serverTLS, _ := testTLS()
	var live liveAccounts
	live.Store(&accounts{"u": {Verifier: verifier(t, secret, VerifierForms{})}})
	srv := startServer(t, AcceptorConfig{Accounts: &live, TLS: serverTLS, RSAKey: testKeys()})
	try := func(mode TLSMode, password string) error {
		cfg := clientConfig(srv.addr, "u")
		cfg.TLSMode, cfg.Password = mode, []byte(password)
		c, err := Dial(testContext(t), cfg)
		if err == nil {
			_ = c.Close()
		}
		return err
	}
	if err := try(TLSDisabled, secret); !errors.Is(err, ErrInsecurePassword) {
		t.Fatalf("cache empty: %v", err)
	}
	if err := try(TLSRequired, secret); err != nil {
		t.Fatal(err)
	}
	if err := try(TLSDisabled, secret); err != nil {
		t.Fatalf("cache filled: %v", err)
	}
	if err := try(TLSRequired, "wrong"); !IsCode(err, ErAccessDenied) {
		t.Fatalf("wrong password: %v", err)
	}
	live.Store(&accounts{"u": {Verifier: verifier(t, "another", VerifierForms{})}})
	if err := try(TLSDisabled, secret); !errors.Is(err, ErrInsecurePassword) {
		t.Fatalf("password changed: %v", err)
	}
}

// TestOldResultStyle tests a client without DeprecateEOF, such as MySQL 5.6.
func TestOldResultStyle(t *testing.T) {
	srv := startServer(
		t,
		AcceptorConfig{Accounts: accounts{"u": {Verifier: verifier(t, secret, VerifierForms{Digest: true})}}},
		func(a *Acceptor) { a.caps &^= ClientDeprecateEOF },
	)
	c, err := Dial(testContext(t), clientConfig(srv.addr, "u"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if s := <-srv.sessions; s.DeprecateEOF() {
		t.Fatal("DeprecateEOF is in use")
	}
	checkStatements(t, c)
}

func TestResultBounds(t *testing.T) {
	srv := startServer(
		t,
		AcceptorConfig{Accounts: accounts{"u": {Verifier: verifier(t, secret, VerifierForms{Digest: true})}}},
	)
	cfg := clientConfig(srv.addr, "u")
	cfg.MaxResult = 20 << 20
	c, err := Dial(testContext(t), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	res, err := c.Query(testContext(t), "big")
	if err != nil || len(res.Rows[0][0]) != MaxPacketPayload+10 {
		t.Fatalf("row of more than one packet: %v", err)
	}
	cfg.MaxResult = 1 << 20
	small, err := Dial(testContext(t), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer small.Close()
	if _, err := small.Query(testContext(t), "big"); !errors.Is(err, ErrResultTooLarge) {
		t.Fatalf("got %v", err)
	}
	if err := small.Ping(testContext(t)); err == nil {
		t.Fatal("the session is still open in the middle of a result")
	}
}

func TestCancel(t *testing.T) {
	srv := startServer(
		t,
		AcceptorConfig{Accounts: accounts{"u": {Verifier: verifier(t, secret, VerifierForms{Digest: true})}}},
	)
	c, err := Dial(testContext(t), clientConfig(srv.addr, "u"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() {
		_, err := c.Query(ctx, "hang")
		done <- err
	}()
	<-srv.sessions
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v", err)
	}
}

func TestDialTimesOutOnASilentServer(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	cfg := clientConfig(ln.Addr().String(), "u")
	cfg.ConnectTimeout = 50 * time.Millisecond
	if _, err := Dial(context.Background(), cfg); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("got %v", err)
	}
}

// TestHalfHandshake: the server disconnects clients that stop anywhere in the login.
func TestHalfHandshake(t *testing.T) {
	serverTLS, _ := testTLS()
	srv := startServer(t, AcceptorConfig{Accounts: accounts{}, TLS: serverTLS, HandshakeTimeout: 50 * time.Millisecond})
	head := (&login{caps: offered | ClientSSL}).encodeHead()
	for _, tt := range []struct {
		name string
		send []byte
	}{
		{"nothing", nil},
		{"half a header", []byte{1, 0}},
		{"a header", []byte{0xff, 0xff, 0, 1}},
		{"SSLRequest", append([]byte{32, 0, 0, 1}, head...)},
	} {
		nc, err := net.Dial("tcp", srv.addr)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := nc.Write(tt.send); err != nil {
			t.Fatal(err)
		}
		if err := <-srv.failures; !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: %v", tt.name, err)
		}
		if _, err := io.Copy(io.Discard, nc); err != nil {
			t.Logf("%s: %v", tt.name, err) // a reset is fine, too
		}
		_ = nc.Close()
	}
}

// IntColumn returns a column of 64-bit integers.
func IntColumn(name string, unsigned bool) Column {
	c := Column{Name: name, Charset: CollationBinary, Length: 21, Type: TypeLongLong, Flags: FlagBinary | FlagNotNull}
	if unsigned {
		c.Flags |= FlagUnsigned
	}
	return c
}

func stringColumn(name string, length uint32) Column {
	return Column{Name: name, Charset: CollationUTF8MB4, Length: 4 * length, Type: TypeVarString, Decimals: 31}
}
