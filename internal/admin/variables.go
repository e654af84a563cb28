package admin

import (
	"context"
	"net/http"

	"kingbus/internal/admin/api"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/archive/upload"
)

// Variables manages the settings that apply to all nodes and can be changed. *variable.Store
// implements it.
type Variables interface {
	Show() []variable.Shown
	Change(ctx context.Context, set map[string]string, reset []string) error
}

func (s *Server) settings(*http.Request) ([]config.Given, error) {
	return append([]config.Given{}, s.cfg.Settings...), nil
}

func (s *Server) variables(*http.Request) ([]variable.Shown, error) {
	return s.cfg.Variables.Show(), nil
}

func (s *Server) changeVariables(ctx context.Context, _ *http.Request, c api.VariablesChange) (string, error) {
	if len(c.Set)+len(c.Reset) == 0 {
		return "", fail(api.CodeBadRequest, "the request names no variable")
	}
	err := s.cfg.Variables.Change(ctx, c.Set, c.Reset)
	if err == nil && c.Confirm {
		err = s.cfg.Archive.ConfirmRetention(ctx)
	}
	return "variables: " + brief(c), err
}

func (s *Server) previewRetention(
	ctx context.Context, _ *http.Request, c api.VariablesChange,
) (upload.Expiring, string, error) {
	e, err := s.cfg.Archive.PreviewRetention(ctx, c)
	return e, "", err
}
