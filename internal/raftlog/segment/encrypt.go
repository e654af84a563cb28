package segment

import (
	"crypto/cipher"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/vfs"
)

// A record of an encrypted segment has the usual header. Its checksums cover the stored bytes, so
// encryption changes nothing about torn and damaged records. Its data is the envelope:
//
//	off size field
//	  0   12 nonce, random
//	 12    2 length of the entry's data
//	 14   16 a copy of the tag: see repair.encrypt
//
// Its payload is AES-256-GCM of the entry's payload and data, and ends with the tag. The additional data
// is index (8 bytes), term (8), type (1) and the length of the entry's data (2).
const (
	envelopeTag  = datakey.NonceSize + 2
	envelopeSize = envelopeTag + datakey.TagSize
	// encryptionOverhead is how many bytes a record grows.
	encryptionOverhead = envelopeSize + datakey.TagSize
	// maxEncrypted limits one write, and so the memory for its ciphertext. A single entry may exceed it.
	maxEncrypted = 4 << 20
)

// cipher returns the cipher of a segment, or nil if the segment is not encrypted.
func (h *Header) cipher(keys *datakey.Ring) (c cipher.AEAD, err error) {
	if h.Key != 0 {
		c, err = keys.Cipher(h.Key, "segment", le.AppendUint64(nil, h.ID))
	}
	return c, err
}

// sizeOf returns the size of the record of an entry in this segment.
func (h *Header) sizeOf(e *Entry) int64 {
	if h.Key != 0 {
		return entrySize(e) + encryptionOverhead
	}
	return entrySize(e)
}

// IsPlain reports whether b is the beginning of a segment without encryption, even a damaged one.
func IsPlain(b []byte) bool {
	return len(b) < 12 || string(b[:8]) != magic || le.Uint16(b[10:])&flagEncrypted == 0
}

// CheckKeys returns an error that wraps datakey.ErrKey if a segment needs a key that is not in keys. It
// changes nothing.
func CheckKeys(fs vfs.FS, dir string, keys *datakey.Ring) error {
	found, err := list(fs, dir)
	if err != nil {
		return err
	}
	return unlock(found, keys)
}

// unlock gives the segments with sound headers their ciphers.
func unlock(found []candidate, keys *datakey.Ring) (err error) {
	for i := range found {
		if c := &found[i]; c.bad == nil {
			if c.aead, err = c.cipher(keys); err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
		}
	}
	return nil
}

// crypter has the memory to encrypt and decrypt entries without allocations.
type crypter struct {
	bound   [19]byte
	buf     []byte
	entries []Entry
}

// additional returns the additional data of a record.
func (c *crypter) additional(e *Entry, envelope []byte) []byte {
	b := append(le.AppendUint64(le.AppendUint64(c.bound[:0], e.Index), e.Term), e.Type)
	return append(b, envelope[datakey.NonceSize:envelopeTag]...)
}

// encrypt returns an entry as it is stored, in memory that it appends to c.buf. If nonce is nil, it takes a
// random one. A counter would not do, because a truncation or a copy of the disk repeats indexes and offsets.
func (c *crypter) encrypt(aead cipher.AEAD, e *Entry, nonce []byte) Entry {
	from, size := len(c.buf), len(e.Payload)+len(e.Data)+encryptionOverhead
	c.buf = slices.Grow(c.buf, size)[:from+size]
	envelope, text := c.buf[from:from+envelopeSize], c.buf[from+envelopeSize:]
	if copy(envelope, nonce) == 0 {
		_, _ = rand.Read(envelope[:datakey.NonceSize]) // it never fails
	}
	le.PutUint16(envelope[datakey.NonceSize:], uint16(len(e.Data)))
	text = append(append(text[:0], e.Payload...), e.Data...)
	text = aead.Seal(text[:0], envelope[:datakey.NonceSize], text, c.additional(e, envelope))
	copy(envelope[envelopeTag:], text[len(text)-datakey.TagSize:])
	return Entry{
		Index: e.Index, Term: e.Term, Type: e.Type, Data: envelope, Payload: text, Sum: checksum(text), Summed: true,
	}
}

// encryptAll returns a batch of size bytes as it is stored. The result is valid until the next call.
func (c *crypter) encryptAll(aead cipher.AEAD, batch []Entry, size int64) ([]Entry, error) {
	if cap(c.buf) > 2*maxEncrypted && size <= maxEncrypted {
		c.buf = nil
	}
	clear(c.entries)
	c.buf, c.entries = slices.Grow(c.buf[:0], int(size)), c.entries[:0]
	for i := range batch {
		e := &batch[i]
		if e.Summed && e.Sum != checksum(e.Payload) { // no reader could notice it later
			return nil, fmt.Errorf("append entry %d: %w: check the memory of this machine", e.Index, errPayloadSum)
		}
		c.entries = append(c.entries, c.encrypt(aead, e, nil))
	}
	return c.entries, nil
}

// entry returns the entry in the verified record b. If aead is not nil, it decrypts b in place, and
// destroys b if the error is errForged.
func (c *crypter) entry(aead cipher.AEAD, r *record, b []byte) (Entry, error) {
	data := recordHeader + int(r.dataLen)
	e := Entry{Index: r.index, Term: r.term, Type: r.typ}
	e.Data, e.Payload = b[recordHeader:data:data], slices.Clip(b[data:])
	if aead == nil {
		return e, nil
	}
	if len(e.Data) != envelopeSize {
		return Entry{}, errForged
	}
	text, err := aead.Open(e.Payload[:0], e.Data[:datakey.NonceSize], e.Payload, c.additional(&e, e.Data))
	n := len(text) - int(le.Uint16(e.Data[datakey.NonceSize:]))
	if err != nil || n < 0 {
		return Entry{}, errForged
	}
	e.Payload, e.Data = text[:n:n], slices.Clip(text[n:])
	return e, nil
}

// changeKey makes a segment with the current key the active one. An empty segment cannot have a successor,
// which would have the same name. So a rename replaces it. After an error, the active file may have lost its
// name. But its key is still outdated, so the next Append comes here again.
func (l *Log) changeKey() (err error) {
	old := l.tail
	if old.end > headerSize {
		return l.seal()
	}
	s := &segment{Header: old.Header, name: old.name, end: headerSize, last: old.last}
	s.ID, s.Key, s.Created = newID(), l.opt.Keys.Current(), time.Now().UnixNano()
	if s.aead, err = s.cipher(l.opt.Keys); err != nil {
		return err
	}
	var f vfs.File
	if err = vfs.WriteFile(l.fs, s.name, s.encode()); err == nil {
		f, err = l.fs.OpenWrite(s.name)
	}
	if err != nil {
		return fmt.Errorf("begin log segment: %w", err)
	}
	f, l.active = l.active, f
	l.dirty, l.syncedTo, l.zeroedTo = false, headerSize, headerSize
	l.mu.Lock()
	old.sealed = true // so its readers enter s
	l.retire(old)
	l.segs[len(l.segs)-1], l.tail = s, s
	l.mu.Unlock()
	return f.Close()
}

// encrypt replaces p.e by its stored form, if the segment is encrypted. envelope is that of the record if
// its header is sound, and otherwise nil.
//
// A sound header stays, so the payload needs the old nonce. The result reaches the disk only if it has the
// same header, with the same tag. Without the key, nobody can find another text with that tag of 128 bits. So
// Repair writes only the very bytes that were there. The checksum alone would not prove that.
func (p *repair) encrypt(envelope []byte) {
	if p.seg.aead != nil {
		stored := new(crypter).encrypt(p.seg.aead, p.e, envelope[:min(len(envelope), datakey.NonceSize)])
		p.e, p.sum = &stored, stored.Sum
	}
}

// forged reports whether a record has the right checksums, and cannot be decrypted. Its header is wrong then.
func (p *repair) forged(r *record) bool {
	if p.seg.aead == nil {
		return false
	}
	b, err := p.w.at(p.off, int(r.size()))
	if err != nil || !r.matches(b) {
		return false
	}
	_, err = new(crypter).entry(p.seg.aead, r, slices.Clone(b))
	return err != nil
}
