package admin

import (
	"context"
	"net/http"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/routing"
)

func (s *Server) beginEmergency(
	ctx context.Context, _ *http.Request, ask routing.EmergencyRequest,
) (routing.EmergencyRecord, string, error) {
	if s.cfg.Emergency == nil {
		return routing.EmergencyRecord{}, "", fail(api.CodeConflict, "this node leads no applications to a source")
	}
	record, err := s.cfg.Emergency(ctx, ask)
	if err != nil {
		// Each refusal has its own way on. Without a majority, the usual advice of a conflict does not help.
		return routing.EmergencyRecord{}, "", &failure{api.CodeConflict, err, "see docs/outage/majority-lost.md"}
	}
	if ask.DryRun {
		return record, "", nil
	}
	return record, "lead applications to " + record.Source + " without a majority", nil
}
