package admin

import (
	"context"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strconv"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
)

// Binlog manages the binlog files. catalogue.Catalogue implements it.
type Binlog interface {
	scan.Binlog
	stream.Purger
	// Export writes a file as a standard binlog file.
	Export(ctx context.Context, file string, w io.Writer) error
	// Find finds the place that a time, a GTID, a position or a GTID set names.
	Find(ctx context.Context, t stream.Target) (stream.Place, error)
}

func (s *Server) binlogs(*http.Request) (api.Binlogs, error) {
	st := s.snapshot()
	return api.Binlogs{
		Files: st.BinlogFiles(), Bytes: st.Stream.Bytes, ArchivedBytes: st.Stream.Archived.Bytes(),
		Purged: st.Stream.Purged,
	}, nil
}

// purge implements PURGE BINARY LOGS.
func (s *Server) purge(ctx context.Context, _ *http.Request, p api.Purge) (api.Purged, string, error) {
	before, ok := when(p.Before, p.SecondsAgo)
	if !ok || (p.To == "") == before.IsZero() {
		return api.Purged{}, "", fail(
			api.CodeBadRequest,
			`the body must be {"to": FILE}, {"before": TIME} or {"seconds_ago": NUMBER}, `+
				`with a time like 2026-01-31T00:00:00Z`,
		)
	}
	plan, err := stream.PurgeRequest{To: p.To, Before: before, DryRun: p.DryRun}.Run(ctx, s.cfg.Binlog)
	out := api.Purged{Removed: []string{}, Oldest: plan.Keep, HeldBack: plan.HeldBack}
	for _, f := range plan.Remove {
		out.Removed = append(out.Removed, f.Name)
		out.Bytes += f.Size
	}
	if p.DryRun || len(plan.Remove) == 0 {
		return out, "", err
	}
	return out, "remove the binlog files before " + plan.Keep, err
}

// binlog sends a binlog file.
func (s *Server) binlog(r *http.Request) (download, error) {
	name := r.PathValue("name")
	st := s.cfg.Status()
	if name == "current" && st.Stream.End.File != "" {
		name = st.Stream.End.File
	}
	if files := st.Stream.All(); files.Index(name) < 0 {
		text := fmt.Sprintf("there is no binlog file %q here; %s", name, fileHint(files))
		return download{}, fail(api.CodeNotFound, text)
	}
	trailOf(r.Context()).line().Set("file", name) // the path may say "current"
	return download{name, func(out io.Writer) error { return s.cfg.Binlog.Export(r.Context(), name, out) }}, nil
}

// sendFile sends the file that write writes. If write fails after the first byte, sendFile closes
// the connection. Otherwise the client could take the incomplete file for a complete one.
func (s *Server) sendFile(w http.ResponseWriter, r *http.Request, name string, write func(io.Writer) error) {
	select {
	case s.exports <- struct{}{}:
		defer func() { <-s.exports }()
	default:
		w.Header().Set("Retry-After", "10")
		s.fail(w, fail(api.CodeBusy, fmt.Sprintf("%d files are being sent already", maxExports)))
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	w.Header().Set("Trailer", api.SizeTrailer)
	out := &patientWriter{w: w, control: http.NewResponseController(w)}
	err := write(out)
	switch {
	case err == nil:
		w.Header().Set(api.SizeTrailer, strconv.FormatInt(out.size, 10))
	case out.size == 0:
		w.Header().Del("Trailer")
		w.Header().Del("Content-Disposition")
		s.fail(w, err)
	default:
		if r.Context().Err() == nil {
			s.cfg.Log.Error("sending a binlog file failed", "file", name, "error", err)
		}
		panic(http.ErrAbortHandler) // net/http closes the connection without logging a panic
	}
}

func fileHint(files []stream.File) string {
	switch n := len(files); n {
	case 0:
		return "there are no files yet"
	case 1:
		return "there is only " + files[0].Name
	default:
		return fmt.Sprintf("there are %s to %s", files[0].Name, files[n-1].Name)
	}
}

// patientWriter extends the write deadline as long as the client reads. It flushes the first bytes
// at once, because clients do not wait long for the beginning of an answer.
type patientWriter struct {
	w       http.ResponseWriter
	control *http.ResponseController
	size    int64
}

func (p *patientWriter) Write(b []byte) (int, error) {
	_ = p.control.SetWriteDeadline(time.Now().Add(stall)) // fails only in tests
	n, err := p.w.Write(b)
	if err == nil && p.size == 0 {
		err = p.control.Flush()
	}
	p.size += int64(n)
	return n, err
}
