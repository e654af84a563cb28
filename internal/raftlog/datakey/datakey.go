// Package datakey has the keys that encrypt a data directory.
//
// The operator's key is a list of age identities, and is not stored. It encrypts the file with the Ring
// of random data keys. Each segment and each checkpoint has a key of its own, which is derived from a
// data key. So a rotation rewrites only the Ring. docs/format/encryption.md has the formats.
package datakey

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"filippo.io/age"
)

// ErrKey is wrapped if a key is wrong or missing. The data may be intact, so callers must never handle
// it as corruption.
var ErrKey = errors.New("the data directory is encrypted")

// The sizes of AES-256-GCM, in bytes.
const (
	NonceSize = 12
	TagSize   = 16
	keySize   = 32
)

// Identities are the operator's keys. Each of them alone opens a Ring.
type Identities []age.Identity

// recipients returns the public keys. names has their texts, sorted and without repetitions.
func (ids Identities) recipients() (to []age.Recipient, names []string) {
	for _, id := range ids {
		switch id := id.(type) {
		case *age.X25519Identity:
			to, names = append(to, id.Recipient()), append(names, id.Recipient().String())
		case *age.HybridIdentity:
			to, names = append(to, id.Recipient()), append(names, id.Recipient().String())
		}
	}
	slices.Sort(names)
	return to, slices.Compact(names)
}

// abbreviate shortens public keys for people.
func abbreviate(names []string) (short []string) {
	for _, name := range names {
		short = append(short, "age1…"+name[max(0, len(name)-8):])
	}
	return short
}

// ID names a data key. It is a hash of the key, so a wrong key cannot have it. 0 means no encryption.
type ID uint64

type key struct {
	id     ID
	secret []byte
}

func newKey(secret []byte) (key, error) {
	id, err := hkdf.Key(sha256.New, secret, nil, "kingbus id", 8)
	if err != nil {
		return key{}, err
	}
	return key{ID(binary.LittleEndian.Uint64(id) | 1), secret}, nil
}

// Current returns the key for new files. It is 0 if r is nil, and never returns to an earlier value.
func (r *Ring) Current() ID {
	keys := r.now().keys
	if len(keys) == 0 {
		return 0
	}
	return keys[len(keys)-1].id
}

// Cipher returns AES-256-GCM with the key of one file. kind and salt identify the file. The error wraps
// ErrKey if r is nil, or lacks the data key.
func (r *Ring) Cipher(id ID, kind string, salt []byte) (cipher.AEAD, error) {
	keys := r.now().keys
	i := slices.IndexFunc(keys, func(k key) bool { return k.id == id })
	if i < 0 {
		return nil, fmt.Errorf("%w, and the file %s is missing or lacks the data key %016x: %s", ErrKey, File,
			uint64(id), restoreAdvice)
	}
	secret, err := hkdf.Key(sha256.New, keys[i].secret, salt, "kingbus "+kind, keySize)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(secret)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}
