package admin

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/base/formats"
	"kingbus/internal/failover/maintenance"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/cluster"
)

// Removals is a removal.Book.
type Removals interface {
	Note(ctx context.Context, node string, id uint64) error
	Forget(ctx context.Context, node string) error
	Exposed() []check.RemovedNode
}

// removeNode first records the secrets of a member, because this node may be the one that is removed.
func (s *Server) removeNode(ctx context.Context, name string) error {
	c := s.cfg.Status().Cluster
	m, isMember := c.Member(name)
	if isMember && s.cfg.Removals != nil && c.Format >= formats.Maintenance {
		if err := s.cfg.Removals.Note(ctx, name, m.ID); err != nil {
			return err
		}
	}
	return s.cfg.Group.Remove(ctx, name)
}

func (s *Server) forgetNode(ctx context.Context, name string) error {
	if s.cfg.Removals == nil {
		return nil
	}
	return s.cfg.Removals.Forget(ctx, name)
}

// removedNodes returns the nodes whose secrets are still valid. A node whose removal has failed is still a member.
// A new one with the same name has another id.
func (s *Server) removedNodes(c api.Cluster) []check.RemovedNode {
	if s.cfg.Removals == nil {
		return nil
	}
	return slices.DeleteFunc(s.cfg.Removals.Exposed(), func(n check.RemovedNode) bool {
		m, isMember := c.Member(n.Name)
		return isMember && m.ID == n.ID
	})
}

// maintenanceOf returns the maintenance, unless its node was removed since.
func (s *Server) maintenanceOf(c api.Cluster) (m roster.Maintenance) {
	if s.cfg.Maintenance != nil {
		m = s.cfg.Maintenance()
	}
	if _, isMember := c.Member(m.Node); !isMember {
		return roster.Maintenance{}
	}
	return m
}

// getMaintenance reports none only if a majority confirms that, because a node that is cut off misses new ones.
func (s *Server) getMaintenance(r *http.Request) (api.Maintained, error) {
	if s.maintenanceOf(s.cfg.Status().Cluster).Node == "" && s.cfg.CatchUp != nil {
		ctx, cancel := context.WithTimeout(r.Context(), changeTime)
		defer cancel()
		if s.cfg.CatchUp(ctx) != nil {
			return api.Maintained{}, fmt.Errorf("it is unknown whether a machine is in maintenance: %w",
				cluster.ErrNoLeader)
		}
	}
	if m := s.maintenanceOf(s.cfg.Status().Cluster); m.Node != "" {
		return api.Maintained{Machine: &m}, nil
	}
	return api.Maintained{}, nil
}

func (s *Server) maintain(
	ctx context.Context, _ *http.Request, q maintenance.Request,
) (p maintenance.Progress, what string, err error) {
	if s.cfg.Maintain == nil {
		return p, "", fail(api.CodeNotFound, "this node manages no servers")
	}
	if err := q.Check(); err != nil {
		return p, "", &failure{code: api.CodeBadRequest, err: err}
	}
	switch p, err = s.cfg.Maintain(ctx, q); {
	case !p.Done && err == nil: // the client repeats the request, and nothing has changed
	case q.End:
		what = "end the maintenance of this machine"
	default:
		what = "begin the maintenance of this machine"
	}
	return p, what, refusedPlan(err)
}
