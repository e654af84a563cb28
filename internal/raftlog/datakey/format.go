package datakey

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"

	"kingbus/internal/base/keys"

	"filippo.io/age"
)

// The file of a Ring (docs/format/encryption.md):
//
//	off size field
//	  0    8 magic "kbdkeys\x01" (the last byte is the version)
//	  8    . the public keys, with spaces between them, and a line feed
//	  .    . an age file for these keys. It has the data keys, 32 bytes each, the newest last
//	  .    4 CRC32C of all before, little-endian. It tells a corrupted file from a wrong key
const (
	magic   = "kbdkeys\x01"
	maxFile = 16 << 20
)

var errCorrupt = fmt.Errorf("%w, and the file with its data keys is corrupted: %s", ErrKey, restoreAdvice)

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

func (s state) encode(to []age.Recipient) ([]byte, error) {
	out := bytes.NewBufferString(magic + strings.Join(s.names, " ") + "\n")
	w, err := age.Encrypt(out, keys.Together(to)...)
	if err != nil {
		return nil, err
	}
	for _, k := range s.keys {
		if _, err := w.Write(k.secret); err != nil {
			return nil, err
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return binary.LittleEndian.AppendUint32(out.Bytes(), checksum(out.Bytes())), nil
}

func decode(b []byte, ids Identities) (s state, err error) {
	end := len(b) - 4
	if end < len(magic) || checksum(b[:end]) != binary.LittleEndian.Uint32(b[end:]) {
		return s, errCorrupt
	}
	if string(b[:len(magic)]) != magic {
		return s, fmt.Errorf("%w in an unknown format: install the version that wrote it, or a newer one", ErrKey)
	}
	names, encrypted, _ := bytes.Cut(b[len(magic):end], []byte("\n"))
	s.names = strings.Fields(string(names))
	r, err := age.Decrypt(bytes.NewReader(encrypted), ids...)
	if len(ids) == 0 || errors.As(err, new(*age.NoIdentityMatchError)) {
		return s, wrongKey(s.names, ids)
	}
	if err != nil {
		return s, errCorrupt
	}
	secrets, err := io.ReadAll(r)
	if err != nil || len(secrets) == 0 || len(secrets)%keySize != 0 {
		return s, errCorrupt
	}
	for secret := range slices.Chunk(secrets, keySize) {
		k, err := newKey(secret)
		if err != nil {
			return s, err
		}
		s.keys = append(s.keys, k)
	}
	return s, nil
}
