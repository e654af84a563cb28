package api

import (
	"time"

	"kingbus/internal/failover/maintenance"
	"kingbus/internal/failover/roster"
)

// The operations for the restart and the removal of machines.
var (
	OpGetMaintenance = read[Maintained]("GET /api/v1/maintenance", "getMaintenance", MayLook,
		"The machine that is in maintenance, if there is one")
	OpMaintain = exchange[maintenance.Request, maintenance.Progress]("POST /api/v1/maintenance", "maintain", MayChange,
		"Make the machine of this node safe to restart, or end that. Repeat the request until it is done or refused",
		takes("a maintenance"), lasts(4*time.Minute))
	OpForgetNode = action("POST /api/v1/cluster/nodes/{name}/wiped", "forgetNode", MayChange,
		"State that the disk of a removed node is wiped, which ends the finding removed_node")
)

// Maintained is the response of OpGetMaintenance.
type Maintained struct {
	// Machine is missing if none is in maintenance.
	Machine *roster.Maintenance `json:"machine,omitempty"`
}
