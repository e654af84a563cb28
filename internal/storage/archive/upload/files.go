package upload

import (
	"context"
	"errors"
	"io"
	"runtime"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/stream"
)

const (
	// partSize is the size up to which larger parts replace smaller ones, so that a file has few of them.
	partSize = 8 << 20
	// maxTail is the size of new binlog from which a part is stored at once. It also limits what is stored in
	// parts of a finished file: of more, storing it whole is cheaper.
	maxTail = 64 << 20
	// sendAtOnce is how many whole files are on their way at the same time: see term.atOnce.
	sendAtOnce = 2
)

// lacking returns the files of the stream that the archive does not have as a whole, oldest first, and its
// parts by the name of the file. Files that are older than all others in the archive were removed from it,
// except for the one that the cluster still keeps for it.
//
// After a recovery, the archive may have more of the last file than the cluster. So only the files up
// to the fork count from an older generation, and no parts do.
func (u *Uploader) lacking(files stream.Files) (lacks stream.Files, parts map[string]archive.File) {
	parts = map[string]archive.File{}
	if len(files) == 0 {
		return nil, parts
	}
	whole, owner := map[string]archive.File{}, u.owner.Load()
	head, open := u.Archive.Split()
	from := 0
	if first := slices.IndexFunc(head, func(f archive.File) bool { return !f.Open }); first >= 0 {
		from = max(0, files.Index(head[first].Name))
	}
	oldest := binlog.Position{File: files[0].Name}
	for _, archived := range [][]archive.File{open, head} {
		for _, f := range slices.Backward(archived) {
			if oldest.After(binlog.Position{File: f.Name}) { // there may be many older ones
				break
			}
			if !f.Open {
				whole[f.Name] = f
			} else if f.Generation == owner.Generation {
				parts[f.Name] = f
			}
		}
	}
	p := progressIn(u.Stream.Settings())
	kept := from
	if next := files.From(p.Next); next >= 0 && p.Address == u.Archive.Store.String() {
		if !u.listed.Load() || u.Archive.Partial() != nil { // the list may lack older files
			from = max(from, next)
		}
		kept = min(from, next)
	}
	rest := files[from:]
	for _, d := range u.Archive.Damaged() {
		if i := files.Index(d.Name); i >= 0 {
			kept = min(kept, i)
		}
	}
	if kept < from {
		rest = append(stream.Files{files[kept]}, rest...)
	}
	for i, f := range rest {
		next := ""
		if i+1 < len(rest) {
			next = rest[i+1].Name
		}
		has, ok := whole[f.Name]
		if !ok || !counts(has, f, next, owner) {
			lacks = append(lacks, f)
		}
	}
	return lacks, parts
}

// storeFiles stores the finished files that the archive does not have as a whole, also those that
// end meanwhile. The contents of two files may be on their way at the same time, but the archive gets
// the files in their order.
func (t *term) storeFiles(ctx context.Context) (refused error) {
	ctx, cancel := context.WithCancel(ctx)
	q := queue{term: t}
	defer func() {
		cancel()
		for _, s := range q.sending {
			<-s.done
		}
	}()
	for {
		st := t.Stream.Status()
		t.ingest.observe(time.Now(), st.Files)
		lacks, _ := t.lacking(st.Files)
		if len(lacks) > 0 && st.Empty() { // another source may still replace this one, and its files
			return t.progress(ctx, firstFile)
		}
		if len(lacks) > 0 {
			if err := t.progress(ctx, lacks[0].Name); err != nil {
				return err
			}
		}
		q.fill(ctx, st, lacks)
		if len(q.sending) == 0 {
			return refused
		}
		first := q.sending[0]
		select {
		case <-first.done:
		case <-time.After(poll): // another file may have ended
			continue
		}
		q.sending = q.sending[1:]
		if first.err == nil {
			q.fill(ctx, st, lacks) // the description takes several requests
		}
		if err := t.finish(ctx, first); lasts(err) { // the others must not wait for this one
			refused = errors.Join(refused, err)
			t.note(taskFiles, refused)
		} else if err != nil {
			return err
		}
	}
}

// queue has the files whose contents are on their way, oldest first.
type queue struct {
	*term
	sending []*transfer
	last    string // the newest file that it has had
}

// fill begins to send the next finished files, as far as there is room. lacks is what the archive
// lacks of the stream's files.
func (q *queue) fill(ctx context.Context, st stream.Status, lacks stream.Files) {
	files := st.Files
	after, atOnce := files.Index(q.last), q.atOnce()
	for _, f := range lacks {
		if len(q.sending) >= atOnce {
			return
		}
		if i := files.Index(f.Name); i > after && i < len(files)-1 && !q.blocked(f.Name) {
			q.sending, q.last = append(
				q.sending,
				q.send(ctx, f, files[i+1].Name, q.Stream.PurgedIn(st.Histories.Of(f.Name))),
			), f.Name
		}
	}
}

// atOnce returns how many files may be on their way. The compression of each keeps a processor busy. If
// none is free, Go notices the source's next transaction only after some 10 ms.
// Heavy ingest also gets a processor first: the archive catches up afterwards.
func (t *term) atOnce() int {
	if t.CommitsWait != nil && t.CommitsWait() || t.ingest.heavy && runtime.GOMAXPROCS(0) <= sendAtOnce {
		return 1
	}
	return sendAtOnce
}

// lasts reports whether an error is about the contents of a file, so that another try does not help.
func lasts(err error) bool {
	var conflict *archive.ConflictError
	var damaged *archive.DamagedError
	return errors.As(err, &conflict) || errors.As(err, &damaged) || errors.Is(err, binlog.ErrMalformed)
}

// transfer is a file whose contents are on their way to the archive.
type transfer struct {
	stream.File
	began time.Time
	done  chan struct{} // closed at the end. After that:
	file  archive.File
	err   error
}

// send stores the contents of a file. next is the file after it, and purged is the stream's set.
func (t *term) send(ctx context.Context, f stream.File, next string, purged gtid.Set) *transfer {
	s := &transfer{File: f, began: time.Now(), done: make(chan struct{})}
	go func() {
		defer close(s.done)
		var body io.ReadCloser
		if body, s.err = t.open(f.Name, archive.Span{To: f.Size}); s.err != nil {
			return
		}
		defer func() { _ = body.Close() }() // always nil
		s.file, s.err = t.Archive.PutContents(ctx, t.writer, f.Name, time.Unix(f.Ended, 0),
			archive.Source{UUID: f.Writer}, t.findingStops(ctx, body, f.Name, 0))
		if next != s.file.Following() && (binlog.Position{File: next}).After(binlog.Position{File: f.Name}) {
			s.file.Next = next
		}
		s.file.Unlogged = archive.Pack(unlogged(purged, s.file.Previous.Unpack()))
		s.file.Inherited, s.file.History = t.inherited(f.Name), t.Stream.Status().Histories.Of(f.Name)
	}()
	return s
}

// finish lets the archive have the file.
func (t *term) finish(ctx context.Context, f *transfer) error {
	<-f.done
	err := f.err
	if err == nil {
		err = t.storeStateFor(ctx, f.Name)
	}
	if err == nil {
		_, err = t.Archive.Describe(ctx, t.writer, f.file)
	}
	if errors.Is(err, stream.ErrPurgedAway) || errors.Is(err, stream.ErrNoFile) {
		t.Log.Error("a binlog file was removed before the archive had it: its time cannot be restored",
			"file", f.Name, "next_step", "make a new backup")
		return nil
	}
	if err != nil {
		return err
	}
	t.reached(mark{at: time.Unix(f.Ended, 0)})
	t.Log.Info("archived a binlog file", "file", f.Name, "took", time.Since(f.began).Round(time.Millisecond))
	return nil
}

// storePart stores what is new since the last part.
func (t *term) storePart(ctx context.Context) error {
	now := t.mark()
	files := t.Stream.Status().Files
	lacks, parts := t.lacking(files)
	for i, f := range lacks {
		if i > 0 && t.awaitsManifest(files, lacks[i-1].Name) {
			return nil // storeFiles comes to it
		}
		has := parts[f.Name]
		current := i == len(lacks)-1
		if has.Size >= f.Size || f.Size <= binlog.MagicSize {
			if current {
				t.reached(now)
				t.stored = now.at
			}
			continue
		}
		if !current && (has.Size == 0 || f.Size-has.Size > maxTail) {
			if t.passed(files, f.Name) || t.blocked(f.Name) {
				continue
			}
			return nil // storeFiles comes to it, and the later ones are of no use without it
		}
		if current && f.Size-has.Size < maxTail && now.at.Sub(t.stored) < t.Lag/2 && t.flushing.Load() == 0 {
			return nil // the file may end soon, and is then stored whole
		}
		if err := t.storeStateFor(ctx, f.Name); err != nil {
			return err
		}
		span := archive.Span{From: t.merger.begin(has, f.Size, store.Keeps(t.Archive.Store)), To: f.Size}
		body, err := t.open(f.Name, span)
		if err != nil {
			return err
		}
		err = t.Archive.PutPart(ctx, t.writer, f.Name, span, t.findingStops(ctx, body, f.Name, span.From))
		_ = body.Close() // always nil
		if err != nil {
			return err
		}
		if current {
			t.reached(now)
			t.stored = now.at
		}
	}
	return nil
}

// awaitsManifest reports whether later files must wait until the archive has this one as a whole. If the numbers jump
// after it, as at a new history, only its manifest tells a reader that no file is missing.
func (t *term) awaitsManifest(files stream.Files, name string) bool {
	jumps := files[files.Index(name)+1].Name != archive.File{Name: name}.Following()
	return jumps && !t.passed(files, name) && !t.blocked(name)
}

// passed reports whether the archive has a later file as a whole, so that this one was refused.
func (u *Uploader) passed(files stream.Files, name string) bool {
	head, _ := u.Archive.Split()
	return len(head) > 0 && files.Index(head[len(head)-1].Name) > files.Index(name)
}
