package admin

import (
	"net/http"

	"kingbus/internal/admin/api"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/storage/history"
)

// newHistory has no time limit, because the source may have to read large files.
func (s *Server) newHistory(r *http.Request, ask history.Request, out *lineWriter[api.HistoryLine]) error {
	caller := callerOf(r.Context())
	out.begin()
	plan, err := s.cfg.NewHistory(journal.WithActor(r.Context(), caller.actor()), ask)
	if plan.Begun {
		trailOf(r.Context()).changed("begin a new history", nil)
		s.changes.Info(
			"API change applied",
			append([]any{"change", "begin a new history"}, caller.attributes()...)...)
	}
	if err != nil {
		_, f := FailureOf(err)
		out.send(api.HistoryLine{Failure: &f})
		return nil
	}
	out.send(api.HistoryLine{Plan: &plan})
	return nil
}
