package upload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"kingbus/internal/archive"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/stream"
)

const (
	// partSize is the size up to which larger parts replace smaller ones, so that a file has few of them.
	partSize = 8 << 20
	// maxTail is the size of new binlog from which a part is stored at once. It also limits what is stored in
	// parts of a finished file: of more, storing it whole is cheaper.
	maxTail = 64 << 20
	// sendAtOnce is how many whole files are on their way at the same time.
	sendAtOnce = 2
)

// lacking returns the files of the stream that the archive does not have as a whole, oldest first, and its
// parts by the name of the file. Files that are older than all others in the archive were removed from it,
// except for the one that the cluster still keeps for it.
//
// After a recovery, the archive may have more of the last file than the cluster. So only files that ended
// before this generation count as those of an older one, and no parts do.
func (u *Uploader) lacking(files stream.Files) (lacks stream.Files, parts map[string]archive.File) {
	parts = map[string]archive.File{}
	if len(files) == 0 {
		return nil, parts
	}
	whole, archived, owner := map[string]archive.File{}, u.Archive.Files(), u.owner.Load()
	from := 0
	if first := slices.IndexFunc(archived, func(f archive.File) bool { return !f.Open }); first >= 0 {
		from = max(0, files.Index(archived[first].Name))
	}
	for _, f := range slices.Backward(archived) { // there may be many older ones
		if !f.Open {
			whole[f.Name] = f
		} else if f.Generation == owner.Generation {
			parts[f.Name] = f
		}
		if f.Name == files[0].Name {
			break
		}
	}
	rest := files[from:]
	p := progressIn(u.Stream.Settings())
	if next := files.From(p.Next); next >= 0 && next < from && p.Address == u.Archive.Store.String() {
		rest = append(stream.Files{files[next]}, rest...)
	}
	for _, f := range rest {
		has, ok := whole[f.Name]
		if !ok || has.Size != f.Size || has.Generation < owner.Generation && f.Ended >= owner.Began.Unix() {
			lacks = append(lacks, f)
		}
	}
	return lacks, parts
}

// storeFiles stores the finished files that the archive does not have as a whole, also those that end
// meanwhile.
func (t *term) storeFiles(ctx context.Context) error {
	for {
		newest := t.Stream.Status().End.File
		if err := t.storeFinished(ctx); err != nil || t.Stream.Status().End.File == newest {
			return err
		}
	}
}

// storeFinished stores the files that have ended so far. The contents of two files are on their way at the same
// time, but the archive gets the files in their order.
func (t *term) storeFinished(ctx context.Context) (refused error) {
	files := t.Stream.Status().Files
	lacks, _ := t.lacking(files)
	if len(lacks) == 0 {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	var sending []*transfer
	defer func() {
		cancel()
		for _, s := range sending {
			<-s.done
		}
	}()
	rest := lacks // of the files that have ended, those whose contents are not on their way
	if last := len(rest) - 1; rest[last].Name == files[len(files)-1].Name {
		rest = rest[:last]
	}
	for _, f := range lacks {
		if refused == nil {
			if err := t.progress(ctx, f.Name); err != nil {
				return err
			}
		}
		if f.Name == files[len(files)-1].Name {
			break
		}
		for len(sending) < sendAtOnce && len(rest) > 0 {
			next := files[files.Index(rest[0].Name)+1].Name
			sending, rest = append(sending, t.send(ctx, rest[0], next)), rest[1:]
		}
		err := t.finish(ctx, sending[0])
		sending = sending[1:]
		if lasts(err) { // the others must not wait for this one
			refused = errors.Join(refused, err)
		} else if err != nil {
			return err
		}
	}
	return refused
}

// lasts reports whether an error is about the contents of a file, so that another try does not help.
func lasts(err error) bool {
	var conflict *archive.ConflictError
	return errors.As(err, &conflict) || errors.Is(err, binlog.ErrMalformed)
}

// transfer is a file whose contents are on their way to the archive.
type transfer struct {
	stream.File
	began time.Time
	done  chan struct{} // closed at the end. After that:
	file  archive.File
	err   error
}

// send stores the contents of a file. next is the file after it.
func (t *term) send(ctx context.Context, f stream.File, next string) *transfer {
	s := &transfer{File: f, began: time.Now(), done: make(chan struct{})}
	go func() {
		defer close(s.done)
		var body *contents
		if body, s.err = t.open(f.Name, archive.Span{To: f.Size}); s.err != nil {
			return
		}
		defer body.Close()
		s.file, s.err = t.Archive.PutContents(ctx, t.writer, f.Name, time.Unix(f.Ended, 0),
			archive.Source{UUID: f.Writer}, body)
		if next != s.file.Following() && (binlog.Position{File: next}).After(binlog.Position{File: f.Name}) {
			s.file.Next = next
		}
	}()
	return s
}

// finish lets the archive have the file.
func (t *term) finish(ctx context.Context, f *transfer) error {
	<-f.done
	err := f.err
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
	t.reached(time.Unix(f.Ended, 0))
	t.Log.Info("archived a binlog file", "file", f.Name, "took", time.Since(f.began).Round(time.Millisecond))
	return nil
}

// storePart stores what is new since the last part.
func (t *term) storePart(ctx context.Context) error {
	now := time.Now()
	files := t.Stream.Status().Files
	lacks, parts := t.lacking(files)
	for i, f := range lacks {
		has := parts[f.Name]
		current := i == len(lacks)-1
		if has.Size >= f.Size || f.Size <= binlog.MagicSize {
			if current {
				t.reached(now)
				t.stored = now
			}
			continue
		}
		if !current && (has.Size == 0 || f.Size-has.Size > maxTail) {
			if t.passed(files, f.Name) {
				continue
			}
			return nil // storeFiles comes to it, and the later ones are of no use without it
		}
		if current && f.Size-has.Size < maxTail && now.Sub(t.stored) < t.Lag/2 {
			return nil // the file may end soon, and is then stored whole
		}
		span := archive.Span{From: join(has, f.Size), To: f.Size}
		body, err := t.open(f.Name, span)
		if err != nil {
			return err
		}
		err = t.Archive.PutPart(ctx, t.writer, f.Name, span, body)
		body.Close()
		if err != nil {
			return err
		}
		if current {
			t.reached(now)
			t.stored = now
		}
	}
	return nil
}

// passed reports whether the archive has a later file as a whole, so that this one was refused.
func (u *Uploader) passed(files stream.Files, name string) bool {
	for _, f := range slices.Backward(u.Archive.Files()) {
		if !f.Open {
			return files.Index(f.Name) > files.Index(name)
		}
	}
	return false
}

// join returns where a new part that ends at a position begins. It replaces smaller ones before it.
func join(has archive.File, to uint64) uint64 {
	from := has.Size
	for i := len(has.Frames) - 1; i >= 0; i-- {
		last := has.Frames[i].Pos
		if from-last > to-from || to-last > partSize {
			break
		}
		from = last
	}
	return from
}

// contents reads a part of a binlog file from the stream.
type contents struct {
	r    *stream.Reader
	file string
	left uint64 // how many bytes follow rest
	rest []byte
}

// checkName refuses a file whose name has another base than the earlier ones. The archive orders
// files by their numbers, which then begin again.
func (t *term) checkName(file string) error {
	earlier := t.Stream.Status().Files[0].Name
	if archived := t.Archive.Files(); len(archived) > 0 {
		earlier = archived[0].Name
	}
	if base := func(name string) string { return strings.TrimRight(name, "0123456789") }; base(file) != base(earlier) {
		return fmt.Errorf("the source has changed the names of its files from %s to %s: purge the files with the "+
			"old name from the nodes, and give --archive another address", earlier, file)
	}
	return nil
}

func (t *term) open(file string, span archive.Span) (*contents, error) {
	if err := t.checkName(file); err != nil {
		return nil, err
	}
	r, err := t.Stream.SeekPosition(file, max(span.From, binlog.MagicSize))
	if err != nil {
		return nil, err
	}
	r.Yield() // an archive that hangs must not fill the disk
	c := &contents{r: r, file: file, left: span.To - span.From}
	if span.From == 0 {
		c.rest, c.left = []byte(binlog.Magic), c.left-binlog.MagicSize
	}
	return c, nil
}

func (c *contents) Read(p []byte) (int, error) {
	for len(c.rest) == 0 {
		if c.left == 0 {
			return 0, io.EOF
		}
		chunk, err := c.r.Next()
		if err != nil {
			return 0, err
		}
		if chunk.File != c.file {
			return 0, fmt.Errorf("%s ends %d bytes too early in the stream", c.file, c.left)
		}
		c.rest = chunk.Data[:min(uint64(len(chunk.Data)), c.left)]
		c.left -= uint64(len(c.rest))
	}
	n := copy(p, c.rest)
	c.rest = c.rest[n:]
	return n, nil
}

// Close ends the reading.
func (c *contents) Close() { _ = c.r.Close() } // always nil
