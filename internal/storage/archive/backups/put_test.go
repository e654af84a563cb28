package backups

import (
	"context"
	"errors"
	"io"
	"maps"
	"strings"
	"sync"
	"testing"

	"filippo.io/age"

	"kingbus/internal/storage/archive/store"
)

// interrupting fails the first write of each encrypted object, before or after the object is stored.
type interrupting struct {
	store.Store
	stores bool
	failed sync.Map
}

func (s *interrupting) Put(ctx context.Context, name string, body io.Reader) (err error) {
	if _, again := s.failed.LoadOrStore(name, true); again || !strings.HasSuffix(name, ".age") {
		return s.Store.Put(ctx, name, body)
	}
	if s.stores {
		err = s.Store.Put(ctx, name, body)
	} else {
		_, err = io.CopyN(io.Discard, body, 250)
	}
	return errors.Join(err, store.ErrRepeat)
}

func TestUploadContinues(t *testing.T) {
	for _, stores := range []bool{false, true} {
		from, to := dataDir(t, 3*frameSize), t.TempDir()
		in := &interrupting{Store: store.Folder(claimed(t, true)), stores: stores}
		s := open(in, must(age.GenerateX25519Identity()))
		m, err := create(t.Context(), s, from, nil)
		ok(t, err)
		ok(t, errors.Join(s.Verify(t.Context(), m, nil), s.Get(t.Context(), m, to, nil)))
		if !maps.Equal(contents(t, from), contents(t, to)) {
			t.Errorf("stores=%t: the files differ", stores)
		}
	}
}
