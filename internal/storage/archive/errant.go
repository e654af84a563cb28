package archive

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"filippo.io/age"
)

// PutErrant stores a binlog file with errant transactions, reads it back, and returns the name of its object. No
// retention removes it. The cluster must have claimed the archive.
func (a *Archive) PutErrant(ctx context.Context, at time.Time, write func(io.Writer) error) (object string, _ error) {
	owner, to := a.claimed.Load(), a.recipients()
	if owner == nil {
		return "", errors.New("this node has not begun to write into the archive")
	}
	if err := a.fence(ctx, owner.Generation); err != nil {
		return "", err
	}
	object = errantFolder + at.UTC().Format(
		"20060102T150405Z-",
	) + strings.ToLower(
		rand.Text()[:8],
	) + to.tag() + ".binlog"
	if len(to) > 0 {
		object += ".age"
	}
	written, err := a.put(ctx, object, "", to, func(p *packer) error { return write(p) })
	if err != nil {
		return "", err
	}
	body, err := a.get(ctx, object, 0, -1)
	if err != nil {
		return "", err
	}
	defer func() { _ = body.Close() }() // only read
	sum := sha256.New()                 // of the stored bytes, because this node may have only a public key
	if _, err := io.Copy(sum, body); err != nil {
		return "", err
	}
	if !bytes.Equal(sum.Sum(nil), written.sum) {
		return "", damaged(object, errors.New("it differs from what was written"))
	}
	return object, nil
}

// Errant writes the binlog file in an object of PutErrant.
func (a *Archive) Errant(ctx context.Context, object string, to io.Writer) error {
	body, err := a.get(ctx, object, 0, -1)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }() // only read
	var plain io.Reader = body
	if strings.HasSuffix(object, ".age") {
		err = &age.NoIdentityMatchError{}
		if len(a.Identities) > 0 {
			plain, err = age.Decrypt(body, a.Identities...)
		}
		if err != nil {
			return fmt.Errorf("read %s: %w", object, explainKey(err))
		}
	}
	_, err = io.Copy(to, plain)
	return err
}
