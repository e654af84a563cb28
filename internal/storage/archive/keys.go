package archive

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"filippo.io/age"
)

const (
	// keyIDLength is how many characters of a public key identify it.
	keyIDLength = 8
	// maxNamedKeys limits the key ids in the name of an object, which must fit into a file name.
	maxNamedKeys = 8
	// maxHeader is the size in bytes of the longest header that age reads.
	maxHeader = 2<<20 + 4096
)

// KeyIDs returns the ids of public keys: their last eight characters.
func KeyIDs(publicKeys []string) (ids []string) {
	for _, key := range publicKeys {
		ids = append(ids, key[max(0, len(key)-keyIDLength):])
	}
	return ids
}

// PublicKeys returns recipients as text, sorted and without duplicates.
func PublicKeys(recipients []age.Recipient) (keys []string) {
	for _, r := range recipients {
		if text, ok := r.(fmt.Stringer); ok { // all that age.ParseRecipients returns
			keys = append(keys, text.String())
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// RecipientsOf returns the public keys that belong to private ones.
func RecipientsOf(identities []age.Identity) (out []age.Recipient) {
	for _, identity := range identities {
		switch i := identity.(type) {
		case *age.X25519Identity:
			out = append(out, i.Recipient())
		case *age.HybridIdentity:
			out = append(out, i.Recipient())
		}
	}
	return out
}

// IdentityIDs returns the ids of the keys with which this Archive can read.
func (a *Archive) IdentityIDs() []string { return KeyIDs(PublicKeys(RecipientsOf(a.Identities))) }

// ShareKey reports whether two lists have a key in common.
func ShareKey(a, b []string) bool {
	return slices.ContainsFunc(a, func(key string) bool { return slices.Contains(b, key) })
}

// ParseKeys returns the recipients for public keys.
func ParseKeys(publicKeys []string) ([]age.Recipient, error) {
	to, err := age.ParseRecipients(strings.NewReader(strings.Join(publicKeys, "\n")))
	if err != nil {
		return nil, fmt.Errorf("the nodes' public keys cannot be read: %w", err)
	}
	return to, nil
}

// EncryptFor replaces Config.Recipients for the objects that are written from now on.
func (a *Archive) EncryptFor(to []age.Recipient) { a.encryptFor.Store(&to) }

// recipients are those for whom an object is encrypted. Without any, it is not encrypted.
type recipients []age.Recipient

// recipients returns the recipients for a new object.
func (a *Archive) recipients() recipients {
	if to := a.encryptFor.Load(); to != nil {
		return *to
	}
	return a.Recipients
}

func (r recipients) encryption() string {
	if len(r) > 0 {
		return Age
	}
	return ""
}

// tag returns the part of an object's name that records the recipients.
func (r recipients) tag() string {
	ids := KeyIDs(PublicKeys(r))
	if len(ids) == 0 || len(ids) > maxNamedKeys {
		return ""
	}
	return ".for-" + strings.Join(ids, "-")
}

var keysInName = regexp.MustCompile(`^\.for-((?:[a-z0-9]{8}-)*[a-z0-9]{8})(?:\.zst|\.json)?\.age$`)

// keysOf returns the ids of the keys for which an object is encrypted. It returns nil if the object
// is not encrypted, or if an older release has written it.
func keysOf(object string) []string {
	found := keysInName.FindStringSubmatch(object[max(0, strings.LastIndex(object, ".for-")):])
	if found == nil {
		return nil
	}
	return strings.Split(found[1], "-")
}

// Needs returns the ids of the keys for an object of the file that none of the given keys can read.
// It returns nil if there is no such object. Objects that do not record their keys count as readable.
func (f *File) Needs(ids []string) []string {
	if keys := keysOf(f.Object); keys != nil && !ShareKey(keys, ids) {
		return keys
	}
	for _, p := range f.pieces {
		if keys := keysOf(p.object); keys != nil && !ShareKey(keys, ids) {
			return keys
		}
	}
	return nil
}

// RecordsKeys reports whether a whole file names its keys. Its writer has also archived the settings.
func (f *File) RecordsKeys() bool { return keysOf(f.Object) != nil }

// Encrypted reports whether the newest bytes of the file are encrypted.
func (f *File) Encrypted() bool {
	if f.Open {
		return f.pieces[len(f.pieces)-1].encryption != ""
	}
	return f.Encryption != ""
}

// tryKey reports whether the newest files can be read. The caller holds refreshing.
func (a *Archive) tryKey(ctx context.Context, files []File) bool {
	var newest content
	for _, f := range slices.Backward(files) {
		if !f.Open {
			newest = f.content()
			break
		}
		p := f.pieces[len(f.pieces)-1]
		if newest.object == "" {
			newest = p.content()
		}
	}
	if newest.encryption == "" {
		return true
	}
	if newest.object != a.tried.object {
		if fits, known := a.canDecrypt(ctx, newest.object, newest.size); known {
			a.tried, a.fits = newest, fits
		}
	}
	return a.fits
}

// canDecrypt reports whether an identity fits an encrypted object. It reads the object only if the
// name does not record the keys. known is false if that fails: readers of the object get the error.
func (a *Archive) canDecrypt(ctx context.Context, object string, size int64) (fits, known bool) {
	if keys := keysOf(object); keys != nil || len(a.Identities) == 0 {
		return ShareKey(keys, a.IdentityIDs()), true
	}
	head, err := a.get(ctx, object, 0, min(size, maxHeader))
	if err != nil {
		return false, false
	}
	defer func() { _ = head.Close() }() // only read
	_, err = age.Decrypt(head, a.Identities...)
	return err == nil, err == nil || errors.As(err, new(*age.NoIdentityMatchError))
}
