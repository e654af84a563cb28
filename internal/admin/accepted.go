package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/health"
)

func (s *Server) acceptedFindings(*http.Request) (health.Accepted, error) {
	return append(health.Accepted{}, s.cfg.Servers.Accepted()...), nil
}

func (s *Server) acceptFinding(
	ctx context.Context, _ *http.Request, ask api.AcceptFinding,
) (health.Findings, string, error) {
	servers, err := s.inspect(ctx)
	if err != nil {
		return nil, "", err
	}
	if ask.ID == health.PartialReplica {
		return s.removeMark(ctx, servers.Partial, ask.Server)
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
				fixed = fail(api.CodeConflict, "this finding cannot be accepted. "+f.Server+": "+f.Line())
			}
		}
	}
	if len(found) == 0 {
		none := fmt.Errorf("%.80s has no finding %.80q that can be accepted", cmp.Or(ask.Server, "the cluster"), ask.ID)
		return nil, "", cmp.Or(fixed, error(&failure{api.CodeNotFound, none, "`kingbus check` shows the findings"}))
	}
	return found, "accept the finding " + ask.ID, s.cfg.Servers.Accept(ctx, found)
}

// removeMark removes the mark of one partial replica. It needs the name, because that cannot be revoked.
func (s *Server) removeMark(ctx context.Context, marks health.Findings, name string) (health.Findings, string, error) {
	for _, f := range marks {
		if f.Server == name {
			f.Acceptable, f.Accepted = true, true
			found := health.Findings{f}
			return found, "accept the finding " + f.ID + " of " + name, s.cfg.Servers.Accept(ctx, found)
		}
	}
	return nil, "", NewError(api.CodeNotFound, fmt.Sprintf("no partial replica has the name %.80q", name),
		"name one of those that `kingbus check` shows")
}
