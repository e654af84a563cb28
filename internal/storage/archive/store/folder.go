package store

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"iter"
	"maps"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"kingbus/internal/raftlog/vfs"
)

// folder keeps objects as files below a folder, which may be shared by all nodes. A file gets its name
// when it is synced and checked. Until then, its name begins with uploading.
type folder struct{ dir string }

const uploading = ".upload-"

func openFolder(u *url.URL) (Store, error) {
	if u.Host != "" || !path.IsAbs(u.Path) || u.RawQuery != "" || u.Fragment != "" {
		return nil, fmt.Errorf("the archive's address is %q; a directory needs the form file:///DIR",
			Redacted(u.String()))
	}
	return Folder(u.Path), nil
}

// Folder returns the store in a directory, whose path must be absolute.
func Folder(dir string) Store { return &folder{filepath.Clean(dir)} }

func (f *folder) String() string { return (&url.URL{Scheme: "file", Path: f.dir}).String() }

// open opens the folder for one operation. It stays open no longer, so that it can be unmounted. Names
// cannot lead out of it, not even through symbolic links.
func (f *folder) open() (*os.Root, error) {
	root, err := os.OpenRoot(f.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("the archive's directory %s does not exist: create it, or mount it", f.dir)
	}
	return root, f.explain(err)
}

// explain adds to an error of the system what to do about it.
func (f *folder) explain(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: %w", ErrNotFound, err)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("the archive's directory %s is full: free space there, or shorten the "+
			"archive's retention: %w",
			f.dir, err)
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("the archive's directory %s is read-only. Under systemd, a drop-in is probably missing: a "+
			"node needs ProtectSystem=full in /etc/systemd/system/kingbus.service.d/archive.conf, and a backup "+
			"ReadWritePaths=%[1]s in kingbus-backup.service.d (see docs/archive.md). Otherwise, mount it so that it "+
			"can be written: %[2]w", f.dir, err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%s lacks permissions for the archive's directory %s: %s: %w",
			userName(os.Geteuid()), f.dir, accessAdvice(f.dir), err)
	}
	return fmt.Errorf("the archive's directory %s: %w", f.dir, err)
}

func (f *folder) Put(ctx context.Context, name string, body io.Reader) (err error) {
	if err := CheckName(name); err != nil {
		return err
	}
	root, err := f.open()
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // only read
	if _, err := root.Lstat(name); err == nil {
		return fmt.Errorf("%s: %w", name, ErrExists)
	}
	if err := makeFolder(root, path.Dir(name)); err != nil {
		return f.explain(err)
	}
	part := path.Join(path.Dir(name), uploading+rand.Text())
	sum := crc32.NewIEEE()
	size, err := write(ctx, root, part, io.TeeReader(body, sum))
	if err == nil {
		share(root, part)
		err = readBack(ctx, filepath.Join(f.dir, part), size, sum.Sum32())
	}
	if err == nil {
		err = publish(root, part, name)
	}
	if remove := root.Remove(part); err == nil && !errors.Is(remove, fs.ErrNotExist) {
		err = remove
	}
	if err == nil {
		err = syncFolder(root, path.Dir(name))
	}
	var reading *bodyError
	switch {
	case errors.As(err, &reading):
		return reading.err
	case errors.Is(err, fs.ErrExist):
		return fmt.Errorf("%s: %w", name, ErrExists)
	case err != nil:
		return f.explain(err)
	}
	if st, err := root.Stat(name); err != nil || st.Size() != size {
		return fmt.Errorf("the archive's directory %s has lost %s, which was just written: check its file system (%w)",
			f.dir, name, errors.Join(err, ErrShort))
	}
	return nil
}

// bodyError is an error of the caller's reader.
type bodyError struct{ err error }

func (e *bodyError) Error() string { return e.err.Error() }
func (e *bodyError) Unwrap() error { return e.err }

// source marks the errors of a reader, and ends with ctx.
type source struct {
	ctx  context.Context
	body io.Reader
}

func (s source) Read(p []byte) (int, error) {
	if err := s.ctx.Err(); err != nil {
		return 0, &bodyError{err}
	}
	n, err := s.body.Read(p)
	if err != nil && err != io.EOF {
		err = &bodyError{err}
	}
	return n, err
}

func write(ctx context.Context, root *os.Root, name string, body io.Reader) (size int64, err error) {
	file, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fileMode)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if size, err = io.Copy(file, source{ctx, body}); err != nil {
		return 0, err
	}
	return size, file.Sync()
}

// readBack compares a synced file with the checksum of what was written. It reads from the disk, or
// from the server of a network file system.
func readBack(ctx context.Context, name string, size int64, want uint32) (err error) {
	file, err := vfs.OS{}.Open(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if err := file.DropCache(); err != nil {
		return err
	}
	sum := crc32.NewIEEE()
	if _, err := io.Copy(sum, source{ctx, io.NewSectionReader(file, 0, size)}); err != nil {
		return err
	}
	if sum.Sum32() != want {
		return fmt.Errorf("%s does not have the bytes that were just written: check the file system", name)
	}
	return nil
}

// publish gives a complete file its name, unless a file has it already.
func publish(root *os.Root, part, name string) error {
	err := root.Link(part, name)
	if err == nil || errors.Is(err, fs.ErrExist) {
		return err
	}
	// Some file systems have no hard links. There, two writers may replace each other's file.
	if _, exists := root.Lstat(name); exists == nil {
		return fs.ErrExist
	}
	return root.Rename(part, name)
}

// makeFolder creates a folder with its parents, and syncs each parent.
func makeFolder(root *os.Root, name string) error {
	if name == "." {
		return nil
	}
	if err := makeFolder(root, path.Dir(name)); err != nil {
		return err
	}
	defer share(root, name) // also one that an older release has created
	if _, err := root.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := root.Mkdir(name, dirMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncFolder(root, path.Dir(name))
}

func syncFolder(root *os.Root, name string) error {
	d, err := root.Open(name)
	if err != nil {
		return err
	}
	err = d.Sync()
	if errors.Is(err, syscall.EINVAL) { // some network file systems cannot sync a folder
		err = nil
	}
	return errors.Join(err, d.Close())
}

func (f *folder) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	if err := CheckName(name); err != nil {
		return nil, err
	}
	root, err := f.open()
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }() // only read
	file, err := root.Open(name)
	if err != nil {
		return nil, f.explain(err)
	}
	st, err := file.Stat()
	switch {
	case err != nil:
		err = f.explain(err)
	case !st.Mode().IsRegular():
		err = fmt.Errorf("%s in the archive's directory %s is no file", name, f.dir)
	default:
		if length < 0 {
			length = st.Size() - offset
		}
		if offset+length > st.Size() || offset > 0 && offset >= st.Size() {
			err = fmt.Errorf("%s: %w: it has %d bytes", name, ErrShort, st.Size())
		}
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return section{source{ctx, io.NewSectionReader(file, offset, length)}, file}, nil
}

type section struct {
	source
	io.Closer
}

func (f *folder) Delete(_ context.Context, name string) error {
	if err := CheckName(name); err != nil {
		return err
	}
	root, err := f.open()
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // only read
	if err := root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return f.explain(err)
	}
	// A folder goes with its last file. Another writer may just be creating a file in it, and then
	// creates the folder again.
	for dir := path.Dir(name); dir != "." && root.Remove(dir) == nil; dir = path.Dir(dir) {
	}
	return nil
}

func (f *folder) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		root, err := f.open()
		if err != nil {
			yield(Object{}, err)
			return
		}
		defer func() { _ = root.Close() }() // only read
		l := lister{ctx, root, prefix, after, yield}
		if _, err := l.list("."); err != nil {
			yield(Object{}, f.explain(err))
		}
	}
}

type lister struct {
	ctx           context.Context
	root          *os.Root
	prefix, after string
	yield         func(Object, error) bool
}

// list yields the files of a folder in the order of their whole names. It returns false if the caller
// wants no more.
func (l *lister) list(dir string) (more bool, err error) {
	if err := l.ctx.Err(); err != nil {
		return false, err
	}
	entries, err := fs.ReadDir(l.root.FS(), dir)
	if errors.Is(err, fs.ErrNotExist) { // removed with its last file
		return true, nil
	}
	if err != nil {
		return false, err
	}
	names := make(map[string]fs.DirEntry, len(entries))
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		if e.Name()[0] == '.' || name == "lost+found" {
			continue
		}
		if e.IsDir() {
			name += "/"
		}
		names[name] = e
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if names[name].IsDir() {
			// Enter a folder only if a name in it can be wanted.
			if !strings.HasPrefix(name, l.prefix) && !strings.HasPrefix(l.prefix, name) ||
				name < l.after && !strings.HasPrefix(l.after, name) {
				continue
			}
			if more, err := l.list(strings.TrimSuffix(name, "/")); !more || err != nil {
				return false, err
			}
			continue
		}
		if !strings.HasPrefix(name, l.prefix) || name <= l.after {
			continue
		}
		st, err := names[name].Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return false, err
		}
		if !l.yield(Object{Name: name, Size: st.Size(), Written: st.ModTime()}, nil) {
			return false, nil
		}
	}
	return true, nil
}

func (f *folder) Clean(ctx context.Context, age time.Duration) error {
	root, err := f.open()
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // only read
	err = fs.WalkDir(root.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if errors.Is(err, fs.ErrNotExist) || name == "lost+found" {
			return nil
		}
		if err != nil || d.IsDir() || !strings.HasPrefix(d.Name(), uploading) {
			return err
		}
		if st, err := d.Info(); err == nil && time.Since(st.ModTime()) > age {
			return root.Remove(name)
		}
		return nil
	})
	return f.explain(err)
}

// Dir returns the directory of an archive, or "" if its address names none.
func Dir(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "file" {
		return ""
	}
	return u.Path
}
