package roster

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
)

// Maintenance is the value of formats.MaintenanceKey: the one machine that may restart. Package maintenance grants and
// ends it. The zero value means that there is none.
type Maintenance struct {
	// Node is the node of the machine, and Servers are its managed servers.
	Node    string   `json:"node"`
	Servers []string `json:"servers,omitempty"`
	// Boot identifies the start of the machine in which the maintenance has begun.
	Boot  string    `json:"boot,omitempty"`
	Began time.Time `json:"began"`
	// Until is when the absence of the machine begins to raise alerts.
	Until time.Time `json:"until"`
	// Ending means that an operator has ended it, and that the machine has not caught up yet.
	Ending bool `json:"ending,omitempty"`
}

// Maintenance returns the machine that is in maintenance.
func (r *Roster) Maintenance() (m Maintenance) {
	if meta.Decode(r.Values[formats.MaintenanceKey], &m) != nil {
		return Maintenance{}
	}
	return m
}

// Quiet returns for how long the absence of the machine still raises no alert.
func (m Maintenance) Quiet() time.Duration {
	if m.Node == "" {
		return 0
	}
	return max(0, time.Until(m.Until))
}

// Admits returns an error for a switchover to a server whose machine may restart at any moment. A failover may take it.
func (m Maintenance) Admits(sw Switch) error {
	if sw.Failover || sw.Promoted || !slices.Contains(m.Servers, sw.To) {
		return nil
	}
	return fmt.Errorf("%w: %s is on the machine of the node %s. That ends after its restart, or with "+
		"`kingbus maintenance --end` there", ErrInMaintenance, sw.To, m.Node)
}

// ErrInMaintenance is the error of Admits.
var ErrInMaintenance = errors.New("the server is in maintenance")
