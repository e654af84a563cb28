package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/console/viewer"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// viewTime limits the time for reading a part of the binlog.
const viewTime = 10 * time.Second

func (s *Server) viewer() viewer.Viewer {
	return viewer.Viewer{Binlog: s.cfg.Binlog, Names: s.cfg.Search, Memory: s.cfg.Memory}
}

// viewing runs f if not too many clients read the binlog already.
func (s *Server) viewing(ctx context.Context, f func(context.Context) error) error {
	select {
	case s.views <- struct{}{}:
		defer func() { <-s.views }()
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(viewTime / 2):
		return fail(api.CodeBusy, "too many pages read the binlog already")
	}
	ctx, cancel := context.WithTimeout(ctx, viewTime)
	defer cancel()
	err := f(ctx)
	if pending := (*catalogue.Pending)(nil); errors.Is(err, context.DeadlineExceeded) && !errors.As(err, &pending) {
		return &failure{
			api.CodeUnavailable, fmt.Errorf("reading this part of the binlog takes longer than %s", viewTime),
			"read it with mysqlbinlog, or go to a later place",
		}
	}
	return err
}

// blamePosition returns the error of a read. From inside a transaction, intact events look malformed.
func (s *Server) blamePosition(ctx context.Context, at binlog.Position, err error) error {
	if !errors.Is(err, binlog.ErrMalformed) || at.File == "" {
		return err
	}
	if begins, failed := scan.Boundary(ctx, s.cfg.Binlog, at); failed == nil && at.After(begins) {
		return &failure{
			api.CodeBadRequest,
			fmt.Errorf("%s is inside a transaction", at),
			"use " + begins.String() + ", where it begins",
		}
	}
	return err
}

// maxViews limits how many clients look into the binlog at the same time.
const maxViews = 2

// maxResponses limits how many responses with a part of the binlog are in memory. Each has up to a
// few megabytes, and stays until its client has read it.
const maxResponses = 2 * maxViews

// bounded makes a handler wait while maxResponses others are running. Clients without rights get
// only the login page, so they do not count.
func (s *Server) bounded(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if callerOf(r.Context()).rights > api.MayNothing {
			select {
			case s.responses <- struct{}{}:
				defer func() { <-s.responses }()
			case <-time.After(viewTime / 4):
				s.fail(w, fail(api.CodeBusy, "too many pages read the binlog already"))
				return
			}
		}
		next(w, r)
	}
}

// transactionsIn returns the transactions that a request asks for.
func (s *Server) transactionsIn(r *http.Request, file string) (out api.Transactions, err error) {
	q := r.URL.Query()
	number := func(name string, otherwise uint64) (n uint64) {
		n = otherwise
		if q.Get(name) != "" {
			if n, err = strconv.ParseUint(strings.TrimSpace(q.Get(name)), 10, 64); err != nil {
				err = fail(api.CodeBadRequest, name+" must be a number")
			}
		}
		return n
	}
	count := number("count", api.DefaultCount)
	if err != nil {
		return out, err
	}
	at := binlog.Position{File: file, Pos: number("pos", binlog.MagicSize)}
	if err != nil {
		return out, err
	}
	err = s.viewing(r.Context(), func(ctx context.Context) (err error) {
		out.Transactions, out.Next, err = s.viewer().List(ctx, at, int(min(count, viewer.MaxTransactions)))
		return s.blamePosition(ctx, at, err)
	})
	for _, t := range out.Transactions {
		trailOf(r.Context()).viewed(t.Summary)
	}
	if out.Transactions == nil {
		out.Transactions = []viewer.Transaction{}
	}
	if !mayReadData(r) {
		for i := range out.Transactions {
			out.Transactions[i].Statement = ""
		}
	}
	return out, err
}

func (s *Server) transactions(r *http.Request) (api.Transactions, error) {
	return s.transactionsIn(r, r.URL.Query().Get("file"))
}

// events returns the events of the transaction that a request names.
func (s *Server) events(r *http.Request) (out api.TransactionEvents, err error) {
	pos, err := strconv.ParseUint(r.PathValue("pos"), 10, 64)
	if err != nil {
		return out, fail(api.CodeBadRequest, "the position must be a number")
	}
	err = s.viewing(r.Context(), func(ctx context.Context) (err error) {
		at := binlog.Position{File: r.PathValue("file"), Pos: pos}
		out.Details, err = s.viewer().Events(ctx, at, mayReadData(r))
		return s.blamePosition(ctx, at, err)
	})
	if errors.Is(err, stream.ErrEnd) {
		err = fail(api.CodeNotFound, "no transaction begins there yet")
	}
	if err == nil {
		trailOf(r.Context()).viewed(out.Transaction)
	}
	out.Hidden = !mayReadData(r)
	return out, err
}
