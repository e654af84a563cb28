package admin

import (
	"context"
	"errors"
	"io"
	"net/http"

	"kingbus/internal/archive/inspect"
)

// Archive reads the archive.
type Archive interface {
	List(ctx context.Context) (inspect.Listing, error)
	// Export writes an archived file as a standard binlog file.
	Export(ctx context.Context, file string, w io.Writer) error
	// Verify reads everything back, and compares it with the files of all nodes. progress gets how many
	// bytes were verified, and their total.
	Verify(ctx context.Context, progress func(done, total uint64)) (inspect.Verified, error)
	// ConfirmRetention lets the present retention of the archive apply without waiting.
	ConfirmRetention(ctx context.Context) error
}

var (
	// ErrNoArchive is returned by a node without an archive.
	ErrNoArchive = errors.New("this node has no archive")
	// ErrArchiveAway is returned if the store of the archive does not answer in time.
	ErrArchiveAway = errors.New("the archive does not answer")
)

func (s *Server) listArchive(w http.ResponseWriter, r *http.Request) {
	out, err := s.cfg.Archive.List(r.Context())
	if err != nil {
		s.fail(w, err)
		return
	}
	s.json(w, http.StatusOK, out)
}

func (s *Server) archived(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	s.sendFile(w, r, name, func(out io.Writer) error { return s.cfg.Archive.Export(r.Context(), name, out) })
}

// ArchiveLine is a line of the response to a request to verify the archive: the progress, or, in the last
// line, the result or the error.
type ArchiveLine struct {
	// Done is how many bytes of binlog were verified, and Total is how many there are.
	Done  uint64 `json:"done,omitempty"`
	Total uint64 `json:"total,omitempty"`
	// Result is what was found.
	Result *inspect.Verified `json:"result,omitempty"`
	// Failure is the reason why the archive could not be verified.
	Failure *Failure `json:"failure,omitempty"`
}

func (s *Server) verifyArchive(w http.ResponseWriter, r *http.Request) {
	s.runVerify(w, r, func(line func(any)) any {
		result, err := s.cfg.Archive.Verify(r.Context(), func(done, total uint64) {
			line(ArchiveLine{Done: done, Total: total})
		})
		if err != nil {
			_, f := FailureOf(err)
			return ArchiveLine{Failure: &f}
		}
		return ArchiveLine{Result: &result}
	})
}
