package admin

import (
	"context"
	"errors"
	"io"
	"net/http"

	"kingbus/internal/admin/api"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/archive/upload"
)

// Archive reads the archive.
type Archive interface {
	List(ctx context.Context) (inspect.Listing, error)
	// Backups lists the whole store. It returns the list also with inspect.ErrUncertain.
	Backups(ctx context.Context) (inspect.BackupList, error)
	// Export writes an archived file as a standard binlog file.
	Export(ctx context.Context, file string, w io.Writer) error
	// Verify reads everything back, and compares it with the files of all nodes. progress gets how many
	// bytes were verified, and their total.
	Verify(ctx context.Context, progress func(done, total uint64)) (inspect.Verified, error)
	// Upload returns when the archive has all transactions that the cluster has now.
	Upload(ctx context.Context) (archive.Receipt, error)
	// ConfirmRetention lets the present retention of the archive apply without waiting.
	ConfirmRetention(ctx context.Context) error
	// PreviewRetention returns what a change would remove from the archive within an hour.
	PreviewRetention(ctx context.Context, c api.VariablesChange) (upload.Expiring, error)
}

var (
	// ErrNoArchive is returned by a node without an archive.
	ErrNoArchive = errors.New("this node has no archive")
	// ErrArchiveAway is returned if the store of the archive does not answer in time.
	ErrArchiveAway = errors.New("the archive does not answer")
)

func (s *Server) listArchive(r *http.Request) (inspect.Listing, error) {
	return s.cfg.Archive.List(r.Context())
}

func (s *Server) uploadArchive(ctx context.Context, _ *http.Request, _ api.None) (archive.Receipt, string, error) {
	receipt, err := s.cfg.Archive.Upload(ctx)
	return receipt, "", err
}

func (s *Server) archived(r *http.Request) (download, error) {
	name := r.PathValue("name")
	return download{name, func(out io.Writer) error { return s.cfg.Archive.Export(r.Context(), name, out) }}, nil
}

func (s *Server) verifyArchive(r *http.Request, _ api.None, out *lineWriter[api.ArchiveLine]) error {
	return runVerify(s, out, func() api.ArchiveLine {
		result, err := s.cfg.Archive.Verify(r.Context(), func(done, total uint64) {
			out.send(api.ArchiveLine{Done: done, Total: total})
		})
		if err != nil {
			_, f := FailureOf(err)
			return api.ArchiveLine{Failure: &f}
		}
		return api.ArchiveLine{Result: &result}
	})
}
