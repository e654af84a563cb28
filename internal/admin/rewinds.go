package admin

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/switchover"
)

// Rewinds removes errant transactions for the API. *switchover.Manager implements it.
type Rewinds interface {
	PlanRewind(ctx context.Context, name string) (switchover.Rewind, error)
	Rewind(ctx context.Context, name string, lose gtid.Set) (switchover.Rewind, error)
	Rewinds() []switchover.Rewind
	Saved(id uint64) ([]byte, error)
}

// RewindServer is the body of a request to rewind a server.
type RewindServer struct {
	// Lose are the transactions that may be removed: `gtids` in the response to a dry run.
	Lose gtid.Set `json:"lose,omitzero"`
	// DryRun only returns the plan, or why the rewind would be refused.
	DryRun bool `json:"dry_run,omitempty"`
}

// ReasonRejoining is the Reason while the leader rewinds or rejoins the server. Repeat the request.
const ReasonRejoining = "rejoining"

// ReasonNotRewindable is the Reason for a server that a rewind refuses.
const ReasonNotRewindable = "not_rewindable"

// RewindTime limits a plan, for which the server reads a whole binlog file.
const RewindTime = 2 * time.Minute

func rewindLimit(ctx context.Context, w http.ResponseWriter, _ *http.Request) (context.Context, func()) {
	// Not every writer has deadlines.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(RewindTime + changeTime))
	return context.WithTimeout(ctx, RewindTime)
}

func (s *Server) rewindServer(ctx context.Context, r *http.Request, body []byte) (any, string, error) {
	ask, err := decode[RewindServer](body, "a rewind")
	if err != nil {
		return nil, "", err
	}
	name, what := r.PathValue("name"), ""
	var rewind switchover.Rewind
	if ask.DryRun {
		rewind, err = s.cfg.Servers.PlanRewind(ctx, name)
	} else {
		rewind, err = s.cfg.Servers.Rewind(ctx, name, ask.Lose)
		what = "rewind the server " + name
	}
	if err != nil {
		if _, f := FailureOf(err); f.Code == CodeInternal { // a refusal, or an error of the server
			err = &failure{CodeConflict, err, "docs/errant-transactions.md says what a rewind needs"}
		}
	}
	return rewind, what, err
}

func (s *Server) rewinds(w http.ResponseWriter, _ *http.Request) {
	s.json(w, http.StatusOK, s.cfg.Servers.Rewinds())
}

// rewoundFile sends the transactions that a rewind has removed.
func (s *Server) rewoundFile(w http.ResponseWriter, r *http.Request) {
	id, _ := strconv.ParseUint(r.PathValue("id"), 10, 64) // no rewind has the number 0
	s.sendFile(w, r, fmt.Sprintf("rewind-%d.binlog", id), func(out io.Writer) error {
		file, err := s.cfg.Servers.Saved(id)
		if err == nil {
			_, err = out.Write(file)
		}
		return err
	})
}

// RewindStatus describes the rewinds of the cluster.
type RewindStatus struct {
	// Last is the newest rewind. Its id is the number of all rewinds.
	Last switchover.Rewind `json:"last"`
	// Unfinished are the rewinds of managed servers that are in progress, or have failed.
	Unfinished []switchover.Rewind `json:"unfinished,omitempty"`
}

// RewindStatusOf returns the status for a list of rewinds, or nil if it is empty.
func RewindStatusOf(list []switchover.Rewind) *RewindStatus {
	if len(list) == 0 {
		return nil
	}
	out := &RewindStatus{Last: list[len(list)-1]}
	for _, w := range list {
		if w.Step != switchover.RewindDone && w.Step != switchover.RewindRebuilt && !w.Unmanaged {
			out.Unfinished = append(out.Unfinished, w)
		}
	}
	return out
}

func (m *scrape) rewinds() {
	var s RewindStatus
	if m.Rewinds != nil {
		s = *m.Rewinds
	}
	m.counter("rewinds_total", "Rewinds that the cluster has begun. All nodes have the same number.",
		float64(s.Last.ID))
	m.gauge("rewinds_unfinished", "Managed servers whose rewind is in progress, or has failed.",
		float64(len(s.Unfinished)))
}
