package health

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/certtest"
)

// expectsSiteCA gives a server without TLS a source with a certificate of the site.
func expectsSiteCA(s *site) { s.Shown, s.Expected = &Shown{}, Expected{UUID: "former", Site: true} }

// TestCertificates compares r1 with db1, as its replica and as its successor.
func TestCertificates(t *testing.T) {
	var nobody certtest.Identity
	root := nobody.CA(t, "corp")
	issuing := root.CA(t, "issuing")
	type server struct {
		chain     []*x509.Certificate
		clientCAs string
	}
	of := func(ca certtest.Identity, names string) server {
		return server{chain: ca.Server(t, strings.Fields(names)...).Chain}
	}
	only := func(n int, s server) server { return server{chain: s.chain[:n]} }
	accepting := func(cas string, s server) server { return server{s.chain, cas} }
	generated := func() server { return of(nobody.CA(t, "MySQL_Server_8.4.2_Auto_Generated_CA_Certificate"), "") }
	db1, r1 := of(issuing, "mysql.corp db1 db1.corp"), of(issuing, "mysql.corp r1")
	namesake := of(nobody.CA(t, "corp"), "mysql.corp")
	for name, tc := range map[string]struct {
		db1, r1 server
		x509    bool
		want    string
	}{
		"generated":             {generated(), generated(), false, ""},
		"self-signed":           {of(nobody, ""), server{}, false, ""},
		"only the replica":      {generated(), r1, false, ""},
		"the same CA":           {db1, r1, true, ""},
		"another intermediate":  {only(2, db1), of(root.CA(t, "next"), "mysql.corp"), false, ""},
		"without the root":      {db1, only(2, r1), false, ""},
		"a wildcard":            {db1, of(root, "*.corp"), false, ""},
		"own addresses":         {of(root, "10.0.0.1 10.0.0.9"), of(root, "10.0.0.2 10.0.0.9"), false, ""},
		"a generated replica":   {db1, generated(), false, "issuer CN=corp"},
		"no TLS":                {db1, server{}, false, "issuer CN=corp"},
		"a CA of the same name": {only(2, db1), only(1, namesake), false, "issuer CN=corp"},
		"no intermediate":       {db1, only(1, r1), false, "issuer CN=corp"},
		"no common name":        {db1, of(root, "r1"), false, "names mysql.corp"},
		"no virtual address":    {of(root, "10.0.0.9"), of(root, "r1"), false, "names 10.0.0.9"},
		"expired":               {db1, r1, false, "expired"},
		"clients, generated":    {generated(), generated(), true, "clients CN=MySQL"},
		"clients, more CAs":     {accepting("a", db1), accepting("a b", r1), true, ""},
		"clients, another CA":   {accepting("a b", db1), accepting("a", r1), true, "clients a b"},
		"no clients":            {accepting("a b", db1), accepting("a", r1), false, ""},
	} {
		caseOf := func(name string, s server) *Case {
			c := &Case{Name: name, State: instance.Of(map[string]string{"ssl_ca": "ca.pem"}, false)}
			c.UUID, c.Known = name, c.Known|settings|instance.Users
			c.Users.All = []instance.User{{Name: "shop", Host: "%", X509: tc.x509}}
			c.Shown = &Shown{Chain: s.chain, Host: name, ClientCAs: s.clientCAs, Now: time.Now()}
			return c
		}
		source, it := caseOf("db1", tc.db1), caseOf("r1", tc.r1)
		it.Expected = source.Expects()
		if name == "expired" {
			it.Shown.Now, it.Expected.Until = time.Now().Add(2*certtest.Lifetime), time.Now().Add(3*certtest.Lifetime)
		}
		for _, it.Source = range []*instance.State{&source.State, nil} {
			found := otherCertificate(it)
			if len(found) != min(len(tc.want), 1) || tc.want != "" && !strings.HasPrefix(found[0].Detail, tc.want) {
				t.Errorf("%s, as a replica %t: got %+v, want %q", name, it.Source != nil, found, tc.want)
			}
		}
		if it.UUID = source.UUID; len(otherCertificate(it)) > 0 {
			t.Errorf("%s: the source may not change its own certificate", name)
		}
	}
}
