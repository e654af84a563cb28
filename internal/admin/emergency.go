package admin

import (
	"context"
	"net/http"

	"kingbus/internal/switchover"
)

func (s *Server) beginEmergency(ctx context.Context, _ *http.Request, body []byte) (any, string, error) {
	ask, err := decode[switchover.EmergencyRequest](body, "a request for an emergency")
	if err != nil {
		return nil, "", err
	}
	if s.cfg.Emergency == nil {
		return nil, "", fail(CodeConflict, "this node leads no applications to a source")
	}
	record, err := s.cfg.Emergency(ctx, ask)
	if err != nil {
		return nil, "", &failure{code: CodeConflict, err: err}
	}
	if ask.DryRun {
		return record, "", nil
	}
	return record, "lead applications to " + record.Source + " without a majority", nil
}
