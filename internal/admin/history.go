package admin

import (
	"net/http"

	"kingbus/internal/history"
	"kingbus/internal/journal"
)

// HistoryLine is the response to a request for a new history. It has the plan or the failure.
type HistoryLine struct {
	Plan    *history.Plan `json:"plan,omitempty"`
	Failure *Failure      `json:"failure,omitempty"`
}

// newHistory has no time limit, because the source may have to read large files.
func (s *Server) newHistory(w http.ResponseWriter, r *http.Request) {
	b, err := body(w, r)
	var ask history.Request
	if err == nil && len(b) > 0 {
		ask, err = decode[history.Request](b, "a request for a new history")
	}
	if err != nil {
		s.fail(w, err)
		return
	}
	caller := callerOf(r.Context())
	s.writeLines(w, func(line func(any)) {
		plan, err := s.cfg.NewHistory(journal.WithActor(r.Context(), caller.actor()), ask)
		if plan.Begun {
			s.audit.Info(
				"API change applied",
				append([]any{"change", "begin a new history"}, caller.attributes()...)...)
		}
		if err != nil {
			_, f := FailureOf(err)
			line(HistoryLine{Failure: &f})
			return
		}
		line(HistoryLine{Plan: &plan})
	})
}
