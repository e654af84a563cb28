package archive

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"kingbus/internal/mysql/gtid"
)

// Index describes the transactions in each frame of a file. With it, a search reads only the frame
// that has its target. The index is in the manifest, but it is not retained in memory. It is
// encrypted if the contents are, because it shows when the source was busy.
type Index []FrameIndex

// FrameIndex describes the transactions in a frame.
type FrameIndex struct {
	// First and Last are when the first and the last one were committed: see stream.Place. They are
	// zero if the frame has no transaction.
	First time.Time `json:"first,omitzero"`
	Last  time.Time `json:"last,omitzero"`
	// Added has the transactions from the beginning of the file to the end of the frame.
	Added gtid.Set `json:"added_gtids"`
}

// An index with more bytes than these is left out. Only GTID sets with very many gaps need more,
// and a node with little memory could not read such a manifest.
const (
	maxIndexText   = 1 << 20
	maxIndexPacked = 128 << 10
)

// packIndex returns the value of File.Index. A file with one frame needs none.
func (a *Archive) packIndex(index Index, to recipients) ([]byte, error) {
	if len(index) < 2 {
		return nil, nil
	}
	text, err := json.Marshal(index)
	if err != nil {
		return nil, err
	}
	if len(text) > maxIndexText {
		return nil, nil
	}
	var packed bytes.Buffer
	err = a.pack(&packed, Zstd, to, func(p *packer) error {
		if _, err := p.frame(); err != nil {
			return err
		}
		_, err := p.Write(text)
		return err
	})
	if err != nil || packed.Len() > maxIndexPacked {
		return nil, err
	}
	return packed.Bytes(), nil
}

// Index reads the index of a whole file from the store. It returns nil if the file has none.
// Releases before 0.4.0 wrote none.
func (a *Archive) Index(ctx context.Context, f File) (Index, error) {
	d, _ := parseContents(f.Object) // the name was checked
	stored, err := a.readDescription(ctx, d)
	if err != nil {
		return nil, fmt.Errorf("read the manifest of %s: %w", f.Name, err)
	}
	if stored.SHA256 != f.SHA256 { // another writer has replaced the manifest
		return nil, nil
	}
	return a.unpackIndex(d, stored)
}

// unpackIndex returns the index in a manifest, or nil.
func (a *Archive) unpackIndex(d described, f File) (index Index, err error) {
	if len(f.Index) == 0 {
		return nil, nil
	}
	var r contentReader
	var text []byte
	if err = a.unpack(bytes.NewReader(f.Index), Zstd, f.Encryption, &r); err == nil {
		text, err = io.ReadAll(io.LimitReader(r.plain, maxIndexText))
	}
	if err = errors.Join(err, r.Close()); errors.Is(err, ErrNoIdentity) {
		return nil, explainRead(d.object(), err)
	}
	if err == nil {
		err = json.Unmarshal(text, &index)
	}
	if err == nil && len(index) != len(f.Frames) {
		err = fmt.Errorf("it has %d frames instead of %d", len(index), len(f.Frames))
	}
	if err != nil {
		return nil, damaged(d.object(), fmt.Errorf("its index: %w", err))
	}
	return index, nil
}

// checkIndex compares the index in a manifest, if it has one, with that of the contents.
func (a *Archive) checkIndex(d described, f File, found Index) error {
	index, err := a.unpackIndex(d, f)
	if index == nil {
		return err
	}
	same := func(a, b FrameIndex) bool {
		return a.First.Equal(b.First) && a.Last.Equal(b.Last) && a.Added.String() == b.Added.String()
	}
	if !slices.EqualFunc(index, found, same) {
		return damaged(d.object(), errors.New("its index does not match the binlog file"))
	}
	return nil
}
