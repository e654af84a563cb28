package archive

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"reflect"
)

// Verify reads a file back, and compares everything that its description says with its contents. It needs
// an identity for encrypted files. Parts of an open file are only read.
func (a *Archive) Verify(ctx context.Context, f File) (err error) {
	if f.Open {
		r, _, err := a.Read(ctx, f, 0)
		if err != nil {
			return err
		}
		n, err := io.Copy(io.Discard, r)
		if err == nil && uint64(n) != f.Size {
			err = fmt.Errorf("%s has %d bytes in the archive instead of %d", f.Name, n, f.Size)
		}
		return errors.Join(err, r.Close())
	}
	body, err := a.Store.Get(ctx, f.Object, 0, -1)
	if err != nil {
		return fmt.Errorf("read the archive's object %s: %w", f.Object, err)
	}
	defer func() { err = errors.Join(err, body.Close()) }()
	object := &measured{from: body, sum: sha256.New()}
	r := &contentReader{object: f.Object, left: f.Size}
	if err := a.unpack(object, f.Compression, f.Encryption, r); err != nil {
		return errors.Join(r.wrap(err), r.Close())
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	plain := sha256.New()
	found, err := scan(r, plain, func(uint64) error { return nil })
	if err != nil {
		return damaged(f.Object, err)
	}
	if _, err := io.Copy(io.Discard, object); err != nil { // what the decoders have not read
		return r.wrap(err)
	}
	if f.Previous.IsEmpty() && f.Added.IsEmpty() && (found.Previous.IsMaria() || found.Added.IsMaria()) {
		// The description is of a release that did not know the GTIDs of MariaDB.
		f.Previous, f.Added = found.Previous, found.Added
	}
	for _, c := range []struct {
		what          string
		stored, found any
	}{
		{"SHA-256 of the object", f.StoredSHA256, hex.EncodeToString(object.sum.Sum(nil))},
		{"SHA-256 of the binlog file", f.SHA256, hex.EncodeToString(plain.Sum(nil))},
		{"time of the first event", f.Created.Unix(), found.Created.Unix()},
		{"time of the newest event", f.Written.Unix(), found.Written.Unix()},
		{"GTIDs before the file", f.Previous.String(), found.Previous.String()},
		{"GTIDs in the file", f.Added.String(), found.Added.String()},
	} {
		if !reflect.DeepEqual(c.stored, c.found) {
			return damaged(f.Object, fmt.Errorf("%s: its description says %v, but it is %v", c.what, c.stored, c.found))
		}
	}
	return nil
}
