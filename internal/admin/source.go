package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"kingbus/internal/settings/follow"
)

// Follow manages the source that the cluster follows. *follow.Store implements it.
type Follow interface {
	Setting() (follow.Setting, uint64, error)
	Change(ctx context.Context, c follow.Change) error
	Start(ctx context.Context, until string) error
	Stop(ctx context.Context) error
	Reset(ctx context.Context) error
}

// Followed describes the source that the cluster follows, and the connection to it.
type Followed struct {
	// Said has the cluster's settings for its source, except the password. For everything else,
	// each node uses its own settings.
	Said follow.Change `json:"said"`
	// HasPassword is true if the cluster has a password for the source.
	HasPassword bool `json:"has_password"`
	// Stopped is true while replication is stopped for the whole cluster. Only an explicit start
	// ends this.
	Stopped bool `json:"stopped"`
	// Until is the position where replication stops, or has stopped. It is "" if there is none.
	Until string `json:"until,omitempty"`
	// Keys are the pinned keys of the source and the managed servers, by address.
	Keys map[string]follow.Keys `json:"keys,omitempty"`
	// Link is the connection of this node to the source.
	Link Source `json:"link"`
}

func (s *Server) source(w http.ResponseWriter, _ *http.Request) {
	now, _, err := s.cfg.Follow.Setting()
	if err != nil {
		s.fail(w, &failure{CodeUnavailable, err, "install the version that the other nodes use"})
		return
	}
	var keys map[string]follow.Keys
	if s.cfg.Logins != nil {
		keys = s.cfg.Logins.Keys()
	}
	s.json(w, http.StatusOK, Followed{
		Said: now.Change(), HasPassword: now.Password != "", Stopped: now.Stopped, Until: now.Until,
		Keys: keys, Link: s.snapshot().Source,
	})
}

func (s *Server) changeSource(ctx context.Context, _ *http.Request, body []byte) (string, error) {
	c, err := decode[follow.Change](body, "a change of the source")
	if err != nil {
		return "", err
	}
	shown := c
	if c.Password != nil {
		shown.Password = new(hidden)
	}
	err = s.cfg.Follow.Change(ctx, c)
	if errors.Is(err, follow.ErrRunning) && s.cfg.Logins != nil && c == (follow.Change{Password: c.Password}) {
		err = s.cfg.Logins.Rotate(ctx, *c.Password)
	}
	return "change the settings of the source: " + brief(shown), err
}

// StartSource is the body of a request to start replication.
type StartSource struct {
	// Until is where replication stops: after:SET or before:SET with GTIDs, or FILE:POSITION at the
	// source. "" means that it does not stop.
	Until string `json:"until,omitempty"`
}

func (s *Server) startSource(ctx context.Context, _ *http.Request, body []byte) (string, error) {
	var start StartSource
	if len(body) > 0 {
		var err error
		if start, err = decode[StartSource](body, "a request to start replication"); err != nil {
			return "", err
		}
	}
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

func (s *Server) stopSource(ctx context.Context, _ *http.Request, _ []byte) (string, error) {
	err := s.cfg.Follow.Stop(ctx)
	if errors.Is(err, follow.ErrStopped) {
		err = nil
	}
	return "stop replication from the source", err
}

func (s *Server) resetSource(ctx context.Context, _ *http.Request, _ []byte) (string, error) {
	return "remove the settings of the source", s.cfg.Follow.Reset(ctx)
}
