package wire

import (
	"context"
	"fmt"
	"runtime"
)

// authenticate checks the login against the account. All refusals are the same error, and an
// unknown user goes through the steps of a known one. greeted is the plugin that the greeting
// named. It is "" for a change of user, because the client must then always send a new answer.
func (a *Acceptor) authenticate(ctx context.Context, s *Session, l *login, greeted string) error {
	acc, known := a.cfg.Accounts.Account(l.user, s.Host)
	if !known && !acc.Verifier.hasSHA2() && !acc.Verifier.hasNative() {
		acc.Verifier = Decoys{}.Verifier(l.user)
	}
	v := &acc.Verifier

	// A client without plugins has answered for mysql_native_password.
	plugin, answer := l.plugin, l.answer
	if l.caps&ClientPluginAuth == 0 {
		plugin = PluginNative
	}
	want := a.choosePlugin(v, plugin)
	nonce := s.nonce // the nonce of the greeting, see changeuser.go
	// A client that prefers a plugin other than the greeting's sends an empty answer first, because
	// it waits for the nonce of its plugin (client_mpvio_read_packet).
	waiting := l.caps&ClientPluginAuth != 0 && plugin != greeted && len(answer) == 0
	if want != plugin || waiting {
		if l.caps&ClientPluginAuth == 0 {
			return unsupportedClient()
		}
		var err error
		if answer, err = switchAuth(s, want, nonce[:]); err != nil {
			return err
		}
	}
	s.Plugin = want

	if len(answer) == 0 || len(answer) == 1 && answer[0] == 0 {
		return accessDenied(l.user, s.Host, false)
	}
	given := proof{user: l.user, plugin: plugin, answer: answer, nonce: nonce[:]}
	defer func() { clear(given.password) }()
	good, err := a.check(ctx, s, &given, &acc)
	if err != nil {
		return err
	}
	c := checked{acc, known, good}
	if !c.admits(s) && a.cfg.Refresh != nil {
		if c, err = a.checkAgain(ctx, s, &given, c); err != nil {
			return err
		}
	}
	if !c.admits(s) {
		return accessDenied(l.user, s.Host, true)
	}
	s.AccountHost, s.AccountID = c.Host, c.ID
	return nil
}

// checked is an account against which a proof was checked.
type checked struct {
	Account
	known bool // the account exists
	good  bool // the proof fits
}

// admits reports whether the login succeeds. A right password that lacks TLS takes the steps of a wrong
// one, or the client could tell them apart.
func (c checked) admits(s *Session) bool { return c.good && c.known && c.allows(s) }

// allows reports whether the account may be used over the connection of a session.
func (acc Account) allows(s *Session) bool { return !acc.RequireTLS || s.secure() }

// checkAgain brings the accounts up to date after a check has failed, and checks the proof again if the
// account has changed. If a refusal may be wrong, checkAgain returns an error after which clients try again.
func (a *Acceptor) checkAgain(ctx context.Context, s *Session, p *proof, old checked) (now checked, err error) {
	doubt := a.cfg.Refresh(ctx, s.raw)
	now.Account, now.known = a.cfg.Accounts.Account(p.user, s.Host)
	now.good = old.good
	if now.known && (!old.known || !now.Verifier.equal(&old.Verifier)) {
		if now.good, err = a.compare(ctx, s, p, &now.Verifier); err != nil {
			return now, err
		}
		if a.choosePlugin(&now.Verifier, p.plugin) != s.Plugin { // the client's proof is of no use
			doubt = Errorf(ErServerShutdown, "kingbus: the account was changed during the login; try again")
		}
	}
	if !now.admits(s) && doubt != nil {
		s.asked = true // it counts as a wrong password
		return now, doubt
	}
	return now, nil
}

// choosePlugin returns the client's plugin if the account can use it. Otherwise it returns one that
// the account can use.
func (a *Acceptor) choosePlugin(v *Verifier, client string) string {
	native := a.cfg.AllowNative && v.hasNative()
	if native && (client == PluginNative || !v.hasSHA2()) {
		return PluginNative
	}
	return PluginCachingSHA2
}

// switchAuth sends Protocol::AuthSwitchRequest and reads the new answer.
func switchAuth(s *Session, plugin string, nonce []byte) ([]byte, error) {
	p := append([]byte{headerEOF}, plugin...)
	p = append(append(p, 0), nonce...)
	if err := s.WritePacket(append(p, 0)); err != nil {
		return nil, err
	}
	return s.ask()
}

// ask flushes what was written and reads the client's reply. The caller may keep the reply.
func (s *Session) ask() ([]byte, error) {
	if err := s.Flush(); err != nil {
		return nil, err
	}
	p, err := s.ReadPacket(maxAuth)
	if err != nil {
		return nil, fmt.Errorf("read authentication: %w", err)
	}
	return append([]byte(nil), p...), nil
}

// proof is what a client has sent to show that it knows a password.
type proof struct {
	user          string
	plugin        string // the one that the client prefers
	answer, nonce []byte
	password      []byte // nil unless the client was asked for it
}

// check checks the answer of a client. For caching_sha2_password, it is the server side of the plugin
// (sha2_password.cc, caching_sha2_password_authenticate). If the digest of the password is cached and
// matches the answer, the login succeeds at once. Otherwise check asks for the password itself.
//
// Only existing accounts have a cached digest, so the client must not learn whether there is one.
// That is why a wrong answer to a cached digest also leads to the request for the password.
//
// The cache is not used if the account needs TLS and the client lacks it. Otherwise, the reply to
// a matching answer would confirm the password before the login is refused.
func (a *Acceptor) check(ctx context.Context, s *Session, p *proof, acc *Account) (_ bool, err error) {
	v := &acc.Verifier
	if s.Plugin == PluginCachingSHA2 {
		for one := v; one != nil; one = one.second {
			digest, cached := a.cache.get(p.user, one)
			if checkSHA2(p.answer, p.nonce, &digest) && cached && acc.allows(s) {
				return true, s.WritePacket([]byte{headerMoreData, 3}) // fast_auth_success, then OK
			}
		}
		if len(p.answer) != 32 {
			return false, nil // the answer is not of this plugin
		}
		s.asked = true
		if err := s.WritePacket([]byte{headerMoreData, 4}); err != nil { // perform_full_authentication
			return false, err
		}
		if p.password, err = a.readPassword(s, p.nonce); err != nil {
			return false, err
		}
	}
	return a.compare(ctx, s, p, v)
}

// compare checks a proof against a verifier. It does not talk to the client, so it may be repeated.
// It checks both passwords of an account, so that the time does not show whether one fits.
func (a *Acceptor) compare(ctx context.Context, s *Session, p *proof, v *Verifier) (bool, error) {
	good, err := a.compareOne(ctx, s, p, v)
	if err != nil || v.second == nil {
		return good, err
	}
	second, err := a.compareOne(ctx, s, p, v.second)
	return good || second, err
}

func (a *Acceptor) compareOne(ctx context.Context, s *Session, p *proof, v *Verifier) (bool, error) {
	if s.Plugin == PluginNative {
		return v.hasNative() && checkNative(p.answer, p.nonce, v.native), nil
	}
	if p.password == nil {
		return false, nil
	}
	select {
	case a.hashing <- struct{}{}:
		defer func() { <-a.hashing }()
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	if !v.checkPassword(p.password) {
		return false, nil
	}
	s.asked = false
	a.cache.put(p.user, v, p.password)
	return true, nil
}

// hashers returns how many slow hashes are computed at a time: half as many as there are
// processors. Clients can cause a hash before they have logged in, and replication must not suffer
// from that.
func hashers() int { return max(1, runtime.GOMAXPROCS(0)/2) }

// readPassword reads the password that a client sends for full authentication. Under TLS it comes
// in clear, otherwise encrypted with the server's RSA key, for which the client may ask first. The
// result is nil if the client sends something else.
func (a *Acceptor) readPassword(s *Session, nonce []byte) ([]byte, error) {
	p, err := s.ask()
	if err != nil {
		return nil, err
	}
	if !s.secure() {
		if a.cfg.RSAKey == nil {
			return nil, nil
		}
		if len(p) == 1 && p[0] == 2 { // request_public_key
			if err := s.WritePacket(append([]byte{headerMoreData}, a.publicKey...)); err != nil {
				return nil, err
			}
			if p, err = s.ask(); err != nil {
				return nil, err
			}
		}
		var ok bool
		if p, ok = decryptPassword(a.cfg.RSAKey, p, nonce); !ok {
			return nil, nil
		}
	}
	if n := len(p); n < 2 || n > maxPassword+1 || p[n-1] != 0 {
		return nil, nil
	}
	return p[:len(p)-1], nil
}
