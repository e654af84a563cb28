package upload

import (
	"context"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/test/kit/need"
)

// reading is a store whose reads a test can delay or refuse.
type reading struct {
	store.Store
	before func(ctx context.Context, name string) error
}

func (r reading) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if err := r.before(ctx, name); err != nil {
		return nil, err
	}
	return r.Store.Get(ctx, name, offset, length)
}

// withManifests is a store that also has the manifests of the first files, without their contents.
type withManifests struct {
	store.Store
	files int
}

func (w withManifests) List(ctx context.Context, prefix, after string) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		for i := 1; i <= w.files && prefix == "binlog/"; i++ {
			name := fmt.Sprintf("binlog/%010d-binlog.%06d.g1.json", i, i)
			if name > after && !yield(store.Object{Name: name, Size: 100}, nil) {
				return
			}
		}
		w.Store.List(ctx, prefix, after)(yield)
	}
}

func (w withManifests) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	var i int
	if _, err := fmt.Sscanf(name, "binlog/%d-", &i); err != nil || i > w.files {
		return w.Store.Get(ctx, name, offset, length)
	}
	return io.NopCloser(strings.NewReader(fmt.Sprintf(`{"version": 1, "name": "binlog.%06d", "object": %q, `+
		`"frames": [{}]}`, i, strings.TrimSuffix(name, ".json")+"-t1-n1-a"))), nil
}

// TestLargeArchive: a leader archives before it has read the manifests of old files. After that, the
// work for its status does not depend on their number.
func TestLargeArchive(t *testing.T) {
	need.RaceInSoak(t)
	inBubble(t, func(t *testing.T) {
		const files = 3000
		s, resume := newSource(t), make(chan struct{})
		slow := reading{withManifests{newStore(t), files}, func(ctx context.Context, name string) error {
			if name < fmt.Sprintf("binlog/%010d", files-20) {
				select {
				case <-resume:
				case <-ctx.Done():
				}
			}
			return ctx.Err()
		}}
		name := func(i int) string { return fmt.Sprintf("binlog.%06d", files+i) }
		s.named(name(1), 3)
		s.named(name(2), 3)
		n := s.node("n1", archive.Config{Store: slow})
		n.awaitFiles(name(1), name(2))
		s.named(name(3), 3)
		n.awaitFiles(name(2), name(3))
		if st := n.Status(); st.Error != "" || st.MissingFiles > 0 || st.BehindBytes > 0 || st.Files > 100 {
			t.Errorf("while it reads the manifests: %+v", st)
		}
		close(resume)
		n.awaitStatus("all files", func(st Status) bool { return st.Files == files+2 && st.MissingFiles == 0 })
		s.transactions(3)
		n.awaitFiles(name(2), name(3))
		n.kill()
		n.Status()
		n.older.files = 0
		if got := n.Status().Files; got != 2 {
			t.Errorf("the status has counted %d files again, want only the 2 on the node", got)
		}
	})
}

// TestColdObjects: a lifecycle rule has moved objects to a storage class that cannot be read at once.
func TestColdObjects(t *testing.T) {
	for _, suffix := range []string{".age", ".json"} {
		inBubble(t, func(t *testing.T) {
			s, in := newSource(t), newStore(t)
			c := withKeys(in, newKey(t))
			s.file(3)
			s.leadOnce(c)
			cold := objects(t, in, "binlog/")
			moved := c
			moved.Store = reading{in, func(_ context.Context, name string) error {
				if strings.HasSuffix(name, suffix) && slices.Contains(cold, name) {
					return store.ErrCold
				}
				return nil
			}}
			n := s.node("n2", moved)
			s.file(3)
			n.awaitFiles("binlog.000002", "binlog.000003")
			if suffix == ".json" {
				n.awaitError("cold storage class")
			}
			if st := n.Status(); st.MissingFiles > 0 || st.BehindBytes > 0 || suffix == ".age" && st.Error != "" {
				t.Errorf("%s: %+v", suffix, st)
			}
			s.check(c)
		})
	}
}

// frozen is a store that lists some objects as cold.
type frozen struct {
	store.Store
	names []string
}

func (f frozen) List(ctx context.Context, prefix, after string) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		for o, err := range f.Store.List(ctx, prefix, after) {
			o.Cold = slices.Contains(f.names, o.Name)
			if !yield(o, err) {
				return
			}
		}
	}
}

// TestColdIsNotRestorable: the range begins after the last cold file, and the archive is still complete.
func TestColdIsNotRestorable(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s, in := newSource(t), newStore(t)
		for range 3 {
			s.file(5)
		}
		n := s.node("n1", archive.Config{Store: in})
		n.await(t)
		n.kill()
		files := n.Archive.Files()
		n = s.node("n2", archive.Config{Store: frozen{in, []string{files[0].Object}}})
		n.awaitStatus("a later beginning", func(st Status) bool {
			return st.Incomplete == nil && st.Oldest.Equal(files[1].Created)
		})
		found, err := archive.New(archive.Config{Store: frozen{in, files[2].Parts()}}).Audit(t.Context())
		if err != nil || found.Cold != files[2].Name {
			t.Errorf("with cold parts: got %q and %v", found.Cold, err)
		}
	})
}
