package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"kingbus/internal/check"
	"kingbus/internal/health"
)

// AcceptFinding is the body of a request to accept the present findings with a code.
type AcceptFinding struct {
	// ID is the code.
	ID string `json:"id"`
	// Server selects the findings of one server. The acceptance holds for each server with the same values.
	Server string `json:"server,omitempty"`
}

func (s *Server) acceptedFindings(w http.ResponseWriter, _ *http.Request) {
	s.json(w, http.StatusOK, append(health.Accepted{}, s.cfg.Servers.Accepted()...))
}

func (s *Server) acceptFinding(ctx context.Context, _ *http.Request, body []byte) (any, string, error) {
	ask, err := decode[AcceptFinding](body, "the code of a finding")
	var servers check.Servers
	if err == nil && s.cfg.Inspect != nil {
		servers, err = s.cfg.Inspect(ctx)
	}
	if err != nil {
		return nil, "", err
	}
	var found health.Findings
	var fixed error
	for _, server := range append([]check.Server{servers.Source}, servers.Replicas...) {
		for _, f := range server.Findings {
			switch {
			case f.ID != ask.ID || ask.Server != "" && f.Server != ask.Server:
			case f.Acceptable:
				f.Accepted = true
				found = append(found, f)
			default:
				fixed = fail(CodeConflict, "this finding cannot be accepted. "+f.Server+": "+f.Line())
			}
		}
	}
	if len(found) == 0 {
		none := fmt.Errorf("%.80s has no finding %.80q that can be accepted", cmp.Or(ask.Server, "the cluster"), ask.ID)
		return nil, "", cmp.Or(fixed, error(&failure{CodeNotFound, none, "`kingbus check` shows the findings"}))
	}
	return found, "accept the finding " + ask.ID, s.cfg.Servers.Accept(ctx, found)
}
