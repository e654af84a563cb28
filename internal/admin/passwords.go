package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"kingbus/internal/admin/api"
	"kingbus/internal/settings/password"
)

// readPasswords is logged like a change if its response has a password.
func (s *Server) readPasswords(ctx context.Context, _ *http.Request, _ api.None) (password.Passwords, string, error) {
	if s.cfg.Logins == nil {
		return password.Passwords{}, "", fail(api.CodeNotFound, "this node manages no servers")
	}
	all, err := s.cfg.Logins.Passwords(ctx)
	if len(all.Rotated) == 0 {
		return all, "", err
	}
	return all, "read the rotated passwords", err
}

func (s *Server) advanceRotation(ctx context.Context, _ *http.Request, q password.RotationStage) (string, error) {
	if s.cfg.Logins == nil {
		return "", fail(api.CodeNotFound, "this node manages no servers")
	}
	if err := q.Check(); err != nil {
		return "", &failure{api.CodeBadRequest, err, ""}
	}
	err := s.cfg.Logins.AdvanceRotation(ctx, q)
	if errors.Is(err, password.ErrOtherRotation) {
		err = &failure{api.CodeBadRequest, err, "run `kingbus server rotate-password` again"}
	}
	return fmt.Sprintf("rotate the password of %q: %s", q.User, q.Stage), err
}

func (s *Server) keepBackupPassword(
	ctx context.Context, _ *http.Request, q password.Keep,
) (password.Kept, string, error) {
	if s.cfg.Logins == nil {
		return password.Kept{}, "", fail(api.CodeNotFound, "this node manages no servers")
	}
	if err := q.Check(); err != nil {
		return password.Kept{}, "", &failure{api.CodeBadRequest, err, ""}
	}
	kept, err := s.cfg.Logins.KeepBackupPassword(ctx, q)
	if q.DryRun {
		return kept, "", err
	}
	return kept, fmt.Sprintf("store the password of %q", q.User), err
}
