// Package ephemeral encrypts temporary files with a key that exists only in memory. Nobody can read such a
// file after the end of the process.
package ephemeral

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"io"
	"slices"
)

// File is the part of an *os.File that Encrypt needs and provides.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Name() string
}

// Encrypt returns f with AES-256-CTR and a new key. Reads may run concurrently with each other, and with one
// write. A position must never get two different contents: to use f again, call Encrypt again.
func Encrypt(f File) File {
	key := make([]byte, 32)
	_, _ = rand.Read(key)          // it never fails
	block, _ := aes.NewCipher(key) // the size of the key is valid
	return &encrypted{File: f, block: block}
}

type encrypted struct {
	File
	block cipher.Block
	out   []byte // of WriteAt
}

// streamAt returns the key stream from a position on.
func (f *encrypted) streamAt(off int64) cipher.Stream {
	var counter, skipped [aes.BlockSize]byte
	binary.BigEndian.PutUint64(counter[8:], uint64(off/aes.BlockSize))
	stream := cipher.NewCTR(f.block, counter[:])
	stream.XORKeyStream(skipped[:], skipped[:off%aes.BlockSize])
	return stream
}

func (f *encrypted) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(b, off)
	if n > 0 {
		f.streamAt(off).XORKeyStream(b, b[:n])
	}
	return n, err
}

func (f *encrypted) WriteAt(b []byte, off int64) (done int, _ error) {
	stream := f.streamAt(off)
	for part := range slices.Chunk(b, 64<<10) {
		f.out = slices.Grow(f.out[:0], len(part))[:len(part)]
		stream.XORKeyStream(f.out, part)
		n, err := f.File.WriteAt(f.out, off+int64(done))
		done += n
		if err != nil {
			return done, err
		}
	}
	return done, nil
}
