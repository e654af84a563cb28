package admin

import (
	"context"
	"net/http"
	"time"

	"kingbus/internal/switchover"
)

// PauseFailover is the body of a request to pause automatic failover.
type PauseFailover struct {
	// Seconds is the length of the pause from now: at least 1, and at most a week.
	Seconds float64 `json:"seconds"`
}

func (s *Server) pauseFailover(ctx context.Context, _ *http.Request, body []byte) (string, error) {
	ask, err := decode[PauseFailover](body, "a pause")
	if err != nil {
		return "", err
	}
	if ask.Seconds < 1 || ask.Seconds > switchover.MaxPause.Seconds() {
		return "", fail(CodeBadRequest, "a pause lasts from a second to a week; the setting failover=off has no end")
	}
	length := time.Duration(ask.Seconds * float64(time.Second))
	return "pause automatic failover for " + length.String(), s.cfg.Servers.Pause(ctx, length)
}

func (s *Server) resumeFailover(ctx context.Context, _ *http.Request, _ []byte) (string, error) {
	return "end the pause of automatic failover", s.cfg.Servers.Pause(ctx, 0)
}
