package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"kingbus/internal/admin/api"
	"kingbus/internal/settings/follow"
)

// Follow manages the source that the cluster follows. *follow.Store implements it.
type Follow interface {
	Setting() (follow.Setting, uint64, error)
	Change(ctx context.Context, c follow.Change) error
	Start(ctx context.Context, until string) error
	Stop(ctx context.Context) error
	Leave(ctx context.Context) error
	Reset(ctx context.Context) error
}

func (s *Server) source(*http.Request) (api.Followed, error) {
	now, _, err := s.cfg.Follow.Setting()
	if err != nil {
		return api.Followed{}, &failure{api.CodeUnavailable, err, "install the version that the other nodes use"}
	}
	out := api.Followed{
		Said: now.Change(), HasPassword: now.Password != "", Stopped: now.Stopped, Until: now.Until,
		Left: now.Left, Link: s.snapshot().Source,
	}
	if s.cfg.Logins != nil {
		out.Keys, out.Servers = s.cfg.Logins.Keys(), s.cfg.Logins.Known()
	}
	if s.cfg.CA != nil {
		out.Authorities = s.cfg.CA.Authorities()
	}
	return out, nil
}

func (s *Server) changeSource(ctx context.Context, _ *http.Request, c follow.Change) (string, error) {
	shown := c
	if c.Password != nil {
		shown.Password = new(hidden)
	}
	err := s.cfg.Follow.Change(ctx, c)
	if errors.Is(err, follow.ErrRunning) && s.cfg.Logins != nil && c == (follow.Change{Password: c.Password}) {
		err = s.cfg.Logins.Rotate(ctx, *c.Password)
	}
	return "change the settings of the source: " + brief(shown), err
}

func (s *Server) startSource(ctx context.Context, _ *http.Request, start api.StartSource) (string, error) {
	what := "start replication from the source"
	if start.Until != "" {
		what += fmt.Sprintf(" until %.1024s", start.Until)
	}
	err := s.cfg.Follow.Start(ctx, start.Until)
	if errors.Is(err, follow.ErrFollowed) && start.Until == "" { // every change may be repeated
		err = nil
	}
	return what, err
}

func (s *Server) stopSource(ctx context.Context, _ *http.Request) (string, error) {
	err := s.cfg.Follow.Stop(ctx)
	if errors.Is(err, follow.ErrStopped) {
		err = nil
	}
	return "stop replication from the source", err
}

func (s *Server) leaveSource(ctx context.Context, _ *http.Request) (string, error) {
	return "stop replication from the source, and end the binlog on purpose", s.cfg.Follow.Leave(ctx)
}

func (s *Server) resetSource(ctx context.Context, _ *http.Request) (string, error) {
	return "remove the settings of the source", s.cfg.Follow.Reset(ctx)
}
