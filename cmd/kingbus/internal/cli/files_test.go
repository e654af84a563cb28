package cli

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

func TestWriteNew(t *testing.T) {
	for _, size := range []int{0, 1, 16 << 20, 17<<20 + 1} {
		name, data := filepath.Join(t.TempDir(), "undo.sql"), bytes.Repeat([]byte("0123456"), size/7+1)[:size]
		for _, failure := range []error{io.EOF, nil} {
			n, err := WriteNew(name, func(w io.Writer) error {
				_, err := w.Write(data)
				return errors.Join(err, failure)
			})
			got, _ := os.ReadFile(name)
			left, _ := os.ReadDir(filepath.Dir(name))
			if failure != nil && (!errors.Is(err, failure) || len(left) > 0) {
				t.Errorf("%d bytes and a failure: %v, and the files %v", size, err, left)
			} else if failure == nil && (err != nil || int(n) != size || !bytes.Equal(got, data) || len(left) != 1) {
				t.Errorf("%d bytes: wrote %d, read %d: %v, and the files %v", size, n, len(got), err, left)
			}
		}
	}
}

// An error of the disk reaches the writer, and also the caller of a writer that has finished.
func TestWriteBehindFails(t *testing.T) {
	f, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	for _, size := range []int{1, 64 << 20} {
		err := writeBehind(f, func(w io.Writer) error {
			_, err := w.Write(make([]byte, size))
			return err
		})
		if !errors.As(err, new(*os.PathError)) {
			t.Errorf("%d bytes: got %v", size, err)
		}
	}
}
