package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"
)

const (
	// version is that of descriptions and owners.
	version = 1
	// maxDescription is the size in bytes of the longest description. GTID sets can be long.
	maxDescription = 64 << 20
	// readers is how many descriptions are read at a time.
	readers = 32
	// removers is how many parts are removed at a time.
	removers = 16
)

// Files appear in their order, and disappear from the oldest on. So most listings begin at the last few
// files. Every fullListing-th one has all, and so have those after a newer generation has begun, up to its
// first file, which may replace an old one.
const (
	lastFew     = 10
	fullListing = 100
)

// Refresh reads what is new in the store. If some descriptions cannot be read, the files of all others
// are there afterwards, and the error names the first bad one. The next Refresh tries again.
// The error is a *DamagedError or ErrTooMany only if nothing else has failed.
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
	all := newestFirst(whole, listed)
	fit := a.readManifests(ctx, all)
	whole, bad, failed := collect(all[:fit])
	var partial error
	if fit < len(all) {
		partial = a.tooMany(fit, len(all))
	}
	a.failed = failed != nil || partial != nil || len(bad) > 0
	if ctx.Err() != nil {
		return ctx.Err()
	}
	files, generation := arrange(whole, bad, parts)
	fits := a.tryKey(ctx, files)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.known, a.damaged, a.parts, a.files, a.generation, a.readable = whole, bad, parts, files, generation, fits
	a.replaced, a.partial = replacedOf(whole, files), partial
	return cmp.Or(failed, partial)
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
	a.compact(f)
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
	// In a bucket with versions, a file may have thousands of parts.
	var group errgroup.Group
	group.SetLimit(removers)
	for _, p := range remove {
		group.Go(func() error { return a.Store.Delete(ctx, p.object) })
	}
	return group.Wait()
}
