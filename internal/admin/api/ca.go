package api

import (
	"kingbus/internal/failover/roster"
	"kingbus/internal/settings/follow"
	"kingbus/internal/setup/install"
)

// The operations with which managed replicas come to verify the nodes.
var (
	OpGetReplicaCA = read[install.ClusterCA]("GET /api/v1/replica-ca", "getReplicaCA", MayLook,
		"The certificate of the cluster's CA, and its copies on the machines of the servers")
	OpPutCAFile = change[roster.CAFile]("POST /api/v1/replica-ca/files", "putCAFile", MayChange,
		"Record that the machine of a server has the cluster's CA, so that the server verifies the nodes as a replica",
		takes("a file with the CA"))
)

// OpPutAuthority lets a certificate of the site be renewed without a step.
var OpPutAuthority = change[follow.Authority]("POST /api/v1/server-cas", "putAuthority", MayChange,
	"Record the CA that has issued the certificate of a server, so that it may renew the pinned key",
	takes("a key with its CA"))
