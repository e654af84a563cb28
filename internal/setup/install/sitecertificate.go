package install

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/base/textfile"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/follow"
)

// Pins are the keys that a cluster has pinned, by address, and the CAs that may renew them.
type Pins struct {
	Keys        map[string]follow.Keys
	Authorities follow.Authorities
}

// siteCertificate is what the operator's ssl_cert and ssl_ca have for the next start.
type siteCertificate struct {
	chain, cas []*x509.Certificate
	pins       Pins
	// announce and store are what the cluster has to be told. Each may be zero.
	announce string
	store    follow.Authority
}

const storeCAAction = "store the CA of the server's certificate in the cluster, so that a renewal needs no step"

func (f *facts) lookAtSiteCertificate(ctx context.Context) (err error) {
	read := func(variable string) []*x509.Certificate {
		if f.now.Get(variable) == "" {
			return nil
		}
		text, _ := textfile.ReadPEM(f.now.Path(variable)) // the start of the server reports an unusable file
		return wire.ParseCertificates(text)
	}
	f.site = siteCertificate{chain: read("ssl_cert"), cas: read("ssl_ca")}
	if f.site.pins, err = f.Cluster.Pins(ctx); err != nil {
		return fmt.Errorf("ask the cluster for the keys of the servers: %w", err)
	}
	return nil
}

// clientCAs returns the field of roster.CAFile.
func (s siteCertificate) clientCAs() string {
	var all []string
	for _, ca := range s.cas {
		if wire.SelfSigned(ca) && !wire.Generated(ca) { // the server accepts no client without such a root
			all = append(all, strings.TrimPrefix(wire.KeyFingerprint(ca), "sha256:")[:12])
		}
	}
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(all))), " ")
}

// authority returns the record with only those CAs that verify the certificate, because ssl_ca may be a large bundle.
func (s siteCertificate) authority() (follow.Authority, error) {
	paths, err := s.chain[0].Verify(x509.VerifyOptions{
		Roots: wire.Pool(s.cas), Intermediates: wire.Pool(slices.Concat(s.chain[1:], s.cas)),
	})
	used := slices.DeleteFunc(slices.Clone(s.cas), func(ca *x509.Certificate) bool {
		return !slices.ContainsFunc(slices.Concat(paths...), ca.Equal)
	})
	a := follow.Authority{
		Key: wire.KeyFingerprint(s.chain[0]), Names: wire.Names(s.chain[0]), CA: wire.EncodeCertificates(used),
	}
	if err == nil {
		err = a.Check()
	}
	return a, err
}

// planSiteCertificate needs no managed server. The nodes use the CA as soon as they pin that key.
func (p *plan) planSiteCertificate() {
	s := &p.site
	if len(s.chain) == 0 || !wire.OfSite(s.chain[0]) {
		return
	}
	address := ""
	if p.inCluster.managed() {
		address = p.inCluster.listed.Address()
	} else if p.inCluster.source {
		address = p.inCluster.Source
	}
	a, err := s.authority()
	keys := s.pins.Keys[address]
	if keys.Check(a.Key) != nil && !s.pins.Authorities.Of(address, keys.Key).Verifies(address, s.chain) {
		s.announce, p.out.Actions = a.Key, append(p.out.Actions, announceAction)
	}
	const pinned = "the key of the server's certificate stays pinned, so repeat this command before each renewal " +
		"takes effect: %s. See docs/certificates.md"
	stored := func(b follow.Authority) bool { return a.Same(b) && a.CA == b.CA }
	switch {
	case err != nil:
		p.warn(pinned, "ssl_ca does not verify it: "+err.Error())
	case address != "" && !a.Verifies(address, slices.Concat(s.chain, s.cas)):
		p.warn(pinned, "it lacks the host of "+address)
	case !slices.ContainsFunc(s.pins.Authorities, stored):
		s.store, p.out.Actions = a, append(p.out.Actions, storeCAAction)
	}
}

// tellCertificate comes before a restart, which makes the server show the certificate.
func (p *plan) tellCertificate(ctx context.Context) error {
	if p.site.store.Key != "" {
		p.Say(storeCAAction)
		if err := p.Cluster.PutAuthority(ctx, p.site.store); err != nil {
			return err
		}
	}
	if p.site.announce == "" {
		return nil
	}
	p.Say(announceAction)
	return p.Cluster.AnnounceKey(ctx, p.inCluster.listed.Name, p.site.announce)
}
