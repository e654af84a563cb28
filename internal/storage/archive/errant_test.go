package archive

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"kingbus/internal/storage/archive/store"
)

// forgetful returns other bytes than it was given.
type forgetful struct{ store.Store }

func (f forgetful) Put(ctx context.Context, name string, body io.Reader) error {
	if strings.HasPrefix(name, errantFolder) {
		body = io.MultiReader(body, strings.NewReader("x"))
	}
	return f.Store.Put(ctx, name, body)
}

func TestErrant(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	const rows = "the only copy"
	put := func(c Config) (string, error) {
		a := New(c)
		if _, err := a.Claim(t.Context(), Owner{ClusterID: 1}); err != nil {
			t.Fatal(err)
		}
		return a.PutErrant(t.Context(), time.Now(), func(w io.Writer) error {
			_, err := io.WriteString(w, rows)
			return err
		})
	}
	for _, to := range [][]age.Recipient{nil, {key.Recipient()}} {
		in := store.Folder(t.TempDir())
		object, err := put(Config{Store: in, Recipients: to})
		var got strings.Builder
		err = errors.Join(err,
			New(Config{Store: in, Identities: []age.Identity{key}}).Errant(t.Context(), object, &got))
		if err != nil || got.String() != rows {
			t.Errorf("%s has %q: %v", object, &got, err)
		}
		if err := New(Config{Store: in}).Errant(t.Context(), object, io.Discard); (err == nil) != (to == nil) {
			t.Errorf("%s without a key: %v", object, err)
		}
	}
	if _, err := put(Config{Store: forgetful{store.Folder(t.TempDir())}}); !isDamaged(err) {
		t.Errorf("with a store that changes the object: %v", err)
	}
}
