package pages

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// golden returns the files in testdata, by their names. MySQL 8.4.2 and MariaDB 11.8.9 have written them, with the
// checksum algorithm, the compression or the encryption in the name:
//
//	CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20), KEY (v)); INSERT INTO t VALUES (1, 'a'), (2, 'b')
func golden(t testing.TB) map[string][]byte {
	paths, _ := filepath.Glob("testdata/*.ibd.gz")
	files := map[string][]byte{}
	for _, path := range paths {
		packed, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		r, err := gzip.NewReader(bytes.NewReader(packed))
		if err == nil {
			files[strings.TrimSuffix(filepath.Base(path), ".ibd.gz")], err = io.ReadAll(r)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(files) == 0 {
		t.Fatal("no golden files")
	}
	return files
}

func TestGolden(t *testing.T) {
	for name, file := range golden(t) {
		t.Run(name, func(t *testing.T) {
			v, s := New(""), &space{}
			if err := v.File("d/t.ibd", bytes.NewReader(file)); err != nil || v.Pages == 0 {
				t.Fatalf("%d pages: %v", v.Pages, err)
			}
			s.open(file)
			index := 4 // the page of the secondary index
			if strings.HasPrefix(name, "mysql") {
				index = 5
			}
			at := index * s.size
			changes := map[string]func([]byte) []byte{
				"zeros":            func(b []byte) []byte { clear(b[at : at+s.size]); return b },
				"another position": func(b []byte) []byte { copy(b[at:], b[at-s.size:at]); return b },
				"ends before":      func(b []byte) []byte { return b[:at+9] },
				"checksum":         func(b []byte) []byte { b[at+70] ^= 1; return b },
			}
			if slices.Contains([]string{"mysql-encrypted", "mysql-punched", "mysql-none", "mariadb-punched"}, name) {
				delete(changes, "checksum")
			}
			for want, change := range changes {
				err := New("").File("d/t.ibd", bytes.NewReader(change(slices.Clone(file))))
				var got *CorruptError
				if !errors.As(err, &got) || got.Page != uint32(index) || !strings.Contains(got.Why, want) {
					t.Errorf("got %v, want %q at page %d", err, want, index)
				}
			}
			free := append(slices.Clone(file[:at+s.size]), bytes.Repeat([]byte{7}, s.size)...)
			if err := New("").File("d/t.ibd", bytes.NewReader(free)); err != nil {
				t.Errorf("with a free page: %v", err)
			}
		})
	}
}

// TestDirectory: the system tablespace can have several files, and undo tablespaces have no suffix.
func TestDirectory(t *testing.T) {
	file, dir := golden(t)["mariadb-full"], t.TempDir()
	verify := func(files map[string][]byte) (uint64, error) {
		for name, content := range files {
			if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		v := New("z:1M;a:1M:autoextend")
		err := v.Directory(t.Context(), dir, func(_, _ uint64) {})
		return v.Pages, err
	}
	n, err := verify(map[string][]byte{"z": file[:2<<14], "a": file[2<<14:], "undo001": file, "t.frm": {1}})
	if n != 10 || err != nil {
		t.Fatalf("%d pages: %v", n, err)
	}
	if _, err := verify(map[string][]byte{"undo_002": nil}); !IsCorrupt(err) {
		t.Errorf("an empty file: %v", err)
	}
}

func FuzzFile(f *testing.F) {
	for name, file := range golden(f) {
		if strings.Contains(name, "zip") {
			f.Add(file[:min(len(file), 16<<10)])
		}
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		if err := New("").File("t.ibd", bytes.NewReader(file)); err != nil && !IsCorrupt(err) {
			t.Error(err)
		}
	})
}
