// Package pages verifies the InnoDB pages of a data directory that a server has shut down cleanly.
//
// A server verifies a page only when a query reads it, and then crashes. It also takes a page of zeros for an
// unused one. This package reads each file once from its beginning to its end, so it also covers secondary and
// full-text indexes, undo logs and the data dictionary.
package pages

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

// CorruptError names the first corrupt page of a file.
type CorruptError struct {
	File string
	Page uint32
	Why  string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("page %d of %s is corrupt: %s", e.Page, e.File, e.Why)
}

// IsCorrupt reports whether an error is about a corrupt page.
func IsCorrupt(err error) bool { return errors.As(err, new(*CorruptError)) }

// Verifier verifies the files of one data directory.
type Verifier struct {
	// Pages counts the pages whose checksum was right. It leaves out free pages, and those that MySQL has
	// encrypted or compressed as a whole, because their checksum is inside.
	Pages uint64

	systemFiles []string // those that are still to come
	system      space
}

// New returns a Verifier for a server with this innodb_data_file_path. "" is the default.
func New(dataFilePath string) *Verifier {
	v := &Verifier{}
	for file := range strings.SplitSeq(cmp.Or(dataFilePath, "ibdata1"), ";") {
		name, _, _ := strings.Cut(file, ":")
		v.systemFiles = append(v.systemFiles, name)
	}
	return v
}

var tablespaceName = regexp.MustCompile(`\.ib[du]$|^undo_?\d{3}$`)

// File verifies a file by its path in the directory. It does not read files without InnoDB pages. It verifies the
// files of the system tablespace only as far as they come in their order.
func (v *Verifier) File(name string, r io.Reader) error {
	s := &space{}
	switch {
	case len(v.systemFiles) > 0 && name == v.systemFiles[0]:
		s, v.systemFiles = &v.system, v.systemFiles[1:]
	case !tablespaceName.MatchString(name):
		return nil
	}
	in := bufio.NewReaderSize(r, 128<<10)
	if s.size == 0 {
		head, err := in.Peek(headerSize)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if why := s.open(head); why != "" {
			return &CorruptError{name, 0, why}
		}
	}
	for {
		page, err := in.Peek(s.size)
		if errors.Is(err, io.EOF) { // the server ignores a part of a page
			return v.end(name, s)
		} else if err != nil {
			return err
		}
		verified, why := s.check(page)
		if why != "" {
			return &CorruptError{name, s.next, why}
		}
		if verified {
			v.Pages++
		}
		s.next++
		_, _ = in.Discard(s.size) // it is in the buffer
	}
}

// end refuses a file that ends before a page in use.
func (v *Verifier) end(name string, s *space) error {
	if s == &v.system && len(v.systemFiles) > 0 {
		return nil
	}
	if s.next == 0 || s.lacksPages() {
		return &CorruptError{name, s.next, "the file ends before it"}
	}
	return nil
}

// Directory verifies all files of a directory. show gets numbers of bytes.
func (v *Verifier) Directory(ctx context.Context, dir string, show func(done, all uint64)) error {
	files, m := slices.Clone(v.systemFiles), &meter{ctx: ctx, show: show}
	root := os.DirFS(dir)
	err := fs.WalkDir(root, ".", func(name string, e fs.DirEntry, err error) error {
		switch system := slices.Contains(v.systemFiles, name); {
		case err != nil:
			return err
		case e.IsDir() && path.Base(name) == "lost+found":
			return fs.SkipDir
		case !e.Type().IsRegular() || !system && !tablespaceName.MatchString(name):
			return nil
		case !system:
			files = append(files, name)
		}
		info, err := e.Info()
		if err == nil {
			m.all += uint64(info.Size())
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, name := range files {
		f, err := root.Open(name)
		if err != nil {
			return err
		}
		m.from = f
		if err := errors.Join(v.File(name, m), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// meter is a reader that shows its progress, and ends with a context.
type meter struct {
	ctx       context.Context
	from      io.Reader
	show      func(done, all uint64)
	done, all uint64
}

func (m *meter) Read(p []byte) (int, error) {
	if m.ctx.Err() != nil {
		return 0, context.Cause(m.ctx)
	}
	n, err := m.from.Read(p)
	m.done += uint64(n)
	m.show(m.done, m.all)
	return n, err
}
