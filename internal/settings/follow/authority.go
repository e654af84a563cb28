package follow

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"net"
	"slices"
	"strings"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
)

// AuthoritiesKey is the setting with the Authorities.
const AuthoritiesKey = formats.AuthoritiesKey

// Authority records that the ssl_ca of a server has verified its certificate. It grants nothing by itself: the CA may
// renew only a pinned Key, and only at an address in Names. So the record can precede its server in the cluster, and
// the trust ends with the pin, even if an older node replaces that.
type Authority struct {
	// Key is the fingerprint of the certificate's key, and Names are its wire.Names.
	Key   string   `json:"key"`
	Names []string `json:"names"`
	// CA has the certificates (PEM) of ssl_ca that verify it.
	CA string `json:"ca"`
}

// Check returns a *ValueError for a malformed record.
func (a Authority) Check() error {
	if a.Key == "" || !fingerprints.MatchString(a.Key) || len(meta.Encode(a)) > 16<<10 ||
		len(wire.ParseCertificates([]byte(a.CA))) == 0 {
		return &ValueError{errors.New("the record needs the fingerprint of a key and a CA as PEM, in at most 16 KiB")}
	}
	return nil
}

// Roots returns the pool of the CA.
func (a Authority) Roots() *x509.CertPool { return wire.Pool(wire.ParseCertificates([]byte(a.CA))) }

// Verifies reports whether the CA has issued a valid certificate for the host of an address.
func (a Authority) Verifies(address string, chain []*x509.Certificate) bool {
	host, _, _ := net.SplitHostPort(address) // no certificate is valid for ""
	return wire.TLSVerifyIdentity.Verify(chain, a.Roots(), host) == nil
}

// Same reports whether two records are about the same key and names.
func (a Authority) Same(b Authority) bool { return a.Key == b.Key && slices.Equal(a.Names, b.Names) }

// Authorities has the newest record last.
type Authorities []Authority

// Of returns the record whose CA may renew the pinned key at an address, or the zero value.
func (all Authorities) Of(address, pinned string) Authority {
	host, _, _ := net.SplitHostPort(address) // no certificate is valid for ""
	for _, a := range slices.Backward(all) {
		if a.Key == pinned && wire.HasName(a.Names, host) {
			return a
		}
	}
	return Authority{}
}

// Authorities returns the records of the cluster. The result is not nil.
func (s *Store) Authorities() Authorities { return authoritiesIn(s.settings.Settings()) }

func authoritiesIn(now meta.Settings) Authorities {
	var all Authorities
	if json.Unmarshal(now.Values[AuthoritiesKey], &all) != nil || all == nil { // then the keys are only pinned
		return Authorities{}
	}
	return all
}

// PutAuthority stores a record.
func (s *Store) PutAuthority(ctx context.Context, a Authority) error {
	if err := a.Check(); err != nil {
		return err
	}
	return meta.Decide(ctx, s.settings, func(now meta.Settings) (map[string]json.RawMessage, error) {
		return map[string]json.RawMessage{AuthoritiesKey: withAuthority(now, a)}, nil
	})
}

// withAuthority returns the value of AuthoritiesKey with another record. Of the keys that are not pinned, it keeps only
// the newest, whose servers may still be added.
func withAuthority(now meta.Settings, a Authority) json.RawMessage {
	const newest = 12
	all := append(slices.DeleteFunc(authoritiesIn(now), a.Same), a)
	older := max(0, len(all)-newest)
	unused := func(a Authority) bool {
		for key, value := range now.Values {
			if (key == PinnedKey || strings.HasPrefix(key, KeysPrefix)) && bytes.Contains(value, []byte(a.Key)) {
				return false
			}
		}
		return true
	}
	return meta.Encode(slices.Concat(slices.DeleteFunc(all[:older], unused), all[older:]))
}
