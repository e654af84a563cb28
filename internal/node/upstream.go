package node

import (
	"context"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/replication/source"
)

// watchUpstream checks whether the source is stale, while this node follows it.
func (n *Node) watchUpstream() {
	n.repeat("replication of the source", 2*time.Second, func(ctx context.Context) {
		n.witness.Watch(ctx, n.following.Load().Puller)
	})
}

// pulling returns the status of this node's link to the source, which is zero if there is none.
func (n *Node) pulling() source.Status {
	if p := n.following.Load().Puller; p != nil {
		return p.Status()
	}
	return source.Status{}
}

// showUpstream adds to a status whether the source is stale. Later times cannot be restored.
func showUpstream(st *api.Status, u source.Upstream) {
	if u == (source.Upstream{}) {
		return
	}
	st.Source.Upstream = &u
	if a := st.Archive; a != nil && u.Stale != "" && a.Newest.After(u.Certain) {
		if a.Newest = u.Certain.Truncate(time.Second); a.Newest.Before(a.Oldest) {
			a.Oldest, a.Newest = time.Time{}, time.Time{}
		}
	}
}
