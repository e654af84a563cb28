package api

import (
	"kingbus/internal/failover/install"
	"kingbus/internal/failover/roster"
)

// The operations with which managed replicas come to verify the nodes.
var (
	OpGetReplicaCA = read[install.ClusterCA]("GET /api/v1/replica-ca", "getReplicaCA", MayLook,
		"The certificate of the cluster's CA, and its copies on the machines of the servers")
	OpPutCAFile = change[roster.CAFile]("POST /api/v1/replica-ca/files", "putCAFile", MayChange,
		"Record that the machine of a server has the cluster's CA, so that the server verifies the nodes as a replica",
		takes("a file with the CA"))
)
