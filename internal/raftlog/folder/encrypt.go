package folder

import (
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"strings"

	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/segment"
	"kingbus/internal/raftlog/vfs"
)

// Unlock sets d.Keys, and changes nothing on disk. If it succeeds, the keys of all files are there, so a
// file that cannot be read is corrupted. Otherwise, the error wraps datakey.ErrKey or is that of the disk.
// id is zero if the folder has no identity.
func (d *Dir) Unlock(id Identity, with datakey.Identities) (err error) {
	switch d.Keys, err = datakey.Open(d.FS, d.Path, with); {
	case err != nil:
		return err
	case d.Keys == nil && id.Encrypted():
		return fmt.Errorf("%s: %w", d.Path, datakey.ErrLost)
	case d.Keys == nil && len(with) == 0:
		return nil
	}
	if err := segment.CheckKeys(d.FS, d.LogDir(), d.Keys); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	found, err := d.Checkpoints()
	for _, index := range found {
		if _, _, err := d.readCheckpoint(index); errors.Is(err, datakey.ErrKey) {
			return fmt.Errorf("%s: %w", d.CheckpointFile(index), err)
		}
	}
	if _, err := d.Install(); errors.Is(err, datakey.ErrKey) {
		return err
	}
	return err
}

// An encrypted checkpoint, little-endian (docs/format/encryption.md):
//
//	off size field
//	  0    8 magic "kbcrypt\x01" (the last byte is the version)
//	  8    8 id of the data key
//	 16   12 nonce, random; also the salt for the key of this file
//	 28    . AES-256-GCM of the checkpoint, with the bytes before as additional data
//	  .    4 CRC32C of all before. It tells a corrupted id from a missing key
const (
	encryptedMagic  = "kbcrypt\x01"
	encryptedNonce  = 16
	encryptedHeader = encryptedNonce + datakey.NonceSize
)

func isPlain(file []byte) bool {
	return len(file) < len(encryptedMagic) || string(file[:len(encryptedMagic)]) != encryptedMagic
}

func (d Dir) cipher(header []byte) (cipher.AEAD, error) {
	return d.Keys.Cipher(datakey.ID(binary.LittleEndian.Uint64(header[8:])), "checkpoint", header[encryptedNonce:])
}

// encode returns the file of a checkpoint in this folder.
func (d Dir) encode(c Checkpoint) ([]byte, error) {
	text, err := c.Encode()
	if err != nil || d.Keys == nil {
		return text, err
	}
	header := make([]byte, encryptedHeader)
	copy(header, encryptedMagic)
	binary.LittleEndian.PutUint64(header[8:], uint64(d.Keys.Current()))
	_, _ = rand.Read(header[encryptedNonce:]) // it never fails
	aead, err := d.cipher(header)
	if err != nil {
		return nil, err
	}
	b := append(make([]byte, 0, encryptedHeader+len(text)+datakey.TagSize+4), header...)
	b = aead.Seal(b, header[encryptedNonce:], text, header)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)), nil
}

// decode parses the file of a checkpoint, with or without encryption.
func (d Dir) decode(b []byte) (Checkpoint, error) {
	if isPlain(b) {
		return DecodeCheckpoint(b)
	}
	end := len(b) - 4
	if end < encryptedHeader || crc32.Checksum(b[:end], castagnoli) != binary.LittleEndian.Uint32(b[end:]) {
		return Checkpoint{}, errors.New("its checksum does not match")
	}
	header := b[:encryptedHeader]
	aead, err := d.cipher(header)
	if err != nil {
		return Checkpoint{}, err
	}
	text, err := aead.Open(nil, header[encryptedNonce:], b[encryptedHeader:end], header)
	if err != nil {
		return Checkpoint{}, errors.New("it is not authentic")
	}
	return DecodeCheckpoint(text)
}

// PlainBytes returns the size of the files outside the log that may have rows or passwords as plain text:
// checkpoints, damaged segments, and what a crash has left of either.
func (d Dir) PlainBytes() (int64, error) {
	states, err := d.plainIn(d.Path, isPlain, func(name string) bool {
		return strings.Contains(name, checkpointSuffix) || strings.HasPrefix(name, installFile)
	})
	if err != nil {
		return 0, err
	}
	copies, err := d.plainIn(d.LogDir(), segment.IsPlain, func(name string) bool {
		return strings.Contains(name, ".seg.")
	})
	return states + copies, err
}

// plainIn adds up the sizes of some files in dir, if plain accepts their beginning.
func (d Dir) plainIn(dir string, plain func([]byte) bool, which func(name string) bool) (sum int64, _ error) {
	names, err := d.FS.ReadDir(dir)
	for _, name := range names {
		if !which(name) {
			continue
		}
		head, size, err := readHead(d.FS, filepath.Join(dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return 0, err
		}
		if plain(head) {
			sum += size
		}
	}
	return sum, err
}

func readHead(fsys vfs.FS, name string) (head []byte, size int64, err error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, 0, err
	}
	size, err = f.Size()
	head = make([]byte, 16)
	n, _ := f.ReadAt(head, 0) // an unreadable file counts as plain
	return head[:n], size, errors.Join(err, f.Close())
}
