package check

import (
	"slices"
	"strings"

	"kingbus/internal/health"
	"kingbus/internal/settings/permission"
)

// setNetworks is the command that gives primary-listen its networks.
const setNetworks = "kingbus config set primary-networks=NETWORKS"

// defaults adds what is open although no setting asks for that, and the ports that are closed for want of one.
func (f *findings) defaults(c Cluster) {
	const networks = "NETWORKS are those of your applications, like 10.0.1.0/24. To admit everybody, " +
		"give 0.0.0.0/0,::/0"
	var link, archive bool
	var open []string
	for _, d := range c.Defaults {
		switch {
		case d.Kind == permission.Link:
			link = link || d.Permitted
		case d.Kind == permission.Archive: // a recovered cluster may continue one without a permission
			archive = true
		case d.Kind == permission.Port && d.Permitted:
			open = append(open, d.Node)
		case d.Kind == permission.Port:
			f.warn(health.Finding{
				ID: "port_closed", About: health.AboutNode, Name: d.Node, Brief: "admits no applications",
				Text:    "primary-listen refuses all connections, because primary-networks is not set",
				Command: setNetworks, Next: networks,
			})
		}
	}
	if link && c.Source != "" {
		f.warn(unverifiedLink(c.Servers))
	}
	if a := c.Archive; archive && a != nil && a.Node != "" && a.Error == "" && !a.Encrypted {
		f.warn(health.Finding{
			ID: "plain_archive", Command: "(umask 077; set -C; kingbus archive key > archive.key)",
			Text: "the archive has no key, so everybody with access to it can read all rows",
			Next: "then copy archive.key to each node, name it in archive-identity-file, and restart one node at a " +
				"time. Keep another copy elsewhere. To go on without a key, run " +
				"`kingbus config set archive-unencrypted=true`",
		})
	}
	if len(open) > 0 {
		f.warn(health.Finding{
			ID: "open_port", Command: setNetworks, Next: networks,
			Text: "primary-listen of " + strings.Join(open, ", ") + " admits all networks, as it did before the " +
				"upgrade. MySQL sees each client as coming from a node, so the host of an account keeps nobody out",
		})
	}
}

// unverifiedLink has a command only if all servers are known to have a lasting key. Otherwise, that command could
// close the link, and commits would wait.
func unverifiedLink(servers Servers) health.Finding {
	const pin, keep = "kingbus config set source-tls=pinned", "To go on as before, run " +
		"`kingbus config set source-tls=preferred`"
	found := health.Finding{
		ID: "unverified_link",
		Text: "kingbus does not verify the MySQL servers, and needs no TLS there, as before the upgrade. So an " +
			"impostor can get its password, and feed it other rows",
		Next: "give each MySQL server a certificate that outlasts its restart: " +
			"see docs/security.md#the-source. Then run `" +
			pin + "`. " + keep,
	}
	if !lacksKey(servers.Source) && !slices.ContainsFunc(servers.Replicas, lacksKey) {
		found.Command, found.Next = pin, "the link reconnects once, and the cluster remembers the servers' keys. "+keep
	}
	return found
}

// lacksKey reports whether a server has not shown that it offers TLS, with a key that outlasts its restart.
func lacksKey(s Server) bool {
	v := s.State.Variables
	versions, limited := v["tls_version"]
	return v["ssl_cert"] == "" || limited && versions == "" || v["have_ssl"] != "" && v["have_ssl"] != "YES"
}
