package wire

import "testing"

// TestRequireTLSHidesCachedPassword: after one login over TLS, the digest of the password is cached. A client
// without TLS must still get the same answers for the right password as for a wrong one.
func TestRequireTLSHidesCachedPassword(t *testing.T) {
	serverTLS, _ := testTLS()
	srv := startServer(t, AcceptorConfig{
		Accounts: accounts{"u": {Verifier: verifier(t, secret, VerifierForms{}), RequireTLS: true}}, TLS: serverTLS,
	})
	login := func(mode TLSMode, password string) error {
		cfg := clientConfig(srv.addr, "u")
		cfg.TLSMode, cfg.Password = mode, []byte(password)
		c, err := Dial(testContext(t), cfg)
		if err == nil {
			_ = c.Close()
		}
		return err
	}
	if err := login(TLSRequired, secret); err != nil {
		t.Fatal(err)
	}
	right, wrong := login(TLSDisabled, secret), login(TLSDisabled, "wrong")
	if right == nil || wrong == nil || right.Error() != wrong.Error() {
		t.Errorf("the right password: %v\na wrong one: %v", right, wrong)
	}
}
