package admin

import (
	"context"
	"fmt"
	"io"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/scan"
	"kingbus/internal/stream"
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

// Binlogs lists the binlog files, oldest first.
type Binlogs struct {
	Files []BinlogFile `json:"files"`
	// Bytes is the total size of the files on the disk.
	Bytes uint64 `json:"bytes"`
	// ArchivedBytes is the total size of the files that are only in the archive.
	ArchivedBytes uint64 `json:"archived_bytes,omitempty"`
	// Purged has the transactions whose files were removed, and are not in the archive.
	Purged gtid.Set `json:"gtid_purged"`
}

// BinlogFile describes a binlog file.
type BinlogFile struct {
	Name string `json:"name"`
	// Size is the size of the file in bytes. For the current file, it is the position after the
	// last committed transaction.
	Size uint64 `json:"size"`
	// FirstEvent and LastEvent are the times of the oldest and the newest event, by the source's
	// clock.
	FirstEvent time.Time `json:"first_event,omitzero"`
	LastEvent  time.Time `json:"last_event,omitzero"`
	// Ended is when the file ended, by kingbus's clock. Retention by age counts from this time.
	Ended time.Time `json:"ended,omitzero"`
	// Current is true for the file that is being written.
	Current bool `json:"current"`
	// Archived is true for a file that is only in the archive. kingbus reads it from there.
	Archived bool `json:"archived,omitempty"`
}

// all returns the files that can be had.
func (s *Stream) all() stream.Files { return slices.Concat(s.Archived, s.Files) }

func (s *Server) binlogs(w http.ResponseWriter, _ *http.Request) {
	st := s.snapshot()
	s.json(w, http.StatusOK, Binlogs{
		Files: st.BinlogFiles(), Bytes: st.Stream.Bytes, ArchivedBytes: st.Stream.Archived.Bytes(),
		Purged: st.Stream.Purged,
	})
}

// BinlogFiles describes the files that can be had.
func (st Status) BinlogFiles() []BinlogFile {
	out, files := []BinlogFile{}, st.Stream.all()
	at := func(seconds int64) (t time.Time) {
		if seconds != 0 {
			t = time.Unix(seconds, 0).UTC()
		}
		return t
	}
	for i, f := range files {
		out = append(out, BinlogFile{
			f.Name, f.Size, at(int64(f.Created)), at(int64(f.Written)), at(f.Ended), i == len(files)-1, f.Archived,
		})
	}
	return out
}

// Purge is the body of a request to remove binlog files. It has To, Before or SecondsAgo.
type Purge struct {
	// To removes all files before this file.
	To string `json:"to,omitempty"`
	// Before removes all files whose events are older than this time, by their timestamps.
	Before time.Time `json:"before,omitzero"`
	// SecondsAgo removes all files that ended at least so long ago, by kingbus's clock.
	SecondsAgo *float64 `json:"seconds_ago,omitempty"`
	// DryRun only reports which files would be removed.
	DryRun bool `json:"dry_run,omitempty"`
}

// Purged lists the files that were removed on all nodes, or would be removed.
type Purged struct {
	Removed []string `json:"removed"`
	// Bytes is the total size of the removed files.
	Bytes uint64 `json:"bytes"`
	// Oldest is the oldest file that remains, or "" if there are no files.
	Oldest string `json:"oldest"`
	// HeldBack is true if fewer files were removed than requested, because a connected replica
	// or a slot still needs the oldest one.
	HeldBack bool `json:"held_back"`
}

// purge implements PURGE BINARY LOGS.
func (s *Server) purge(ctx context.Context, _ *http.Request, body []byte) (answer any, what string, err error) {
	p, err := decode[Purge](body, "a purge request")
	if err != nil {
		return nil, "", err
	}
	before, ok := when(p.Before, p.SecondsAgo)
	if !ok || (p.To == "") == before.IsZero() {
		return nil, "", fail(
			CodeBadRequest,
			`the body must be {"to": FILE}, {"before": TIME} or {"seconds_ago": NUMBER}, `+
				`with a time like 2026-01-31T00:00:00Z`,
		)
	}
	plan, err := stream.PurgeRequest{To: p.To, Before: before, DryRun: p.DryRun}.Run(ctx, s.cfg.Binlog)
	out := Purged{Removed: []string{}, Oldest: plan.Keep, HeldBack: plan.HeldBack}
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
func (s *Server) binlog(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	st := s.cfg.Status()
	if name == "current" && st.Stream.End.File != "" {
		name = st.Stream.End.File
	}
	if files := st.Stream.all(); files.Index(name) < 0 {
		s.fail(w, fail(CodeNotFound, fmt.Sprintf("there is no binlog file %q here; %s", name, fileHint(files))))
		return
	}
	s.sendFile(w, r, name, func(out io.Writer) error { return s.cfg.Binlog.Export(r.Context(), name, out) })
}

// sendFile sends the file that write writes. If write fails after the first byte, sendFile closes
// the connection. Otherwise the client could take the incomplete file for a complete one.
func (s *Server) sendFile(w http.ResponseWriter, r *http.Request, name string, write func(io.Writer) error) {
	select {
	case s.exports <- struct{}{}:
		defer func() { <-s.exports }()
	default:
		w.Header().Set("Retry-After", "10")
		s.fail(w, fail(CodeBusy, fmt.Sprintf("%d files are being sent already", maxExports)))
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	w.Header().Set("Trailer", SizeTrailer)
	out := &patientWriter{w: w, control: http.NewResponseController(w)}
	err := write(out)
	switch {
	case err == nil:
		w.Header().Set(SizeTrailer, strconv.FormatInt(out.size, 10))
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

// SizeTrailer is the HTTP trailer after a binlog file. It has the file's size in bytes.
const SizeTrailer = "Kingbus-Size"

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
