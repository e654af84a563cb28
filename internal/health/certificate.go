package health

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/hex"
	"net"
	"slices"
	"strings"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

// This file compares the certificate of a server with that of the source which it replaces, or has replaced.

// Shown is what a server has shown at the last login.
type Shown struct {
	// Chain is empty without TLS. Host is that of the server's address.
	Chain []*x509.Certificate
	Host  string
	// ClientCAs is that of roster.CAFile, or "" if it is unknown.
	ClientCAs string
	// Now is the time at which the chain has to be valid.
	Now time.Time
}

// Expected is what the applications of a source may rely on. The settings of the cluster store it, because it must
// outlast that source. It is zero for a site without certificates.
type Expected struct {
	// UUID is that of the source. A change of that server's own certificate is on purpose.
	UUID string `json:"uuid"`
	// Issuer is the highest CA that its chain names. Site means that MySQL has not generated that CA.
	Issuer Issuer `json:"issuer,omitzero"`
	Site   bool   `json:"site,omitempty"`
	// Names are those of the certificate, except the source's own. Until is the end of the chain.
	Names []string  `json:"names,omitempty"`
	Until time.Time `json:"until,omitzero"`
	// X509 means that an account requires a client certificate. ClientCAs is that of Shown.
	X509      bool   `json:"x509,omitempty"`
	ClientCAs string `json:"client_cas,omitempty"`
}

// Issuer identifies a CA. ID and Key are "" unless a chain has the CA's key identifier, or its certificate.
type Issuer struct {
	Name string `json:"name"`
	ID   string `json:"id,omitempty"`
	Key  string `json:"key,omitempty"`
}

func (a Issuer) is(b Issuer) bool {
	agree := func(x, y string) bool { return x == "" || y == "" || x == y }
	return a.Name == b.Name && agree(a.Key, b.Key) && (a.Key != "" && b.Key != "" || agree(a.ID, b.ID))
}

// path returns the CAs above the server's certificate, with the highest last, and when the first of them all expires.
// A server need not send its root, so the last CA may be only a name.
func (s *Shown) path() (issuers []Issuer, until time.Time) {
	if len(s.Chain) == 0 {
		return nil, until
	}
	until = s.Chain[0].NotAfter
	for cert := s.Chain[0]; !wire.SelfSigned(cert) && len(issuers) < len(s.Chain); {
		issuers = append(issuers, Issuer{Name: cert.Issuer.String(), ID: hex.EncodeToString(cert.AuthorityKeyId)})
		i := slices.IndexFunc(s.Chain, func(ca *x509.Certificate) bool {
			return bytes.Equal(ca.RawSubject, cert.RawIssuer) &&
				ca.CheckSignature(cert.SignatureAlgorithm, cert.RawTBSCertificate, cert.Signature) == nil
		})
		if i < 0 {
			break
		}
		cert = s.Chain[i]
		issuers[len(issuers)-1].Key = wire.KeyFingerprint(cert)
		until = slices.MinFunc([]time.Time{until, cert.NotAfter}, time.Time.Compare)
	}
	return issuers, until
}

// Expects returns what applications may rely on at a source. If it cannot read a part, it keeps Case.Expected for it.
func (c *Case) Expects() Expected {
	if c.Shown == nil || !c.Knows(settings) {
		return c.Expected
	}
	e, asSource := Expected{UUID: c.UUID, X509: c.Expected.X509}, Case{Source: &c.State, Own: c.Own}
	if c.Knows(instance.Users) {
		e.X509 = c.hasClientCA() && slices.ContainsFunc(c.Users.All, func(u instance.User) bool {
			return u.X509 && asSource.mayBeApplication(u)
		})
	}
	issuers, until := c.Shown.path()
	if len(issuers) > 0 {
		e.Issuer, e.Site = issuers[len(issuers)-1], wire.OfSite(c.Shown.Chain[0])
	}
	if e.X509 {
		e.ClientCAs = c.Shown.ClientCAs
	}
	if e.Site {
		e.Names, e.Until = slices.DeleteFunc(wire.Names(c.Shown.Chain[0]), c.isOwnName), until
	} else if !e.X509 {
		return Expected{}
	}
	return e
}

// isOwnName reports whether a name in the server's certificate means only that server. A common name without a domain
// is usually a description, such as "MySQL server 1".
func (c *Case) isOwnName(name string) bool {
	label := func(host string) string { return strings.ToLower(strings.SplitN(host, ".", 2)[0]) }
	own := []string{label(c.Name), label(c.Shown.Host), label(c.Variables["hostname"])}
	described := len(c.Shown.Chain[0].DNSNames) == 0 && (!strings.Contains(name, ".") || strings.Contains(name, " "))
	return !isIP(name) && (described || slices.Contains(own, label(name)))
}

func isIP(name string) bool { return net.ParseIP(name) != nil }

// lackedNames cannot tell a machine's own IP address from a virtual one. So it compares only their numbers.
func (c *Case) lackedNames() []string {
	has := wire.Names(c.Shown.Chain[0])
	named := func(all []string) int { return len(slices.DeleteFunc(slices.Clone(all), isIP)) }
	enough := len(has)-named(has) >= len(c.Expected.Names)-named(c.Expected.Names)
	return slices.DeleteFunc(slices.Clone(c.Expected.Names), func(name string) bool {
		return wire.HasName(has, name) || enough && isIP(name)
	})
}

func (c *Case) hasClientCA() bool { return c.Variables["ssl_ca"]+c.Variables["ssl_capath"] != "" }

// refusesClients reports whether the server is known to lack a CA for the certificates of the source's clients.
// SQL does not show the content of ssl_ca, but a generated CA is in that file.
func (c *Case) refusesClients(sameIssuer bool) bool {
	e, own := c.Expected, c.Shown
	switch {
	case !c.hasClientCA():
		return true
	case e.ClientCAs != "" && own.ClientCAs != "":
		lacks := func(ca string) bool { return !strings.Contains(own.ClientCAs, ca) }
		return slices.ContainsFunc(strings.Fields(e.ClientCAs), lacks)
	}
	return !sameIssuer && (!e.Site && e.Issuer.Name != "" || len(own.Chain) > 0 && wire.Generated(own.Chain[0]))
}

// otherCertificate has the same details in both roles, so an acceptance outlasts a failover.
func otherCertificate(c *Case) (all Findings) {
	e := c.Expected
	if c.Shown == nil || c.Source == nil && e.UUID == c.UUID {
		return nil
	}
	whose := "the source"
	if c.Source == nil {
		whose = "the former source"
	}
	add := func(detail, why string) {
		all = append(all, Finding{
			Text: "an application that verifies the server cannot log in to it: " + why, Detail: detail,
			Next: "give it a certificate like that of " + whose + ": see docs/certificates.md",
		})
	}
	issuers, until := c.Shown.path()
	sameIssuer := slices.ContainsFunc(issuers, e.Issuer.is)
	wanted := ", while that of " + whose + " is from " + instance.Literal(e.Issuer.Name)
	switch {
	case !e.Site:
	case len(issuers) == 0 || !wire.OfSite(c.Shown.Chain[0]):
		add("issuer "+e.Issuer.Name, "its certificate is self-signed or missing"+wanted)
	case !sameIssuer:
		add("issuer "+e.Issuer.Name, "its certificate is from another CA, or lacks an intermediate one"+wanted)
	case until.Before(c.Shown.Now) && (c.Source == nil || e.Until.After(c.Shown.Now)): // else nothing gets worse
		add("expired", "its certificate, or that of its CA, has expired at "+until.UTC().Format(time.RFC3339))
	case len(c.lackedNames()) > 0:
		lacks := c.lackedNames()
		add("names "+strings.Join(lacks, " "), "its certificate lacks names of "+whose+": "+some(lacks))
	}
	return append(all, when(e.X509 && c.refusesClients(sameIssuer), Finding{
		Text: "an account with REQUIRE X509, ISSUER or SUBJECT cannot log in to it: its ssl_ca lacks a CA of " +
			"the client certificates that " + whose + " accepts",
		Detail: "clients " + cmp.Or(e.ClientCAs, e.Issuer.Name),
		Next:   "give it the same ssl_ca, and run `kingbus server install` there: see docs/certificates.md",
	})...)
}
