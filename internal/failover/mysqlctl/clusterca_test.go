package mysqlctl

import (
	"testing"

	"kingbus/internal/mysql/instance"
)

// TestKeepingCA: the cluster's CA stays in a channel only where it cannot stop a rejoin or a failover.
func TestKeepingCA(t *testing.T) {
	const ours, off = "/etc/" + ClusterCAFile, ", MASTER_SSL_CA = '', MASTER_SSL_VERIFY_SERVER_CERT = 0"
	for _, c := range []struct{ file, user, errno, want string }{
		{ours, "kingbus-r1", "0", ", MASTER_SSL_CA = '" + ours + "', MASTER_SSL_VERIFY_SERVER_CERT = 1"},
		{ours, "kingbus-donor", "0", off},
		{ours, "kingbus-r1", erTLS, off},
		{"/etc/own.pem", "kingbus-r1", erTLS, ""},
	} {
		channel := instance.Channel{"Source_SSL_CA_File": c.file, "Source_User": c.user, "Last_IO_Errno": c.errno}
		if got := (Replication{User: "kingbus-r1"}).keepingCA(channel, true).tls; got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
