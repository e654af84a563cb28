package node

import (
	"context"
	"encoding/json"
	"slices"

	"kingbus/internal/health"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/settings/acking"
	"kingbus/internal/settings/variable"
)

// roleKey is the setting with the cluster's semisync.Role. It applies to all sources, because a
// server that another tool has just promoted has no standby yet. Nodes before 0.4.0 ignore it.
const roleKey = "semi-sync"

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
	case f.managed && f.failover == variable.FailoverOff: // `kingbus source failover` promotes
		return semisync.RoleAcknowledge
	}
	return semisync.RoleUndecided
}

// semiCluster implements semisync.Cluster, which has the contract of its methods.
type semiCluster struct{ *Node }

func (c semiCluster) ServerUUID() string { return c.stream.Status().Identity.ServerUUID }

func (c semiCluster) Accepted() health.Accepted { return c.roster.Accepted() }

func (c semiCluster) Role() (role, stored semisync.Role) {
	f := c.roleFacts()
	return f.role(), f.stored
}

func (c semiCluster) StoreRole(ctx context.Context, role semisync.Role) error {
	return meta.Decide(meta.Automatic(ctx), c.stream, func(meta.Settings) (map[string]json.RawMessage, error) {
		f := c.roleFacts() // not older than the settings whose revision the leader checks
		if now := f.role(); f.stored == role || now != role && now != semisync.RoleUndecided {
			return nil, nil
		}
		return map[string]json.RawMessage{roleKey: meta.Encode(role)}, nil
	})
}

func (c semiCluster) roleFacts() roleFacts {
	values := c.variables.Values()
	set, _ := c.variables.Set()
	f := roleFacts{
		failover: values.Failover,
		required: values.SemiSync == acking.ModeOn ||
			values.SemiSync == acking.ModeAuto && slices.Contains(set, "rpl_semi_sync_replica_enabled"),
	}
	_ = json.Unmarshal(c.stream.Settings().Values[roleKey], &f.stored) // undecided if it is missing
	last, _ := c.roster.Switch()                                       // the Runner logs the error
	if source, managed := c.servers.Source(); managed {
		f.managed = true
		f.switched = last != nil && last.SemiSync && !last.Promoted && last.To == source.Name
	}
	return f
}
