package admin

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/gtid"
)

// Rewinds removes errant transactions for the API.
type Rewinds interface {
	PlanRewind(ctx context.Context, name string) (roster.Rewind, error)
	Rewind(ctx context.Context, name string, lose gtid.Set) (roster.Rewind, error)
	Rewinds() []roster.Rewind
	WriteRemoved(ctx context.Context, id uint64, to io.Writer) error
}

func (s *Server) rewindServer(
	ctx context.Context, r *http.Request, ask api.RewindServer,
) (roster.Rewind, string, error) {
	name, what := r.PathValue("name"), ""
	var rewind roster.Rewind
	var err error
	if ask.DryRun {
		rewind, err = s.cfg.Servers.PlanRewind(ctx, name)
	} else {
		rewind, err = s.cfg.Servers.Rewind(ctx, name, ask.Lose)
		what = "rewind the server " + name
	}
	if err != nil {
		if _, f := FailureOf(err); f.Code == api.CodeInternal { // a refusal, or an error of the server
			err = &failure{api.CodeConflict, err, "docs/errant-transactions.md says what a rewind needs"}
		}
	}
	return rewind, what, err
}

func (s *Server) rewinds(*http.Request) ([]roster.Rewind, error) {
	return s.cfg.Servers.Rewinds(), nil
}

// rewoundFile sends the transactions that a rewind has removed.
func (s *Server) rewoundFile(r *http.Request) (download, error) {
	id, _ := strconv.ParseUint(r.PathValue("id"), 10, 64) // no rewind has the number 0
	return download{fmt.Sprintf("rewind-%d.binlog", id), func(out io.Writer) error {
		return s.cfg.Servers.WriteRemoved(r.Context(), id, out)
	}}, nil
}

func (m *scrape) rewinds() {
	var s api.RewindStatus
	if m.Rewinds != nil {
		s = *m.Rewinds
	}
	m.counter("rewinds_total", "Rewinds that the cluster has begun. All nodes have the same number.",
		float64(s.Last.ID))
	m.gauge("rewinds_unfinished", "Managed servers whose rewind is in progress, or has failed.",
		float64(len(s.Unfinished)))
}
