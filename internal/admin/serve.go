package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
)

// The functions in this file join an operation and its handler. They decode the request and encode the
// response. So a handler with other types than its operation does not compile.

// changeTime limits the duration of a change. It is long enough for an election, and shorter than
// WriteTimeout and the timeouts of clients.
const changeTime = 12 * time.Second

func serveRaw(op api.Raw, handle http.HandlerFunc) route { return route{op.Operation, handle} }

func serveRead[R any](s *Server, op api.Read[R], get func(*http.Request) (R, error)) route {
	return route{op.Operation, s.orFail(func(w http.ResponseWriter, r *http.Request) error {
		v, err := get(r)
		if err != nil {
			return err
		}
		status := http.StatusOK
		if readiness, is := any(v).(api.Readiness); is && !readiness.Ready {
			status = http.StatusServiceUnavailable
		}
		s.json(w, status, v)
		return nil
	})}
}

// download is a file for a client.
type download struct {
	name  string
	write func(io.Writer) error
}

func (s *Server) serveFile(op api.File, open func(*http.Request) (download, error)) route {
	return route{op.Operation, s.orFail(func(w http.ResponseWriter, r *http.Request) error {
		file, err := open(r)
		if err == nil {
			s.sendFile(w, r, file.name, file.write)
		}
		return err
	})}
}

// serveExchange serves a request that may change something. do also returns a description of the change for
// the log, or "" if it changed nothing.
func serveExchange[Q, R any](
	s *Server, op api.Exchange[Q, R], do func(context.Context, *http.Request, Q) (R, string, error),
) route {
	return route{op.Operation, s.orFail(func(w http.ResponseWriter, r *http.Request) error {
		q, err := bodyOf[Q](s, op.Operation, w, r)
		if err != nil {
			return err
		}
		ctx, release := s.changeContext(op.Operation, w, r)
		defer release()
		response, what, err := do(ctx, r, q)
		err = s.logChange(ctx, what, err)
		trailOf(ctx).changed(what, err)
		if err != nil {
			return err
		}
		if op.Response == nil {
			w.WriteHeader(http.StatusNoContent)
		} else {
			s.json(w, http.StatusOK, response)
		}
		return nil
	})}
}

// serveChange is serveExchange for an empty response.
func serveChange[Q any](s *Server, op api.Change[Q], do func(context.Context, *http.Request, Q) (string, error)) route {
	return serveExchange(s, api.Exchange[Q, api.None](op),
		func(ctx context.Context, r *http.Request, q Q) (api.None, string, error) {
			what, err := do(ctx, r, q)
			return api.None{}, what, err
		})
}

// serveAction is serveChange for a request without a body.
func (s *Server) serveAction(op api.Action, do func(context.Context, *http.Request) (string, error)) route {
	return serveChange(s, api.Change[api.None](op),
		func(ctx context.Context, r *http.Request, _ api.None) (string, error) { return do(ctx, r) })
}

// serveNamed serves a change that needs only the name in the path. what describes the change for the log,
// with %s for the name.
func (s *Server) serveNamed(op api.Action, what string, do func(ctx context.Context, name string) error) route {
	return s.serveAction(op, func(ctx context.Context, r *http.Request) (string, error) {
		name := r.PathValue("name")
		return fmt.Sprintf(what, name), do(ctx, name)
	})
}

// serveBody serves a request that only sets headers, and changes nothing in the cluster.
func serveBody[Q any](s *Server, op api.Change[Q], do func(http.ResponseWriter, *http.Request, Q) error) route {
	return route{op.Operation, s.orFail(func(w http.ResponseWriter, r *http.Request) error {
		q, err := bodyOf[Q](s, op.Operation, w, r)
		if err == nil {
			err = do(w, r, q)
		}
		if err == nil {
			w.WriteHeader(http.StatusNoContent)
		}
		return err
	})}
}

// serveLines serves a request without a time limit. do may return an error only before it begins the
// response. Later, a failure is the last line.
func serveLines[Q any, L api.Line](
	s *Server, op api.Lines[Q, L], do func(*http.Request, Q, *lineWriter[L]) error,
) route {
	return route{op.Operation, s.orFail(func(w http.ResponseWriter, r *http.Request) error {
		q, err := bodyOf[Q](s, op.Operation, w, r)
		if err != nil {
			return err
		}
		out := patientWriter{w: w, control: http.NewResponseController(w)}
		return do(r, q, &lineWriter[L]{out, s.cfg.Log, trailOf(r.Context())})
	})}
}

// lineWriter writes lines of JSON. It ignores write errors, because the request's context ends when the
// client disconnects.
type lineWriter[L api.Line] struct {
	out   patientWriter
	log   *slog.Logger
	trail *trail
}

// begin sends the header at once, because the first line takes a while.
func (l *lineWriter[L]) begin() {
	l.out.w.Header().Set("Content-Type", api.MediaLines)
	l.out.w.WriteHeader(http.StatusOK)
	_ = l.out.control.Flush()
}

func (l *lineWriter[L]) send(line L) {
	if f := api.FailureIn(line); f != nil {
		l.trail.code = f.Code
	}
	b, err := json.Marshal(line)
	if err != nil {
		l.log.Error("cannot encode an answer", "error", err)
		return
	}
	l.sendEncoded(append(b, '\n'))
	_ = l.out.control.Flush()
}

// sendEncoded writes a line with its line break. It does not flush, so more lines must follow.
func (l *lineWriter[L]) sendEncoded(line []byte) { _, _ = l.out.Write(line) }

// orFail responds with the error of a handler. A handler that returns an error has written nothing.
func (s *Server) orFail(handle func(http.ResponseWriter, *http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := handle(w, r); err != nil {
			s.fail(w, err)
		}
	}
}

// changeContext returns the context of a change, with the time limit of its operation.
func (s *Server) changeContext(op api.Operation, w http.ResponseWriter, r *http.Request) (context.Context, func()) {
	ctx := meta.WithCatchUp(journal.WithActor(r.Context(), callerOf(r.Context()).actor()), s.cfg.CatchUp)
	if op.SearchesArchive {
		return whileProgress(ctx, w, r)
	}
	if op.Lasts > 0 {
		// Not every writer has deadlines.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(op.Lasts + changeTime))
	}
	return context.WithTimeout(ctx, cmp.Or(op.Lasts, changeTime))
}

// logChange logs a change that was or may have been applied, and returns the error for the client.
func (s *Server) logChange(ctx context.Context, what string, err error) error {
	caller := callerOf(ctx).attributes()
	if err == nil {
		if what != "" {
			s.changes.Info("API change applied", append([]any{"change", what}, caller...)...)
		}
		return nil
	}
	if ctx.Err() != nil && !errors.Is(err, cluster.ErrNoLeader) {
		err = &failure{
			code: api.CodeUncertain,
			err:  fmt.Errorf("the change was not completed within %s, but may still be applied: %w", changeTime, err),
		}
	}
	if _, f := FailureOf(err); what != "" && f.Code == api.CodeUncertain {
		s.changes.Warn("API change may have been applied", append([]any{"change", what, "error", err}, caller...)...)
	}
	return err
}
