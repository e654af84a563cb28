package admin

import (
	"context"
	"errors"
	"net/http"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/console/viewer"
	"kingbus/internal/recovery/search"
)

// maxSearches limits how many searches run at the same time. Each uses up to one CPU.
const maxSearches = 2

// Searcher finds transactions. *search.Searcher implements it, and describes the methods.
type Searcher interface {
	viewer.Names
	Run(ctx context.Context, req search.Request, values bool, emit func(search.Line) error) error
}

// Search runs a search with the rights of a request's client, as POST /api/v1/search does. It ends
// when the context of the request does.
func (a Answers) Search(r *http.Request, req search.Request, emit func(search.Line) error) error {
	done, err := a.s.admitSearch(r, req)
	if err != nil {
		return err
	}
	defer done()
	return a.s.runSearch(r, req, emit)
}

func mayReadData(r *http.Request) bool { return callerOf(r.Context()).rights >= api.MayRead }

// admitSearch checks a search, and counts it until done is called.
func (s *Server) admitSearch(r *http.Request, req search.Request) (done func(), err error) {
	if callerOf(r.Context()).rights < api.MayLook {
		return nil, fail(api.CodeUnauthorized, "a search needs a login")
	}
	if err := req.Check(mayReadData(r)); err != nil {
		return nil, err
	}
	return s.admitScan(s.cfg.Search != nil)
}

// admitScan counts a search or an undo until done is called. able says that the node has that part.
func (s *Server) admitScan(able bool) (done func(), err error) {
	if !able {
		return nil, fail(api.CodeUnavailable, "this node cannot search")
	}
	select {
	case s.searches <- struct{}{}:
		return func() { <-s.searches }, nil
	default:
		return nil, &failure{
			api.CodeBusy,
			errors.New("this node runs as many searches as it can"),
			"wait for one to end, or use another node",
		}
	}
}

func (s *Server) runSearch(r *http.Request, req search.Request, emit func(search.Line) error) error {
	return s.runScan(r, func(ctx context.Context) error {
		return s.cfg.Search.Run(ctx, req, mayReadData(r), func(l search.Line) error {
			trailOf(ctx).found(l)
			return emit(l)
		})
	})
}

// runScan runs a search or an undo until the client leaves or the server stops.
func (s *Server) runScan(r *http.Request, run func(context.Context) error) error {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(s.stopping, cancel)()
	err := run(ctx)
	trailOf(ctx).failed(err) // a page of the console has sent its status already
	if err != nil && s.stopping.Err() != nil {
		return &failure{api.CodeUnavailable, errors.New("the node is shutting down"), "use another node"}
	}
	return err
}

func (s *Server) search(r *http.Request, req search.Request, out *lineWriter[api.SearchLine]) error {
	done, err := s.admitSearch(r, req)
	if err != nil {
		return err
	}
	defer done()
	out.begin()
	err = s.runSearch(r, req, func(l search.Line) error {
		out.send(api.SearchLine{Line: l})
		return r.Context().Err()
	})
	if err != nil {
		_, f := FailureOf(err)
		out.send(api.SearchLine{Failure: &f})
	}
	return nil
}
