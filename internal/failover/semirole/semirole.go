// Package semirole decides whether the cluster acknowledges to the source, or stands aside for the source's own
// semi-sync replicas. It stores that decision.
package semirole

import (
	"context"
	"encoding/json"
	"slices"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/health"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/settings/acking"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/stream"
)

// Key is the setting with the cluster's semisync.Role. It applies to all sources, because a
// server that another tool has just promoted has no standby yet.
const Key = "semi-sync"

// roleFacts are the settings on which the semi-sync role depends.
type roleFacts struct {
	stored semisync.Role
	// required means that an operator has turned semi-sync on, instead of leaving it to auto.
	required bool
	failover string
	// managed means that the source is a managed server. switched means that kingbus has promoted
	// it, and has turned on semi-sync there.
	managed, switched bool
}

// role returns the role that applies. Only an action of an operator replaces a stored role.
func (f roleFacts) role() semisync.Role {
	switch {
	case f.required, f.failover == variable.FailoverAuto, f.switched:
		return semisync.RoleAcknowledge
	case f.stored != semisync.RoleUndecided:
		return f.stored
	case f.managed && f.failover == variable.FailoverOff: // `kingbus failover` promotes
		return semisync.RoleAcknowledge
	}
	return semisync.RoleUndecided
}

// Cluster implements semisync.Cluster, which has the contract of its methods.
type Cluster struct {
	Stream    *stream.Stream
	Variables *variable.Store
	Fleet     *fleet.Fleet
}

// ServerUUID implements semisync.Cluster.
func (c Cluster) ServerUUID() string { return c.Stream.Status().Identity.ServerUUID }

// Accepted implements semisync.Cluster.
func (c Cluster) Accepted() health.Accepted { return c.Fleet.Store.Accepted() }

// OwnSyncs implements semisync.Cluster. The record can outlast the removal of a server, which kingbus then no longer
// replaces after a crash.
func (c Cluster) OwnSyncs() bool {
	source, managed := c.Fleet.LastSource()
	return managed && c.Fleet.Now().Relaxed(source.UUID).Own
}

// Role implements semisync.Cluster.
func (c Cluster) Role() (role, stored semisync.Role) {
	f := c.roleFacts()
	return f.role(), f.stored
}

// StoreRole implements semisync.Cluster.
func (c Cluster) StoreRole(ctx context.Context, role semisync.Role) error {
	return meta.Decide(meta.Automatic(ctx), c.Stream, func(meta.Settings) (map[string]json.RawMessage, error) {
		f := c.roleFacts() // not older than the settings whose revision the leader checks
		if now := f.role(); f.stored == role || now != role && now != semisync.RoleUndecided {
			return nil, nil
		}
		return map[string]json.RawMessage{Key: meta.Encode(role)}, nil
	})
}

func (c Cluster) roleFacts() roleFacts {
	values := c.Variables.Values()
	set, _ := c.Variables.Set()
	f := roleFacts{
		failover: values.Failover,
		required: values.SemiSync == acking.ModeOn ||
			values.SemiSync == acking.ModeAuto && slices.Contains(set, "rpl_semi_sync_replica_enabled"),
	}
	_ = json.Unmarshal(c.Stream.Settings().Values[Key], &f.stored) // undecided if it is missing
	last, _ := c.Fleet.Store.Switch()                              // the Runner logs the error
	if source, managed := c.Fleet.Source(); managed {
		f.managed = true
		f.switched = last != nil && last.SemiSync && !last.Promoted && last.To == source.Name
	}
	return f
}
