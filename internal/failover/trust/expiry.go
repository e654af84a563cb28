package trust

import (
	"crypto/x509"
	"time"

	"kingbus/internal/mysql/wire"
)

// expiryNotice is how long before its end a verified certificate gets a finding.
const expiryNotice = 14 * 24 * time.Hour

// excuseExpiry returns the result of a verification, or nil for an expired certificate with the pinned key. With
// source-tls=pinned, naming a CA must not give the link a date on which it stops.
func (t *Verifier) excuseExpiry(address string, chain []*x509.Certificate, err error) error {
	if !wire.Expired(err) || !t.pins(address) {
		return err
	}
	keys, unread := t.follow.Keys(address)
	if unread != nil || keys.Key != wire.KeyFingerprint(chain[0]) {
		return err
	}
	return nil
}

// noteEnd records when the certificate of a login expires, if a CA has to verify it, or may renew it.
func (t *Verifier) noteEnd(address string, verified bool, chain []*x509.Certificate, roots *x509.CertPool) {
	if a := t.authority(address); !verified && a.CA != "" && len(chain) > 0 && a.Key == wire.KeyFingerprint(chain[0]) {
		verified, roots = true, a.Roots()
	}
	if verified {
		t.ends.Store(address, wire.ValidUntil(chain, roots))
	} else {
		t.ends.Delete(address)
	}
}

// Expiring returns the end of the certificate that a CA has verified at the last login. It returns the zero
// time unless that end is near, or past.
func (t *Verifier) Expiring(address string) time.Time {
	last, _ := t.ends.Load(address)
	if end, ok := last.(time.Time); ok && time.Until(end) < expiryNotice {
		return end
	}
	return time.Time{}
}
