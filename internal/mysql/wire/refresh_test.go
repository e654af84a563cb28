package wire

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
)

// TestRefresh: before a password is refused, it is checked against the latest accounts. A login that
// succeeds at once does not wait for them.
func TestRefresh(t *testing.T) {
	serverTLS, _ := testTLS()
	with := func(password string, native bool) accounts {
		v := verifier(t, password, VerifierForms{Native: native})
		if native {
			v = Verifier{native: v.native}
		}
		return accounts{"u": {Verifier: v}}
	}
	for name, c := range map[string]struct {
		old, latest accounts
		code        uint16 // 0 if the login is accepted
		refreshes   int32
	}{
		"the right password":    {with(secret, false), nil, 0, 0},
		"a new account":         {accounts{}, with(secret, false), 0, 1},
		"a new password":        {with("old", false), with(secret, false), 0, 1},
		"a new native password": {with("old", true), with(secret, true), 0, 1},
		"still no account":      {accounts{}, accounts{}, ErAccessDenied, 1},
		"a dropped account":     {with("old", false), accounts{}, ErAccessDenied, 1},
		"another password":      {with("old", false), with("new", false), ErAccessDenied, 1},
		"a new account, wrong":  {accounts{}, with("new", false), ErAccessDenied, 1},
		"native no more":        {with("old", true), with(secret, false), ErServerShutdown, 1},
	} {
		var live liveAccounts
		var refreshes atomic.Int32
		live.Store(&c.old)
		srv := startServer(t, AcceptorConfig{
			Accounts: &live, TLS: serverTLS, AllowNative: true,
			Refresh: func(context.Context, net.Conn) *Error {
				refreshes.Add(1)
				live.Store(&c.latest)
				return nil
			},
		})
		cfg := clientConfig(srv.addr, "u")
		cfg.TLSMode = TLSRequired
		client, err := Dial(testContext(t), cfg)
		if err == nil {
			_ = client.Close()
		}
		if c.code == 0 && err != nil || c.code != 0 && !IsCode(err, c.code) || refreshes.Load() != c.refreshes {
			t.Errorf("%s: %v after %d refreshes", name, err, refreshes.Load())
		}
	}
}

// TestRefreshFails: while the accounts may be old, a wrong password and an unknown user get the same other
// error. Both count as failed logins.
func TestRefreshFails(t *testing.T) {
	serverTLS, _ := testTLS()
	v := verifier(t, "another", VerifierForms{Native: true})
	var failed atomic.Int32
	srv := startServer(t, AcceptorConfig{
		Accounts: accounts{"u": {Verifier: v}, "native": {Verifier: Verifier{native: v.native}}},
		TLS:      serverTLS, AllowNative: true,
		Refresh: func(context.Context, net.Conn) *Error { return Errorf(ErServerShutdown, "behind") },
		Failed:  func(context.Context, net.Conn) { failed.Add(1) },
	})
	for i, user := range []string{"u", "native", "unknown"} {
		cfg := clientConfig(srv.addr, user)
		cfg.TLSMode = TLSRequired
		if _, err := Dial(testContext(t), cfg); !IsCode(err, ErServerShutdown) || int(failed.Load()) != i+1 {
			t.Errorf("%s: %v, and %d failed logins", user, err, failed.Load())
		}
	}
}

// TestRefreshRequireTLS: without TLS, an account that requires it refuses the right password in the same
// way as a wrong one. The latest accounts decide whether TLS is required.
func TestRefreshRequireTLS(t *testing.T) {
	with := func(password string) Verifier {
		return Verifier{native: verifier(t, password, VerifierForms{Native: true}).native}
	}
	strict := accounts{"u": {Verifier: with(secret), RequireTLS: true}}
	for name, c := range map[string]struct {
		old, latest accounts
		doubt       *Error
		code        uint16 // 0 if the login is accepted
	}{
		"behind":             {strict, strict, Errorf(ErServerShutdown, "behind"), ErServerShutdown},
		"still required":     {strict, strict, nil, ErAccessDenied},
		"no longer required": {strict, accounts{"u": {Verifier: with(secret)}}, nil, 0},
		"another password":   {strict, accounts{"u": {Verifier: with("new")}}, nil, ErAccessDenied},
		"dropped":            {strict, accounts{}, nil, ErAccessDenied},
		"newly required":     {accounts{"u": {Verifier: with("old")}}, strict, nil, ErAccessDenied},
	} {
		var live liveAccounts
		live.Store(&c.old)
		srv := startServer(t, AcceptorConfig{
			Accounts: &live, AllowNative: true,
			Refresh: func(context.Context, net.Conn) *Error {
				live.Store(&c.latest)
				return c.doubt
			},
		})
		cfg := clientConfig(srv.addr, "u")
		cfg.TLSMode = TLSDisabled
		client, err := Dial(testContext(t), cfg)
		if err == nil {
			_ = client.Close()
		}
		if c.code == 0 && err != nil || c.code != 0 && !IsCode(err, c.code) {
			t.Errorf("%s: %v, want error %d", name, err, c.code)
		}
	}
}
