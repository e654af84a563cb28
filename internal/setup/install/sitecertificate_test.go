package install

import (
	"slices"
	"strings"
	"testing"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/follow"
	"kingbus/test/kit/certtest"
)

// TestSiteCertificate: what the cluster is told about the files of ssl_cert and ssl_ca.
func TestSiteCertificate(t *testing.T) {
	var nobody certtest.Identity
	root, other := nobody.CA(t, "corp"), nobody.CA(t, "other")
	issuing, generated := root.CA(t, "issuing"), nobody.CA(t, "MySQL_Server_8.4.2_Auto_Generated_CA_Certificate")
	own, before := issuing.Server(t, "db1"), issuing.Server(t, "db1")
	record := func(id certtest.Identity) follow.Authorities {
		return follow.Authorities{{Key: id.Key(), Names: []string{"db1"}, CA: wire.EncodeCertificates(issuing.Chain)}}
	}
	none := follow.Authorities{}
	for name, tc := range map[string]struct {
		id, ca         certtest.Identity
		pinned         string // "" is a server that the cluster does not know
		stored         follow.Authorities
		announce, save bool
		warning        string
	}{
		"before prepare":     {own, issuing, "", none, false, true, ""},
		"pinned":             {own, issuing, own.Key(), none, false, true, ""},
		"complete":           {own, issuing, own.Key(), record(own), false, false, ""},
		"before its restart": {own, issuing, before.Key(), none, true, true, ""},
		"before a renewal":   {own, issuing, before.Key(), record(before), false, true, ""},
		"another ssl_ca":     {own, nobody, before.Key(), none, true, false, "does not verify"},
		"another name":       {issuing.Server(t, "r1"), issuing, before.Key(), none, true, false, "lacks the host"},
		"generated":          {generated.Server(t, "db1"), generated, before.Key(), none, false, false, ""},
		"self-signed":        {other, other, before.Key(), none, false, false, ""},
	} {
		var p plan
		p.site = siteCertificate{chain: tc.id.Chain[:1], cas: slices.Concat(other.Chain, tc.ca.Chain)}
		p.site.pins = Pins{map[string]follow.Keys{"db1:1": {Key: tc.pinned}}, tc.stored}
		p.inCluster.source, p.inCluster.Source = tc.pinned != "", "db1:1"
		p.planSiteCertificate()
		warned := strings.Join(p.out.Warnings, "")
		if (p.site.announce == tc.id.Key()) != tc.announce || (p.site.store.CA == record(own)[0].CA) != tc.save ||
			!strings.Contains(warned, tc.warning) || tc.warning == "" && warned != "" {
			t.Errorf("%s: got %q, %q", name, p.out.Actions, warned)
		}
	}
}
