package backups

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/keys"
	"kingbus/internal/base/pace"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
)

var (
	// ErrOldFormat is returned while a leader could remove the binlog that a backup needs.
	ErrOldFormat = fmt.Errorf("a backup needs data format %d, because an older leader would remove its binlog: "+
		"%s, and try again", formats.Backups, formats.Finish)
	// ErrPlain is returned if a backup would not be encrypted.
	ErrPlain = errors.New("the archive is not encrypted, and a backup has all rows and the password hashes")
)

// Upload is a backup that is being made.
type Upload struct {
	ID string
	// LeftOut are the ids of the cluster's keys that cannot read the backup.
	LeftOut []string
	Began   time.Time
	// Bandwidth limits Put, in bytes per second. 0 sets no limit.
	Bandwidth uint64

	store   *Store
	limit   *pace.Limit
	used    bool // Put was called
	release func()
	// tried has an Object for each name whose upload has begun. It is zero until the store has confirmed it.
	tried sync.Map
}

// Begin checks that the archive accepts a backup, and holds the binlog until Close. Call it before
// the copy. Errors: archive.ErrNoOwner, ErrOldFormat, and ErrPlain unless allowPlain is set.
func (s *Store) Begin(ctx context.Context, allowPlain bool) (*Upload, error) {
	if _, err := s.archive.Owner(ctx); err != nil {
		return nil, err
	}
	state, err := s.archive.State(ctx)
	if err != nil && !errors.Is(err, archive.ErrNoState) {
		return nil, err
	}
	if state.Format < formats.Backups {
		return nil, ErrOldFormat
	}
	present, err := s.archive.PresentKeys(ctx)
	if err = cmp.Or(err, s.checkKeys(present, allowPlain)); err != nil {
		return nil, err
	}
	store.Widen(s.archive.Store)
	now := time.Now().UTC()
	u := &Upload{ID: newID(now), store: s, Began: now}
	u.LeftOut = slices.DeleteFunc(present, func(id string) bool { return slices.Contains(s.keys(), id) })
	if u.release, err = s.Hold(ctx, u.ID); err != nil {
		return nil, err
	}
	return u, nil
}

// keys returns the ids of the keys for which a new backup is encrypted.
func (s *Store) keys() []string { return archive.KeyIDs(archive.PublicKeys(s.archive.Recipients)) }

// checkKeys refuses a backup that no present key of the cluster could read.
func (s *Store) checkKeys(present []string, allowPlain bool) error {
	switch {
	case len(present) > 0 && !archive.ShareKey(present, s.keys()):
		return fmt.Errorf("the cluster encrypts for the public keys that end with %s, and the backup would have none "+
			"of them: give this command the nodes' --archive-identity-file and --archive-recipient",
			strings.Join(present, ", "))
	case len(s.keys()) == 0 && !allowPlain:
		return ErrPlain
	}
	return nil
}

// Close ends the hold. The leader removes the objects of a backup that was not finished.
func (u *Upload) Close() { u.release() }

// Archive returns the URL of the archive.
func (u *Upload) Archive() string { return u.store.archive.Store.String() }

// Encrypted reports whether the backup will be encrypted.
func (u *Upload) Encrypted() bool { return len(u.store.keys()) > 0 }

// Cancel is Close after a failure. If nothing was uploaded, the backup is then no longer shown as unfinished.
func (u *Upload) Cancel(ctx context.Context) {
	u.Close()
	if u.used {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 4*time.Second)
	defer cancel()
	_ = u.store.mark(ctx, u.ID, cancelName) // otherwise, the leader removes the hold after a day
}

// Put stores a directory that no server uses. m describes its data, from GTIDs to Options. It has Began if
// the copy is from an earlier Upload. Put returns the whole manifest. Call it once.
func (u *Upload) Put(ctx context.Context, dir string, m Manifest, d Details, report Progress) (Manifest, error) {
	u.used, u.limit = true, pace.New(u.Bandwidth)
	m.Version, m.ID, m.Began, m.Committed = version, u.ID, cmp.Or(m.Began, u.Began), m.Committed.UTC()
	m.Keys, m.Tables, d.Version = u.store.keys(), len(d.Checksums), version
	err := u.put(ctx, dir, &m, d, report)
	for errors.Is(err, store.ErrRepeat) {
		err = u.put(ctx, dir, &m, d, report)
	}
	if err != nil {
		return Manifest{}, fmt.Errorf("store the backup %s: %w", u.ID, err)
	}
	return m, nil
}

func (u *Upload) put(ctx context.Context, dir string, m *Manifest, d Details, report Progress) error {
	s := u.store
	if err := m.checkPlace(); err != nil {
		return err
	}
	if err := s.archive.MarkBackups(ctx); err != nil {
		return err
	}
	text, err := json.Marshal(d)
	if err != nil {
		return err
	}
	if len(text) > maxDetails {
		return fmt.Errorf("the list of its %d tables has more than %d bytes", m.Tables, maxDetails)
	}
	if m.Details, err = u.putObject(ctx, detailsName+m.suffix(), bytes.NewReader(text)); err != nil {
		return err
	}
	if err := u.putDirectory(ctx, dir, m, report); err != nil {
		return err
	}
	// The leader removes the pieces of an upload that stood still for a day.
	found, err := s.directory(ctx, m.ID)
	if err != nil {
		return err
	}
	if lost := found.missing(*m); len(lost) > 0 {
		return fmt.Errorf("%s was removed during the upload: make the backup again", lost[0])
	}
	m.Ended = time.Now().UTC()
	return s.archive.PutSealed(ctx, objectName(m.ID, manifestName), m)
}

// putDirectory stores the pieces, and adds them and their sizes to the manifest.
func (u *Upload) putDirectory(ctx context.Context, dir string, m *Manifest, report Progress) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // only read
	entries, size, err := scan(root)
	if err != nil {
		return err
	}
	z, err := zstd.NewWriter(nil, zstd.WithWindowSize(frameSize), zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithEncoderConcurrency(workers()))
	if err != nil {
		return err
	}
	compress := func(f *frame) error {
		f.out = z.EncodeAll(f.in, f.out)
		return nil
	}
	var pieces []*Object
	err = runPipeline(ctx, compress, func(p *pipeline) error {
		w := &frameWriter{to: p}
		defer w.flush()
		return pack(w, root, entries, &meter{report: report, total: size})
	}, func(p *pipeline) (err error) {
		pieces, err = u.putPieces(p, *m)
		return err
	})
	m.Size, m.Files, m.Pieces = size, len(entries), nil
	for _, p := range pieces {
		m.Pieces = append(m.Pieces, *p)
	}
	return err
}

// putPieces stores the output of a pipeline. The next piece begins while the store confirms the last
// one. So the objects are complete only when the pipeline has ended.
func (u *Upload) putPieces(p *pipeline, m Manifest) (pieces []*Object, err error) {
	uploads := make(chan struct{}, 2)
	for p.receive() == nil {
		o, name := &Object{}, m.pieceName(len(pieces))
		pieces = append(pieces, o)
		body := &pieceReader{from: p, left: u.store.pieceFrames, drained: make(chan struct{})}
		uploads <- struct{}{}
		p.group.Go(func() (err error) {
			defer func() { <-uploads }()
			*o, err = u.putObject(p.ctx, name, body)
			return err
		})
		select {
		case <-body.drained:
		case <-p.ctx.Done():
			return nil, p.ctx.Err()
		}
	}
	return pieces, p.ctx.Err()
}

// pieceReader reads the frames of one piece. The first one was received already.
type pieceReader struct {
	from    *pipeline
	left    int           // frames, with the current one
	drained chan struct{} // closed when it no longer uses the pipeline
}

func (r *pieceReader) Read(b []byte) (int, error) {
	if r.left == 0 {
		return 0, io.EOF
	}
	n, err := r.from.Read(b)
	if len(r.from.unread) == 0 && err == nil {
		r.left--
	}
	if r.left == 0 || errors.Is(err, io.EOF) {
		r.left = 0
		close(r.drained)
	}
	return n, err
}

// putObject stores an object of a backup, unless an earlier attempt has. Each attempt packs the same bytes.
func (u *Upload) putObject(ctx context.Context, name string, body io.Reader) (Object, error) {
	o, err := u.earlier(ctx, name)
	if err == nil {
		_, err = io.Copy(io.Discard, body)
	} else if errors.Is(err, store.ErrNotFound) {
		o, err = u.send(ctx, name, body)
	}
	if err == nil {
		u.tried.Store(name, o)
	}
	return o, err
}

// earlier returns the object that an earlier attempt has stored, or store.ErrNotFound.
func (u *Upload) earlier(ctx context.Context, name string) (Object, error) {
	known, tried := u.tried.LoadOrStore(name, Object{})
	if !tried {
		return Object{}, store.ErrNotFound
	}
	if o := known.(Object); o.Name != "" {
		return o, nil
	}
	body, err := u.store.archive.GetObject(ctx, objectName(u.ID, name))
	if err != nil {
		return Object{}, err
	}
	stored := newDigest(body)
	_, err = io.Copy(io.Discard, stored)
	return stored.object(name), errors.Join(err, body.Close())
}

// send encrypts and stores an object.
func (u *Upload) send(ctx context.Context, name string, body io.Reader) (o Object, err error) {
	if to := u.store.archive.Recipients; len(to) > 0 {
		if body, err = age.EncryptReader(body, keys.Together(to)...); err != nil {
			return o, fmt.Errorf("encrypt: %w", err)
		}
	}
	stored := newDigest(u.limit.Reader(ctx, body))
	err = u.store.archive.PutObject(ctx, objectName(u.ID, name), stored)
	return stored.object(name), err
}
