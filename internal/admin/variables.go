package admin

import (
	"context"
	"net/http"

	"kingbus/internal/settings/config"
	"kingbus/internal/settings/variable"
)

// Variables manages the settings that apply to all nodes and can be changed. *variable.Store
// implements it.
type Variables interface {
	Show() []variable.Shown
	Change(ctx context.Context, set map[string]string, reset []string) error
}

// VariablesChange changes several variables. Either all changes are applied, or none.
type VariablesChange struct {
	// Set has new values by name, in the format of the list of variables.
	Set map[string]string `json:"set,omitempty"`
	// Reset names variables that each node takes from its own settings again.
	Reset []string `json:"reset,omitempty"`
	// Confirm lets a shorter retention of the archive apply at once. Otherwise, it waits for an hour.
	Confirm bool `json:"confirm,omitempty"`
}

func (s *Server) settings(w http.ResponseWriter, _ *http.Request) {
	s.json(w, http.StatusOK, append([]config.Given{}, s.cfg.Settings...))
}

func (s *Server) variables(w http.ResponseWriter, _ *http.Request) {
	s.json(w, http.StatusOK, s.cfg.Variables.Show())
}

func (s *Server) changeVariables(ctx context.Context, _ *http.Request, body []byte) (string, error) {
	c, err := decode[VariablesChange](body, "a change of variables")
	if err != nil {
		return "", err
	}
	if len(c.Set)+len(c.Reset) == 0 {
		return "", fail(CodeBadRequest, "the request names no variable")
	}
	if err = s.cfg.Variables.Change(ctx, c.Set, c.Reset); err == nil && c.Confirm {
		err = s.cfg.Archive.ConfirmRetention(ctx)
	}
	return "variables: " + brief(c), err
}
