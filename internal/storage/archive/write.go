package archive

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"math"
	"runtime"
	"time"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/keys"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/archive/store"
)

// zstdWindow is that of zstd's default level. An encoder needs twice as much memory, and three may
// work at the same time.
const zstdWindow = 2 << 20

// PutContents stores the contents of a whole binlog file, which are in body. It returns the description. The
// archive has the file only after Describe. The times, GTIDs, frames and checksums come from its events, unless
// src has others. ended is when the file ended, by kingbus's clock.
func (a *Archive) PutContents(ctx context.Context, w Writer, name string, ended time.Time, src Source,
	body io.Reader) (File, error) {
	key, err := fileKey(name)
	if err != nil {
		return File{}, err
	}
	if err := a.fence(ctx, w.Generation); err != nil {
		return File{}, err
	}
	var f File
	var frames []Frame
	to := a.recipients()
	object := binlogFolder + key + w.unique() + to.tag() + suffix(a.Compression, to.encryption())
	plain := &measured{from: body, sum: sha256.New()}
	stored, err := a.put(ctx, object, a.Compression, to, func(p *packer) (err error) {
		s := newScanner(plain, p, func(pos uint64) error {
			offset, err := p.frame()
			frames = append(frames, Frame{pos, offset})
			return err
		})
		if f, err = s.scan(); err != nil {
			return err
		}
		f.SHA256 = hex.EncodeToString(plain.sum.Sum(nil)) // scan has read everything
		if f.Size >= MinIndexed {
			f.Index, err = a.packIndex(s.index, to)
		}
		return err
	})
	if err != nil {
		return File{}, fmt.Errorf("archive %s: %w", name, err)
	}
	f.Version, f.Name, f.Ended, f.Frames = version, name, ended.UTC(), frames
	f.Object, f.StoredSize, f.StoredSHA256 = object, stored.size, hex.EncodeToString(stored.sum)
	if f.Compression, f.Encryption = a.Compression, to.encryption(); f.Encryption == "" {
		f.StoredCRC32C = stored.blocks
	}
	f.Source = Source{
		cmp.Or(src.UUID, f.Source.UUID), cmp.Or(src.ServerID, f.Source.ServerID), cmp.Or(src.Version, f.Source.Version),
	}
	return f, nil
}

// Describe stores the description of a file whose contents the store has confirmed. Then it removes the parts of
// the file.
//
// If another writer was faster, Describe returns its description. The error is a *ConflictError if that
// describes other contents.
func (a *Archive) Describe(ctx context.Context, w Writer, f File) (File, error) {
	name := f.Name
	f, err := a.describe(ctx, described{name, w.Generation}, f)
	if err != nil {
		return File{}, fmt.Errorf("archive %s: %w", name, err)
	}
	return f, a.removeParts(ctx, w, name, Span{0, math.MaxUint64}, "")
}

// ConflictError is returned if the archive has a file with the same name and other contents.
type ConflictError struct{ Has, Wanted File }

// Error implements error.
func (e *ConflictError) Error() string {
	return fmt.Sprintf("the archive has another %s already: %d bytes with SHA-256 %s, not %d bytes with %s",
		e.Has.Name, e.Has.Size, e.Has.SHA256, e.Wanted.Size, e.Wanted.SHA256)
}

// describe stores a description, or returns the one that is there.
func (a *Archive) describe(ctx context.Context, d described, f File) (File, error) {
	text, err := encode(f)
	if err != nil {
		return File{}, err
	}
	err = a.putObject(ctx, d.object(), bytes.NewReader(seal(text)))
	if errors.Is(err, store.ErrExists) {
		has, err := a.readDescription(ctx, d)
		if err != nil {
			return File{}, err
		}
		if has.SHA256 != f.SHA256 {
			err = &ConflictError{Has: has, Wanted: f}
		}
		if has.Object != f.Object {
			err = errors.Join(err, a.Store.Delete(ctx, f.Object))
		}
		if err != nil {
			return File{}, err
		}
		f = has
	} else if err != nil {
		return File{}, err
	}
	// The nodes may remove the file from now on. A folder that was unmounted meanwhile accepts the
	// description, too.
	if err := a.fence(ctx, d.generation); err != nil {
		return File{}, err
	}
	a.learnFile(d, f)
	return f, nil
}

// PutPart stores a range of a file that the archive does not have as a whole yet. body contains exactly
// these bytes. PutPart then removes the parts that lie within the new one.
func (a *Archive) PutPart(ctx context.Context, w Writer, name string, span Span, body io.Reader) error {
	key, err := fileKey(name)
	if err != nil {
		return err
	}
	if span.From >= span.To {
		return fmt.Errorf("archive %s: no bytes from %d to %d", name, span.From, span.To)
	}
	if err := a.fence(ctx, w.Generation); err != nil {
		return err
	}
	compression, to := a.Compression, a.recipients()
	if to.encryption() == "" { // a part has no description, so its checksum is that of age or of zstd
		compression = Zstd
	}
	object := fmt.Sprintf("%s%s/%016d-%016d%s%s", partsFolder, key, span.From, span.To, w.unique(),
		to.tag()+suffix(compression, to.encryption()))
	stored, err := a.put(ctx, object, compression, to, func(p *packer) error {
		if _, err := p.frame(); err != nil {
			return err
		}
		if span.From == 0 {
			magic := make([]byte, binlog.MagicSize)
			if _, err := io.ReadFull(body, magic); err != nil || string(magic) != binlog.Magic {
				return errors.Join(fmt.Errorf("%w: a binlog file begins with other bytes", binlog.ErrMalformed), err)
			}
			body = io.MultiReader(bytes.NewReader(magic), body)
		}
		n, err := io.Copy(p, io.LimitReader(body, int64(span.To-span.From)+1))
		if err == nil && uint64(n) != span.To-span.From {
			err = fmt.Errorf("%d bytes or more instead of %d", n, span.To-span.From)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("archive %s from %d to %d: %w", name, span.From, span.To, err)
	}
	p, _ := parsePart(object)
	p.size = stored.size
	whole := a.learnParts(described{name, w.Generation}, func() { a.knowParts(p) })
	if whole { // the file was described meanwhile, and Describe may have missed this part
		object = ""
	}
	return a.removeParts(ctx, w, name, span, object)
}

// stored is what the store has of an object.
type stored struct {
	size   int64
	sum    []byte // SHA-256
	blocks []byte // as in File.StoredCRC32C
}

// putObject writes an object into the store, if package formats declares its directory. All writes
// of this package use it.
func (a *Archive) putObject(ctx context.Context, name string, contents io.Reader) error {
	if err := formats.Check(formats.Object, name); err != nil {
		return err
	}
	return a.Store.Put(ctx, name, contents)
}

// put stores an object with the bytes that write produces.
func (a *Archive) put(ctx context.Context, object, compression string, to recipients,
	write func(*packer) error) (stored, error) {
	pr, pw := io.Pipe()
	packed := make(chan error)
	go func() {
		err := a.pack(pw, compression, to, write)
		_ = pw.CloseWithError(err) // always nil
		packed <- err
	}()
	var blocks blockSums
	in := &measured{from: io.TeeReader(pr, &blocks), sum: sha256.New()}
	err := a.putObject(ctx, object, in)
	_ = pr.CloseWithError(io.ErrClosedPipe) // always nil; ends write
	failed := <-packed
	if err == nil {
		err = failed
	}
	return stored{in.size, in.sum.Sum(nil), blocks.sums}, err
}

type measured struct {
	from io.Reader
	size int64
	sum  hash.Hash
}

func (m *measured) Read(p []byte) (int, error) {
	n, err := m.from.Read(p)
	m.size += int64(n)
	_, _ = m.sum.Write(p[:n]) // never fails
	return n, err
}

func (a *Archive) pack(out io.Writer, compression string, to recipients, write func(*packer) error) error {
	var p packer
	buffered := bufio.NewWriterSize(out, 64<<10) // most events are small
	out = buffered
	p.packed.out = out
	var secret io.WriteCloser
	if len(to) > 0 {
		var err error
		if secret, err = age.Encrypt(out, keys.Together(to)...); err != nil {
			return fmt.Errorf("encrypt: %w", err)
		}
		p.packed.out = secret
	}
	p.out = &p.packed
	if compression == Zstd {
		z, err := a.encoder()
		if err != nil {
			return err
		}
		p.z, p.out = z, z
	}
	err := write(&p)
	if err == nil && p.z != nil {
		err = p.z.Close()
	}
	if err == nil && secret != nil {
		err = secret.Close()
	}
	if err == nil {
		err = buffered.Flush()
	}
	if err == nil && p.z != nil { // after an error, it may still be working
		a.encoders.Put(p.z)
	}
	return err
}

// encoder returns an encoder that was used before, or a new one.
func (a *Archive) encoder() (*zstd.Encoder, error) {
	if z, ok := a.encoders.Get().(*zstd.Encoder); ok {
		return z, nil
	}
	// Goroutines of its own make an encoder faster, but cost a quarter more processor time. So only
	// a machine with cores to spare gets them. More than two do not help with one file.
	concurrency := 1
	if runtime.GOMAXPROCS(0) >= 4 {
		concurrency = 2
	}
	// With the window before the level, blocks have 128 KiB instead of 64. That saves a fifth of the
	// time, and the result is smaller.
	return zstd.NewWriter(nil, zstd.WithWindowSize(zstdWindow), zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithEncoderConcurrency(concurrency))
}

// packer compresses and encrypts what is written to it.
type packer struct {
	z      *zstd.Encoder
	out    io.Writer // z or packed
	packed counter   // before encryption
	begun  bool
}

// Write lets other goroutines run first. Compression rarely blocks, so Go would preempt it only after
// 10 ms. With few CPUs, the log's writer would wait that long after each system call.
func (p *packer) Write(b []byte) (int, error) {
	runtime.Gosched()
	return p.out.Write(b)
}

// frame ends the last frame and begins another. It returns where that begins.
func (p *packer) frame() (offset int64, err error) {
	if p.z != nil {
		if p.begun {
			err = p.z.Close()
		}
		p.z.Reset(&p.packed)
	}
	p.begun = true
	return p.packed.size, err
}

type counter struct {
	out  io.Writer
	size int64
}

func (c *counter) Write(b []byte) (int, error) {
	n, err := c.out.Write(b)
	c.size += int64(n)
	return n, err
}

func encode(v any) ([]byte, error) {
	b, err := json.MarshalIndent(v, "", " ")
	return append(b, '\n'), err
}
