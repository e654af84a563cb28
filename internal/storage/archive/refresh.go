package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"kingbus/internal/storage/archive/store"
)

const (
	// version is that of descriptions and owners.
	version = 1
	// maxDescription is the size in bytes of the longest description. GTID sets can be long.
	maxDescription = 64 << 20
	// readers is how many descriptions are read at a time.
	readers = 32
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
// The error is a *DamagedError or that of Partial only if nothing else has failed.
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
	return a.refresh(ctx, false, nil)
}

// refresh is RefreshIntact. With full, it lists all files. seen gets the listing, and may be nil.
func (a *Archive) refresh(ctx context.Context, full bool, seen *sizes) error {
	select {
	case a.refreshing <- struct{}{}:
	case <-ctx.Done(): // another Refresh waits for the store
		return ctx.Err()
	}
	defer func() { <-a.refreshing }()
	a.refreshes++
	a.mu.Lock()
	full = full || a.refreshes%fullListing == 1 || a.failed || !a.refreshed || a.skipped
	generation := a.generation
	a.missed = new([]func())
	a.mu.Unlock()
	defer func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.missed = nil
	}()
	// The parts come first. If a file becomes whole meanwhile, its description is in the second listing.
	parts, err := a.listParts(ctx, "")
	if err != nil {
		return err
	}
	if seen != nil { // only an audit lists all of a wider window
		if err := a.widen(ctx, parts); err != nil {
			return err
		}
	}
	parts = slices.DeleteFunc(parts, func(p part) bool { return a.window.hides(p.name) })
	if full && a.claimed.Load() == nil { // the owners could change nothing
		return a.refreshFiles(ctx, full, parts, seen)
	}
	if err := a.fence(ctx, generation); errors.Is(err, ErrReplaced) {
		full = true
	} else if err != nil {
		return err
	}
	return a.refreshFiles(ctx, full, parts, seen)
}

// refreshFiles reads the manifests that are new, and replaces what is known.
func (a *Archive) refreshFiles(ctx context.Context, full bool, parts []part, seen *sizes) error {
	had := a.hadFiles() // before the listing, because a writer may add the first file meanwhile
	whole, listed, err := a.listDescriptions(ctx, full, seen)
	if err != nil {
		return err
	}
	if len(whole)+len(listed) == 0 && had {
		return a.Vanished()
	}
	all := newestFirst(whole, listed)
	fit := a.readManifests(ctx, all)
	if ctx.Err() != nil { // the next Refresh continues
		a.failed, a.fetched = true, map[described]*File{}
		for _, m := range all {
			if m.file != nil {
				a.fetched[m.described] = m.file
			}
		}
		return ctx.Err()
	}
	var partial error
	if cold := slices.IndexFunc(all, func(m manifest) bool { return errors.Is(m.err, store.ErrCold) }); cold >= 0 {
		fit, partial = cold, fmt.Errorf("%w. Until then, this node reads only the files after %s, and removes none. "+
			"Keep manifests (binlog/*.json) out of cold storage classes", all[cold].err, all[cold].name)
	} else if fit < len(all) {
		partial = a.tooMany(fit, len(all))
	}
	whole, bad, failed := collect(all[:fit])
	a.failed, a.fetched = failed != nil || partial != nil || len(bad) > 0, nil
	fits := a.tryKey(ctx, a.publish(whole, bad, parts, partial))
	a.mu.Lock()
	defer a.mu.Unlock()
	a.readable = fits
	return cmp.Or(failed, partial)
}

// publish replaces what is known, and returns the files.
func (a *Archive) publish(whole map[described]*File, bad []Damage, parts []part, partial error) []File {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.known, a.damaged, a.parts, a.partial = whole, bad, parts, partial
	a.refreshed, a.skipped = true, false
	for _, change := range *a.missed {
		change()
	}
	a.rearrange()
	return a.files
}

func (a *Archive) listParts(ctx context.Context, after string) (parts []part, err error) {
	for o, err := range a.Store.List(ctx, partsFolder, after) {
		if err != nil {
			return nil, fmt.Errorf("list the archive's parts: %w", err)
		}
		if p, ok := parsePart(o.Name); ok {
			p.size, p.cold = o.Size, o.Cold
			parts = append(parts, p)
		}
	}
	return parts, nil
}

// listDescriptions returns the files that are known already, and the sizes of the other descriptions.
func (a *Archive) listDescriptions(ctx context.Context, full bool, seen *sizes) (
	whole map[described]*File, listed map[described]int64, err error) {
	a.mu.Lock()
	known, files := maps.Clone(a.known), a.head
	a.mu.Unlock()
	after, oldest, floor := "", "", listedFrom(a.window.floor.Load())
	if whole := slices.IndexFunc(files, func(f File) bool { return f.Open }); whole < 0 {
		files = files[:max(0, len(files)-lastFew)]
	} else {
		files = files[:max(0, whole-lastFew)]
	}
	if !full && len(files) > 0 {
		for o, err := range a.Store.List(ctx, binlogFolder, floor) {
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
	for o, err := range a.Store.List(ctx, binlogFolder, max(after, floor)) {
		if err != nil {
			return nil, nil, fmt.Errorf("list the archive's files: %w", err)
		}
		seen.add(o)
		d, ok := parseDescribed(o.Name)
		if !ok {
			continue
		}
		if f, ok := known[d]; ok {
			whole[d] = f
		} else if f, ok := a.fetched[d]; ok {
			whole[d] = f
		} else {
			listed[d] = o.Size
		}
	}
	return whole, listed, nil
}
