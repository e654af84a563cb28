package admin

import (
	"context"
	"net/http"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/roster"
)

func (s *Server) pauseFailover(ctx context.Context, _ *http.Request, ask api.PauseFailover) (string, error) {
	if ask.Seconds < 1 || ask.Seconds > roster.MaxPause.Seconds() {
		return "", fail(api.CodeBadRequest,
			"a pause lasts from a second to a week; the setting failover=off has no end")
	}
	length := time.Duration(ask.Seconds * float64(time.Second))
	return "pause automatic failover for " + length.String(), s.cfg.Servers.Pause(ctx, length)
}

func (s *Server) resumeFailover(ctx context.Context, _ *http.Request) (string, error) {
	return "end the pause of automatic failover", s.cfg.Servers.Pause(ctx, 0)
}
