package inspect

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"iter"
	"slices"
	"sync"
	"time"

	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/stream"
)

// Node is a node whose binlog is compared with the archive. *stream.Stream implements it.
type Node interface {
	Status() stream.Status
	// CatchUp waits until the node has everything that the others had committed before.
	CatchUp(ctx context.Context) error
	Export(ctx context.Context, file string, w io.Writer) error
}

// Verified is the result of Verify.
type Verified struct {
	URL string `json:"url"`
	// Files were read back, with Bytes of binlog. Compared of them are also on the node.
	Files    int    `json:"files"`
	Bytes    uint64 `json:"bytes"`
	Compared int    `json:"compared"`
	// Backups were compared with a listing of the store. BackupsRead of them were also read back, which a
	// node does not do.
	Backups     int `json:"backups,omitempty"`
	BackupsRead int `json:"backups_read,omitempty"`
	// Missing has the gaps: files that the archive will never have.
	Missing []Gap `json:"missing,omitempty"`
	// Damaged lists the files that are incomplete, corrupt, or different from the copy on the node.
	Damaged []Damage `json:"damaged,omitempty"`
	// Unread has the files that the store has failed to send. They may be intact.
	Unread []Damage `json:"unread,omitempty"`
	// Warning says why an older archive may lack its end.
	Warning string `json:"warning,omitempty"`
	// Nodes compares the log of the node with those of all others, if there are any.
	Nodes *cluster.Verified `json:"nodes,omitempty"`
}

// Damage is what is wrong with a file of the archive.
type Damage struct {
	File  string `json:"file"`
	Error string `json:"error"`
}

// Verify reads everything in an archive back, and compares it with the files of a node, which may be nil.
// progress gets the bytes of binlog that were verified, and their total.
// Verify leaves out the files that the archive's retention removes meanwhile.
func Verify(ctx context.Context, a *archive.Archive, n Node, progress func(done, total uint64)) (Verified, error) {
	audit, err := a.Audit(ctx)
	if err != nil {
		return Verified{}, err
	}
	archived := a.Files()
	var files stream.Files
	if n != nil {
		files = present(ctx, n, archived)
	}
	out := Verified{URL: a.Store.String(), Missing: Gaps(archived, files), Damaged: damagedIn(a), Warning: audit.Doubt}
	total := uint64(0)
	for _, f := range archived {
		total += f.Size
	}
	progress(0, total)
	for f, result := range checkAll(ctx, a, archived, n, files) {
		compared, err := result.compared, result.err
		if ctx.Err() != nil {
			return Verified{}, ctx.Err()
		}
		if errors.Is(err, archive.ErrNoIdentity) {
			return Verified{}, err
		}
		if archive.IsStoreError(err) || errors.Is(err, store.ErrNotFound) {
			if a.RefreshIntact(ctx) != nil { // each further request would take long
				out.Unread = append(out.Unread,
					Damage{f.Name, fmt.Sprintf("%v. The store is down, so later files were not read either", err)})
				return out, ctx.Err()
			}
			if expired(a, f) {
				total -= f.Size
				continue
			}
		}
		out.note(f.Name, err)
		if archive.IsStoreError(err) {
			continue
		}
		out.Files++
		out.Bytes += f.Size
		if compared {
			out.Compared++
		}
		progress(out.Bytes, total)
	}
	out.addLacks(audit.Lacks)
	out.checkRecovery(ctx, a)
	if err := out.checkBackups(ctx, a, n == nil, progress); err != nil {
		return Verified{}, err
	}
	return out, ctx.Err()
}

// addLacks adds the missing objects that reading has not shown. If the store cannot send an object, its size in
// the listing proves nothing.
func (v *Verified) addLacks(lacks []archive.Lack) {
	read := map[string]bool{}
	for _, d := range slices.Concat(v.Damaged, v.Unread) {
		read[d.File] = true
	}
	for _, l := range lacks {
		if l.Kind != archive.LacksContents || !read[l.File] {
			v.Damaged = append(v.Damaged, Damage{l.File, l.Text})
		}
	}
}

// checkRecovery checks the owner and the settings, which a recovery needs. The leader may replace the
// settings meanwhile.
func (v *Verified) checkRecovery(ctx context.Context, a *archive.Archive) {
	_, err := a.Owner(ctx)
	if errors.As(err, new(*archive.DamagedError)) || archive.IsStoreError(err) || errors.Is(err, archive.ErrOwnerLost) {
		v.note("cluster", err)
	}
	head, _ := a.Split()
	switch _, err := a.Settings(ctx); {
	case errors.Is(err, archive.ErrNoSettings):
		if len(head) > 0 && head[len(head)-1].RecordsKeys() {
			v.note("settings", fmt.Errorf("%w: check the lifecycle rules of the store. A running cluster stores "+
				"them again within ten minutes", err))
		}
	case !errors.Is(err, archive.ErrNoIdentity) && !errors.Is(err, store.ErrNotFound):
		v.note("settings", err)
	}
}

// note records the error with which a file was read, if there is one.
func (v *Verified) note(file string, err error) {
	switch {
	case archive.IsStoreError(err):
		v.Unread = append(v.Unread, Damage{file, err.Error()})
	case err != nil:
		v.Damaged = append(v.Damaged, Damage{file, err.Error()})
	}
}

// present returns the files of a node that can be compared. A node that has not caught up may lack the end of its
// last file, and the archive may have it.
func present(ctx context.Context, n Node, archived []archive.File) stream.Files {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	behind := n.CatchUp(ctx) != nil
	files := n.Status().Files
	if last := len(files) - 1; behind && last >= 0 && slices.ContainsFunc(archived, func(f archive.File) bool {
		return f.Name == files[last].Name && f.Size > files[last].Size
	}) {
		files = files[:last]
	}
	return files
}

// patience is how long Verify waits for a node that is behind, or that has no leader.
const patience = 10 * time.Second

// expired reports whether the archive's retention has removed a file. Retention removes the oldest
// file first, and a description before its object. It never removes the newest file.
func expired(a *archive.Archive, f archive.File) bool {
	files := a.Files()
	return len(files) > 0 && number(files[0].Name) > number(f.Name)
}

// readsAtOnce is how many files are read at a time without a node. A node reads one, because commits need its CPUs
// and its memory.
const readsAtOnce = 4

// checked is the result of check.
type checked struct {
	compared bool
	err      error
}

// checkAll checks the files of an archive, and yields the results in their order.
func checkAll(
	ctx context.Context, a *archive.Archive, archived []archive.File, n Node, files stream.Files,
) iter.Seq2[archive.File, checked] {
	return func(yield func(archive.File, checked) bool) {
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		atOnce := 1
		if n == nil {
			atOnce = readsAtOnce
		}
		var results []chan checked // of the files from i on
		for i, f := range archived {
			for _, next := range archived[i+len(results) : min(i+atOnce, len(archived))] {
				result := make(chan checked, 1)
				results = append(results, result)
				running.Go(func() {
					compared, err := check(ctx, a, next, n, files)
					if err != nil && next.Open { // the leader may have replaced a part during its download
						compared, err = check(ctx, a, next, n, files)
					}
					result <- checked{compared, err}
				})
			}
			if !yield(f, <-results[0]) {
				return
			}
			results = results[1:]
		}
	}
}

// check reads a file back. If the file is among the files of the node, check also compares the two.
func check(ctx context.Context, a *archive.Archive, f archive.File, n Node, files stream.Files) (
	compared bool, err error) {
	if err := a.Verify(ctx, f); err != nil || files.Index(f.Name) < 0 {
		return false, err
	}
	err = compare(ctx, a, f, n)
	if errors.Is(err, stream.ErrPurgedAway) || errors.Is(err, stream.ErrNoFile) {
		return false, nil // the node's retention has just removed it
	}
	return true, err
}

// compare compares a file with that of a node.
func compare(ctx context.Context, a *archive.Archive, f archive.File, n Node) error {
	own := &beginning{sum: sha256.New(), left: f.Size}
	if err := n.Export(ctx, f.Name, own); err != nil && !errors.Is(err, errEnough) {
		return err
	}
	if own.left > 0 {
		return fmt.Errorf("the archive has %d bytes more than the node", own.left)
	}
	want := f.SHA256 // Verify has compared it with the contents
	if f.Open {
		sum := sha256.New()
		r, _, err := a.Read(ctx, f, 0)
		if err != nil {
			return err
		}
		_, err = io.Copy(sum, r)
		if err = errors.Join(err, r.Close()); err != nil {
			return err
		}
		want = hex.EncodeToString(sum.Sum(nil))
	}
	if hex.EncodeToString(own.sum.Sum(nil)) != want {
		return errors.New("it differs from the file of the node")
	}
	return nil
}

var errEnough = errors.New("enough")

// beginning sums up the first bytes of a file.
type beginning struct {
	sum  hash.Hash
	left uint64
}

func (b *beginning) Write(p []byte) (int, error) {
	n := min(uint64(len(p)), b.left)
	_, _ = b.sum.Write(p[:n]) // never fails
	b.left -= n
	if n < uint64(len(p)) {
		return int(n), errEnough
	}
	return len(p), nil
}
