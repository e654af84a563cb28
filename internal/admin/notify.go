package admin

import (
	"context"
	"net/http"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/webhook"
	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/notifying"
)

// View returns what the status contributes to notifications. It asks no MySQL server.
func (s *Server) View() webhook.View {
	st := s.snapshot()
	c := st.Cluster
	return webhook.View{
		Cluster: s.clusterOf(st), ID: c.ID, Leads: c.Role == api.RoleLeader && !c.Stale,
		Joining: c.Role == api.RoleWaiting || c.Installing != nil, Disk: st.Disk, Certificates: st.Certificates,
	}
}

func (s *Server) testNotifications(ctx context.Context, _ *http.Request, _ api.None) (api.Notified, string, error) {
	if s.cfg.Notifier == nil {
		return api.Notified{}, "", fail(api.CodeConflict, "this node sends no notifications")
	}
	accepted, err := s.cfg.Notifier.Test(ctx)
	if err != nil {
		err = &failure{code: api.CodeConflict, err: err}
	}
	return api.Notified{Accepted: accepted}, "send a test notification", err
}

func (s *Server) setNotifications(
	ctx context.Context, _ *http.Request, c notifying.Change,
) (r api.Overridden, what string, err error) {
	if s.cfg.Notifier == nil {
		return r, "", fail(api.CodeConflict, "this node sends no notifications")
	}
	if err := c.Check(); err != nil {
		return r, "", &failure{code: api.CodeBadRequest, err: err}
	}
	if format := s.snapshot().Cluster.Format; format < formats.NotifyURLs {
		return r, "", meta.TooEarly("an address for notifications in the cluster", formats.NotifyURLs, format)
	}
	r.Own, err = s.cfg.Notifier.Set(ctx, c)
	return r, "set the addresses for notifications", err
}
