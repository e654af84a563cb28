package archive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"strings"
	"unique"

	"filippo.io/age"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"kingbus/internal/archive/store"
)

const (
	// version is that of descriptions and owners.
	version = 1
	// maxDescription is the size in bytes of the longest description. GTID sets can be long.
	maxDescription = 64 << 20
	// readers is how many descriptions are read at a time.
	readers = 32
	// memoryFactor is how many times smaller than the memory limit a manifest must be. Decoding needs
	// up to about 20 times the size of the text.
	memoryFactor = 64
)

// readMemory returns how many bytes of manifests may be decoded at a time.
func (a *Archive) readMemory() int64 {
	if a.MemoryLimit == 0 {
		return maxDescription
	}
	return min(a.MemoryLimit/memoryFactor, maxDescription)
}

// Files appear in their order, and disappear from the oldest on. So most listings begin at the last few
// files. Every fullListing-th one has all, and so have those after a newer generation has begun, up to its
// first file, which may replace an old one.
const (
	lastFew     = 10
	fullListing = 100
)

// Refresh reads what is new in the store. If some descriptions cannot be read, the files of all others
// are there afterwards, and the error names the first bad one. The next Refresh tries again.
// The error is a *DamagedError only if nothing else has failed.
func (a *Archive) Refresh(ctx context.Context) error {
	err := a.RefreshIntact(ctx)
	if bad := a.Damaged(); err == nil && len(bad) > 0 {
		return bad[0].Err
	}
	return err
}

// RefreshIntact is Refresh for callers that can go on without some files. A damaged description is
// no error: Damaged returns it.
func (a *Archive) RefreshIntact(ctx context.Context) error {
	select {
	case a.refreshing <- struct{}{}:
	case <-ctx.Done(): // another Refresh waits for the store
		return ctx.Err()
	}
	defer func() { <-a.refreshing }()
	a.refreshes++
	return a.refresh(ctx, a.refreshes%fullListing == 1 || a.failed)
}

func (a *Archive) refresh(ctx context.Context, full bool) error {
	// The parts come first. If a file becomes whole meanwhile, its description is in the second listing.
	parts, err := a.listParts(ctx)
	if err != nil {
		return err
	}
	if err := a.fence(ctx, a.generation); errors.Is(err, ErrReplaced) {
		full = true
	} else if err != nil {
		return err
	}
	whole, listed, err := a.listDescriptions(ctx, full)
	if err != nil {
		return err
	}
	if len(whole)+len(listed) == 0 && a.hadFiles() {
		return a.Vanished()
	}
	bad, failed := a.readDescriptions(ctx, listed, whole)
	a.failed = failed != nil || len(bad) > 0
	if ctx.Err() != nil {
		return ctx.Err()
	}
	files, generation := arrange(whole, bad, parts)
	fits, err := a.tryKey(ctx, files)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.known, a.damaged, a.parts, a.files, a.generation, a.readable = whole, bad, parts, files, generation, fits
	a.replaced = replacedOf(whole, files)
	return errors.Join(failed, err)
}

func (a *Archive) listParts(ctx context.Context) (parts []part, err error) {
	for o, err := range a.Store.List(ctx, partsFolder, "") {
		if err != nil {
			return nil, fmt.Errorf("list the archive's parts: %w", err)
		}
		if p, ok := parsePart(o.Name); ok {
			p.size = o.Size
			parts = append(parts, p)
		}
	}
	return parts, nil
}

// listDescriptions returns the files that are known already, and the sizes of the other descriptions.
func (a *Archive) listDescriptions(ctx context.Context, full bool) (
	whole map[described]*File, listed map[described]int64, err error) {
	a.mu.Lock()
	known, files := a.known, a.files // only learn changes known, and waits for this Refresh
	a.mu.Unlock()
	after, oldest := "", ""
	if whole := slices.IndexFunc(files, func(f File) bool { return f.Open }); whole < 0 {
		files = files[:max(0, len(files)-lastFew)]
	} else {
		files = files[:max(0, whole-lastFew)]
	}
	if !full && len(files) > 0 {
		for o, err := range a.Store.List(ctx, binlogFolder, "") {
			if err != nil {
				return nil, nil, fmt.Errorf("list the archive's files: %w", err)
			}
			if _, ok := parseDescribed(o.Name); ok {
				d, _ := parseContents(files[len(files)-1].Object) // the name was checked
				after, oldest = d.object(), o.Name
				break
			}
		}
	}
	whole, listed = map[described]*File{}, map[described]int64{}
	for d, f := range known {
		if object := d.object(); after != "" && object <= after && object >= oldest {
			whole[d] = f
		}
	}
	for o, err := range a.Store.List(ctx, binlogFolder, after) {
		if err != nil {
			return nil, nil, fmt.Errorf("list the archive's files: %w", err)
		}
		d, ok := parseDescribed(o.Name)
		if !ok {
			continue
		}
		if f, ok := known[d]; ok {
			whole[d] = f
		} else {
			listed[d] = o.Size
		}
	}
	return whole, listed, nil
}

// tryKey reports whether the newest files can be read. It tries the identities with each new file.
func (a *Archive) tryKey(ctx context.Context, files []File) (bool, error) {
	var newest content
	for _, f := range slices.Backward(files) {
		if !f.Open {
			newest = f.content()
			break
		}
		if p := f.pieces[len(f.pieces)-1]; newest.object == "" {
			newest = p.content()
		}
	}
	switch {
	case newest.encryption == "":
		return true, nil
	case len(a.Identities) == 0:
		return false, nil
	case newest.object == a.tried.object:
		return a.fits, nil
	}
	head, err := a.get(ctx, newest.object, 0, min(newest.size, maxHeader))
	if IsStoreError(err) {
		return a.fits, err
	}
	if err != nil { // the object is missing or short; readers of the file get the error
		return a.fits, nil
	}
	defer func() { _ = head.Close() }() // only read
	_, err = age.Decrypt(head, a.Identities...)
	var wrong *age.NoIdentityMatchError
	if err != nil && !errors.As(err, &wrong) { // says nothing about the key; readers of the file get the error
		return a.fits, nil
	}
	a.tried, a.fits = newest, err == nil
	return a.fits, nil
}

// maxHeader is the size in bytes of the longest header that age reads.
const maxHeader = 2<<20 + 4096

// readDescriptions reads the listed descriptions into whole. It returns the damaged ones, and the
// first other error.
func (a *Archive) readDescriptions(ctx context.Context, listed map[described]int64, whole map[described]*File) (
	bad []Damage, failed error) {
	type result struct {
		described
		File
		error
	}
	results := make(chan result)
	memory := semaphore.NewWeighted(a.readMemory())
	go func() {
		defer close(results)
		var group errgroup.Group
		group.SetLimit(readers)
		for _, d := range slices.SortedFunc(maps.Keys(listed), func(a, b described) int {
			return strings.Compare(a.object(), b.object())
		}) {
			weight := min(max(listed[d], 1), a.readMemory())
			if memory.Acquire(ctx, weight) != nil {
				break
			}
			group.Go(func() error {
				defer memory.Release(weight)
				f, err := a.readDescription(ctx, d)
				results <- result{d, f, err}
				return nil
			})
		}
		_ = group.Wait() // always nil
	}()
	for r := range results {
		switch {
		case r.error == nil:
			whole[r.described] = &r.File
		case errors.Is(r.error, store.ErrNotFound): // removed meanwhile
		case isDamaged(r.error):
			bad = append(bad, Damage{r.name, r.generation, r.error})
		case failed == nil:
			failed = r.error
		}
	}
	slices.SortFunc(bad, func(a, b Damage) int {
		return strings.Compare(described{a.Name, a.Generation}.object(), described{b.Name, b.Generation}.object())
	})
	return bad, failed
}

func (a *Archive) readDescription(ctx context.Context, d described) (File, error) {
	most := a.readMemory()
	text, err := a.readText(ctx, d.object(), most)
	if err != nil {
		return File{}, err
	}
	if int64(len(text)) > most && most < maxDescription { // it may be intact
		return File{}, fmt.Errorf("the archive's manifest %s has more than %d bytes, which is too large for this "+
			"node's memory: increase --memory-limit to %d times its size", d.object(), most, memoryFactor)
	}
	var f File
	if err := decode(d.object(), text, maxDescription, &f); err != nil {
		return File{}, err
	}
	if err := f.check(d); err != nil {
		return File{}, damaged(d.object(), err)
	}
	f.share()
	return f, nil
}

// share makes the texts of a valid description use little memory. There may be many thousands.
func (f *File) share() {
	f.Name = f.Object[strings.Index(f.Object, f.Name):][:len(f.Name)]
	for _, text := range []*string{&f.Compression, &f.Encryption, &f.Source.UUID, &f.Source.Version} {
		*text = unique.Make(*text).Value()
	}
}

// readJSON reads an object of at most limit bytes.
func (a *Archive) readJSON(ctx context.Context, object string, limit int, into any) error {
	text, err := a.readText(ctx, object, int64(limit))
	if err != nil {
		return err
	}
	return decode(object, text, limit, into)
}

// readText reads an object. If it has more than limit bytes, readText returns one byte more.
func (a *Archive) readText(ctx context.Context, object string, limit int64) ([]byte, error) {
	r, err := a.get(ctx, object, 0, -1)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err = errors.Join(err, r.Close()); err != nil {
		return nil, fmt.Errorf("read %s: %w", object, err)
	}
	return text, nil
}

// decode parses JSON of this version.
func decode(object string, text []byte, limit int, into any) error {
	if len(text) > limit {
		return damaged(object, fmt.Errorf("it has more than %d bytes", limit))
	}
	if err := checkSeal(text); err != nil {
		return damaged(object, err)
	}
	var v struct {
		Version int `json:"version"`
	}
	if err := json.Unmarshal(text, &v); err != nil {
		return damaged(object, err)
	}
	if v.Version < 1 {
		return damaged(object, errors.New("it has no version"))
	}
	if v.Version != version {
		return fmt.Errorf("the archive's object %s has version %d, which this kingbus does not know: upgrade kingbus",
			object, v.Version)
	}
	if err := json.Unmarshal(text, into); err != nil {
		return damaged(object, err)
	}
	return nil
}

// check verifies what everything else relies on.
func (f *File) check(d described) error {
	contents, ok := parseContents(f.Object)
	switch {
	case f.Name != d.name:
		return fmt.Errorf("it describes %q", f.Name)
	case f.Next != "" && !later(f.Next, f.Name):
		return fmt.Errorf("%q cannot follow it", f.Next)
	case !ok || contents != d:
		return fmt.Errorf("its contents would be in %q", f.Object)
	case f.Compression != "" && f.Compression != Zstd:
		return fmt.Errorf("unknown compression %q", f.Compression)
	case f.Encryption != "" && f.Encryption != Age:
		return fmt.Errorf("unknown encryption %q", f.Encryption)
	case len(f.Frames) == 0 || f.Frames[0] != Frame{}:
		return errors.New("its first frame does not begin at 0")
	case f.Size > 1<<62 || f.StoredSize < 0:
		return errors.New("impossible size")
	case len(f.StoredCRC32C) > 0 && int64(len(f.StoredCRC32C)) != (f.StoredSize+blockSize-1)/blockSize*crc32.Size:
		return errors.New("its checksums do not fit its size")
	}
	for i, frame := range f.Frames[1:] {
		last := f.Frames[i]
		if frame.Pos <= last.Pos || frame.Pos >= f.Size || frame.Offset <= last.Offset || frame.Offset >= f.StoredSize {
			return fmt.Errorf("its frames are out of order at %d", frame.Pos)
		}
	}
	return nil
}

// learn changes what is known of the store after this archive has changed it. It waits for a Refresh, which
// may not have seen the change.
func (a *Archive) learn(change func()) {
	a.refreshing <- struct{}{}
	defer func() { <-a.refreshing }()
	a.mu.Lock()
	defer a.mu.Unlock()
	change()
	a.rearrange()
}

// rearrange derives the files from the descriptions and parts. The caller holds refreshing and mu.
func (a *Archive) rearrange() {
	a.files, a.generation = arrange(a.known, a.damaged, a.parts)
	a.replaced = replacedOf(a.known, a.files)
}

// know adds a description that is intact. Call it through learn.
func (a *Archive) know(d described, f *File) {
	a.known[d] = f
	a.damaged = slices.DeleteFunc(slices.Clone(a.damaged), func(b Damage) bool {
		return d == described{b.Name, b.Generation}
	})
}

// removeParts removes the parts of a file that lie within a range, except for one.
func (a *Archive) removeParts(ctx context.Context, w Writer, name string, span Span, except string) error {
	var remove []part
	a.learn(func() {
		a.parts = slices.DeleteFunc(a.parts, func(p part) bool {
			covered := p.name == name && p.generation <= w.Generation && p.object != except &&
				p.span.From >= span.From && p.span.To <= span.To
			if covered {
				remove = append(remove, p)
			}
			return covered
		})
	})
	var failed error
	for _, p := range remove {
		failed = errors.Join(failed, a.Store.Delete(ctx, p.object))
	}
	return failed
}
