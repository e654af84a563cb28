package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kingbus/test/kit/s3test"
)

func TestMain(m *testing.M) {
	for key, value := range s3test.Login() {
		if err := os.Setenv(key, value); err != nil {
			panic(err)
		}
	}
	goleak.VerifyTestMain(m)
}

func openTest(t *testing.T, address string) Store {
	t.Helper()
	s, err := Open(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}
	if b, ok := s.(*bucket); ok {
		b.retry.pause = time.Microsecond
	}
	return s
}

func TestFolder(t *testing.T) {
	suite(t, openTest(t, "file://"+t.TempDir()))
}

func TestFake(t *testing.T) {
	f, s := startFake(t)
	f.pageMax = 3
	suite(t, s)
}

func TestVersityGW(t *testing.T) {
	server := s3test.VersityGW(t)
	suite(t, openTest(t, server.URL("some/prefix")))
	t.Run("locked", func(t *testing.T) { sizes(t, openTest(t, server.Locked(t))) })
}

func TestSeaweedFS(t *testing.T) { suite(t, openTest(t, s3test.SeaweedFS(t).URL(""))) }

// suite is what every store must do.
func suite(t *testing.T, s Store) {
	t.Run("sizes", func(t *testing.T) { sizes(t, s) })
	t.Run("exists", func(t *testing.T) { exists(t, s) })
	t.Run("list", func(t *testing.T) { list(t, s) })
	t.Run("interrupted", func(t *testing.T) { interrupted(t, s) })
	t.Run("names", func(t *testing.T) { names(t, s) })
}

func put(t *testing.T, s Store, name, text string) {
	t.Helper()
	if err := s.Put(t.Context(), name, strings.NewReader(text)); err != nil {
		t.Fatal(err)
	}
}

func get(t *testing.T, s Store, name string, offset, length int64) []byte {
	t.Helper()
	b, err := read(t.Context(), s, name, offset, length)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func read(ctx context.Context, s Store, name string, offset, length int64) ([]byte, error) {
	r, err := s.Get(ctx, name, offset, length)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(r)
	return b, errors.Join(err, r.Close())
}

func listed(t *testing.T, s Store, prefix, after string) []string {
	t.Helper()
	var all []string
	for o, err := range s.List(t.Context(), prefix, after) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, o.Name)
	}
	return all
}

func sizes(t *testing.T, s Store) {
	random := rand.NewChaCha8([32]byte{1})
	for _, size := range []int{0, 1, 64 << 10, 64<<10 + 1, partSize, partSize + 1, 2 * partSize, 5*partSize + 12345} {
		data := make([]byte, size)
		_, _ = random.Read(data) // never fails
		name := fmt.Sprintf("sizes/%d", size)
		if err := s.Put(t.Context(), name, bytes.NewReader(data)); err != nil {
			t.Fatalf("%d bytes: %v", size, err)
		}
		if !bytes.Equal(get(t, s, name, 0, -1), data) {
			t.Errorf("%d bytes changed", size)
		}
		for _, at := range []int{1, size / 2, size - 1} {
			if at < 1 || at >= size {
				continue
			}
			if !bytes.Equal(get(t, s, name, int64(at), -1), data[at:]) {
				t.Errorf("%d bytes changed from %d on", size, at)
			}
			if !bytes.Equal(get(t, s, name, int64(at), 1), data[at:at+1]) {
				t.Errorf("byte %d of %d changed", at, size)
			}
		}
		if _, err := read(t.Context(), s, name, int64(size), 10); !errors.Is(err, ErrShort) {
			t.Errorf("read 10 bytes after %d: %v", size, err)
		}
		for o, err := range s.List(t.Context(), name, "") {
			if err != nil || o.Name == name && (o.Size != int64(size) || time.Since(o.Written).Abs() > time.Hour) {
				t.Errorf("listed as %+v, %v; want %d bytes", o, err, size)
			}
		}
	}
}

func exists(t *testing.T, s Store) {
	long := strings.Repeat("x", partSize+1)
	put(t, s, "exists/a", "first")
	for _, text := range []string{"second", long} {
		if err := s.Put(t.Context(), "exists/a", strings.NewReader(text)); !errors.Is(err, ErrExists) {
			t.Fatalf("put an object of %d bytes again: %v", len(text), err)
		}
	}
	if text := get(t, s, "exists/a", 0, -1); string(text) != "first" {
		t.Errorf("it has changed to %q", text)
	}
	// Of several writers, one succeeds.
	errs := make([]error, 8)
	var group sync.WaitGroup
	for i := range errs {
		group.Go(func() { errs[i] = s.Put(t.Context(), "exists/b", strings.NewReader(fmt.Sprint(i))) })
	}
	group.Wait()
	winner := slices.Index(errs, nil)
	for i, err := range errs {
		if i != winner && !errors.Is(err, ErrExists) {
			t.Errorf("writer %d: %v; the winner is %d", i, err, winner)
		}
	}
	if text := get(t, s, "exists/b", 0, -1); string(text) != fmt.Sprint(winner) {
		t.Errorf("it has %q; the winner is %d", text, winner)
	}
	for range 2 {
		if err := s.Delete(t.Context(), "exists/a"); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := read(t.Context(), s, "exists/a", 0, -1); !errors.Is(err, ErrNotFound) {
		t.Errorf("read a removed object: %v", err)
	}
	put(t, s, "exists/a", "again")
}

func list(t *testing.T, s Store) {
	all := []string{
		"list/a",
		"list/a-b/1",
		"list/a-b/2",
		"list/a.b",
		"list/a/1",
		"list/a0",
		"list/b",
		"list/ü %+?#&=<>",
		"listen",
	}
	all[0] = "list/A" // a folder cannot have a file and a folder with the same name
	for _, name := range all {
		put(t, s, name, name)
	}
	if got := listed(t, s, "list", ""); !slices.Equal(slices.Sorted(slices.Values(got)), all) {
		t.Errorf("list: %q", got)
	}
	if got := listed(t, s, "list/", "list/a/1"); !slices.Equal(got, all[5:8]) {
		t.Errorf("list after list/a/1: %q", got)
	}
	if got := listed(t, s, "list/a-", ""); !slices.Equal(got, all[1:3]) {
		t.Errorf("list list/a-: %q", got)
	}
	if got := listed(t, s, "none", ""); got != nil {
		t.Errorf("list nothing: %q", got)
	}
	for _, err := range s.List(t.Context(), "list", "") {
		if err != nil {
			t.Error(err)
		}
		break
	}
	if text := get(t, s, all[7], 0, -1); string(text) != all[7] {
		t.Errorf("%q has %q", all[7], text)
	}
}

// failing returns bytes, and then an error.
type failing struct {
	left int
	err  error
}

func (f *failing) Read(p []byte) (int, error) {
	if f.left == 0 {
		return 0, f.err
	}
	n := min(len(p), f.left)
	f.left -= n
	return n, nil
}

func interrupted(t *testing.T, s Store) {
	// Neither of these errors is the end of the body.
	for _, bad := range []error{io.ErrUnexpectedEOF, fmt.Errorf("a connection: %w", io.EOF)} {
		for _, size := range []int{0, 100, partSize, 3 * partSize} {
			if err := s.Put(t.Context(), "interrupted/a", &failing{size, bad}); !errors.Is(err, bad) {
				t.Errorf("a body that fails after %d bytes: %v", size, err)
			}
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	body := io.MultiReader(&failing{2 * partSize, io.EOF}, readFunc(func([]byte) (int, error) {
		cancel()
		return 0, ctx.Err()
	}))
	if err := s.Put(ctx, "interrupted/a", body); !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled upload: %v", err)
	}
	if got := listed(t, s, "interrupted", ""); got != nil {
		t.Errorf("interrupted uploads left %q", got)
	}
	if err := s.Clean(t.Context(), 0); err != nil {
		t.Error(err)
	}
}

type readFunc func([]byte) (int, error)

func (f readFunc) Read(p []byte) (int, error) { return f(p) }

func names(t *testing.T, s Store) {
	for _, name := range []string{"", "/a", "a/", "a//b", "..", "../a", "a/../../b", "a/.b", "a\x00b"} {
		if err := s.Put(t.Context(), name, strings.NewReader("x")); err == nil {
			t.Errorf("%q is the name of an object", name)
		}
		if _, err := s.Get(t.Context(), name, 0, -1); err == nil {
			t.Errorf("%q can be read", name)
		}
		if err := s.Delete(t.Context(), name); err == nil {
			t.Errorf("%q can be removed", name)
		}
	}
}

func TestFolderFaults(t *testing.T) {
	dir := t.TempDir()
	s := openTest(t, "file://"+dir+"/archive")
	if err := s.Put(
		t.Context(),
		"a",
		strings.NewReader("x"),
	); err == nil ||
		!strings.Contains(err.Error(), "mount it") {
		t.Errorf("the folder does not exist: %v", err)
	}
	s = openTest(t, "file://"+dir)
	put(t, s, "folder/a", "x")
	if err := os.WriteFile(
		filepath.Join(dir, "folder", uploading+"x"),
		[]byte("left by a killed process"),
		0o600,
	); err != nil {
		t.Fatal(err)
	}
	if got := listed(t, s, "", ""); !slices.Equal(got, []string{"folder/a"}) {
		t.Errorf("list: %q", got)
	}
	if err := s.Clean(t.Context(), time.Hour); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(dir + "/folder/.*"); len(left) != 1 {
		t.Errorf("a new upload was removed")
	}
	if err := s.Clean(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(dir + "/folder/.*"); left != nil {
		t.Errorf("left: %q", left)
	}
	// A link must not lead out of the folder.
	if err := os.Symlink("/etc", filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Get(t.Context(), "link/passwd", 0, -1); err == nil {
		t.Error("a link leads out of the folder")
	}
}

// atEnd is an empty reader that calls a function.
type atEnd func()

func (f atEnd) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

// TestFolderDamages has a folder that does not keep what it was given. The object must not appear.
func TestFolderDamages(t *testing.T) {
	dir := t.TempDir()
	s := openTest(t, "file://"+dir)
	damage := atEnd(func() {
		names, _ := filepath.Glob(filepath.Join(dir, uploading+"*"))
		if len(names) != 1 || os.WriteFile(names[0], []byte("wrong"), 0o600) != nil {
			t.Errorf("cannot damage %q", names)
		}
	})
	err := s.Put(t.Context(), "a", io.MultiReader(strings.NewReader("right"), damage))
	if got := listed(t, s, "", ""); err == nil || len(got) > 0 {
		t.Errorf("the folder has %q: %v", got, err)
	}
}

func TestAddresses(t *testing.T) {
	for _, c := range []struct{ address, want string }{
		{"", "must begin with"}, {"/mnt/archive", "must begin with"}, {"http://host/x", "must begin with"},
		{"file://relative/path", "file:///"}, {"file:///x?y=1", "file:///"}, {"file:x", "file:///"},
		{"s3://", "s3://BUCKET"}, {"s3://b:9000/x?region=r", "s3://BUCKET"},
		{"s3://key:secret@b/x", "AWS_ACCESS_KEY_ID"}, {"s3://b/x", "region"}, {"s3://b/../x?region=r", "no name"},
		{"s3://b/x?region=r&endpoint=host:80", "https://HOST"}, {"s3://b/x?Region=r", "unknown option"},
		{"s3://b/x?region=r&region=s", "twice"}, {"s3://b/x?region=r&path-style=maybe", "true or false"},
		{"s3://b/%zz", "no URL"}, {"s3://key:se/secret@b/x", "no URL"}, {"s3://key:secret@b/%zz", "no URL"},
		{"s3://b/x?region=r&access_key=k&key=secret", "unknown option"},
		{"s3://b/x?region=r&endpoint=https://key:secret@host", "https://HOST"},
		{"https://key:secret@host/b?key=secret", "must begin with"}, {"file:///x?key=secret", "file:///"},
	} {
		if _, err := Open(t.Context(), c.address); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: %v; want %q", c.address, err, c.want)
		} else if strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: the error has the secret: %v", c.address, err)
		}
	}
	for _, address := range []string{"s3://b/x/y", "s3://b/", "file:///mnt/a b"} {
		if got := openTest(
			t,
			address+map[bool]string{true: "?region=eu-central-1"}[address[0] == 's'],
		).String(); got != strings.ReplaceAll(
			address,
			" ",
			"%20",
		) {
			t.Errorf("%q: %q", address, got)
		}
	}
}

// TestOtherEndpoint: a bucket in another store is another archive, even if it has the same name.
func TestOtherEndpoint(t *testing.T) {
	const one, two = "s3://b/x?endpoint=https://one", "s3://b/x?endpoint=https://two"
	if a, b := openTest(t, one).String(), openTest(t, two).String(); a != one || b != two {
		t.Errorf("%s and %s", a, b)
	}
}
