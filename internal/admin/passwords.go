package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"kingbus/internal/settings/password"
)

func (s *Server) passwordRoutes() []route {
	return []route{
		{
			"POST", "/api/v1/passwords/read", "readPasswords", mayChange, s.answered(s.readPasswords),
			"The accounts of kingbus at the MySQL servers, with the passwords that rotations have set", nil,
			password.Passwords{},
		},
		{
			"POST", "/api/v1/passwords/rotation", "advanceRotation", mayChange, s.change(s.advanceRotation),
			"Store a stage of `kingbus server rotate-password`", password.RotationStage{}, nil,
		},
	}
}

// readPasswords is logged like a change if its response has a password.
func (s *Server) readPasswords(ctx context.Context, _ *http.Request, _ []byte) (any, string, error) {
	if s.cfg.Logins == nil {
		return nil, "", fail(CodeNotFound, "this node manages no servers")
	}
	all, err := s.cfg.Logins.Passwords(ctx)
	if len(all.Rotated) == 0 {
		return all, "", err
	}
	return all, "read the rotated passwords", err
}

func (s *Server) advanceRotation(ctx context.Context, _ *http.Request, body []byte) (string, error) {
	q, err := decode[password.RotationStage](body, "a stage of a rotation")
	if err != nil {
		return "", err
	}
	if s.cfg.Logins == nil {
		return "", fail(CodeNotFound, "this node manages no servers")
	}
	if err := q.Check(); err != nil {
		return "", &failure{CodeBadRequest, err, ""}
	}
	if err = s.cfg.Logins.AdvanceRotation(ctx, q); errors.Is(err, password.ErrOtherRotation) {
		err = &failure{CodeBadRequest, err, "run `kingbus server rotate-password` again"}
	}
	return fmt.Sprintf("rotate the password of %q: %s", q.User, q.Stage), err
}
