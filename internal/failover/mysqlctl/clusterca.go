package mysqlctl

import (
	"context"
	"path"

	"kingbus/internal/mysql/instance"
)

// ClusterCAFile is the name of the cluster's CA on the machine of a server. kingbus changes a channel's CA only if it
// has this name, so an operator's own choice stays.
const ClusterCAFile = "kingbus-cluster-ca.pem"

// ClusterCA returns the path of the cluster's CA in the options of a channel, or "".
func ClusterCA(channel instance.Channel) string {
	if file := channel["Source_SSL_CA_File"]; path.Base(file) == ClusterCAFile {
		return file
	}
	return ""
}

// Verifies reports whether the channel of a replica checks the certificate of its source. For MySQL, a CA is enough.
func Verifies(st instance.State) bool {
	return st.Channel["Source_SSL_Verify_Server_Cert"] == "Yes" ||
		!st.MariaDB() && st.Channel["Source_SSL_CA_File"]+st.Channel["Source_SSL_CA_Path"] != ""
}

// FailsTLS reports whether a channel has the cluster's CA, and its last connection has failed in the TLS handshake.
func FailsTLS(channel instance.Channel) bool {
	return ClusterCA(channel) != "" && channel["Last_IO_Errno"] == erTLS
}

// caOptions returns the options with which a channel verifies the nodes, or with "" does not.
func caOptions(file string, maria bool) string {
	word, verify := "SOURCE", "1"
	if maria {
		word = "MASTER"
	}
	if file == "" {
		verify = "0"
	}
	return word + "_SSL_CA = " + instance.Literal(file) + ", " + word + "_SSL_VERIFY_SERVER_CERT = " + verify
}

// keepingCA returns how a server replicates whose channel may have the cluster's CA. The CA must not keep it from the
// nodes, so it stays only if it has worked for this server. After a CLONE, the channel is that of the donor, whose
// machine may have other files. The leader turns the verification on again: see VerifyNodes.
func (r Replication) keepingCA(channel instance.Channel, maria bool) Replication {
	file := ClusterCA(channel)
	if file == "" || r.tls != "" {
		return r
	}
	if channel["Source_User"] != r.User || FailsTLS(channel) {
		file = ""
	}
	r.tls = ", " + caOptions(file, maria)
	return r
}

// VerifyNodes makes a replica verify the nodes with the CA in a file of its machine. "" turns that off. The replica
// connects again, and a MariaDB drops its relay log. allowed is that of MoveMaria.
func (c Conn) VerifyNodes(ctx context.Context, file string, allowed func(context.Context) error) error {
	options := caOptions(file, c.MariaDB())
	if c.MariaDB() {
		return c.changeMaria(ctx, "change the CA", options, allowed)
	}
	if err := allowed(ctx); err != nil {
		return err
	}
	return c.changeReceiver(ctx, options)
}
