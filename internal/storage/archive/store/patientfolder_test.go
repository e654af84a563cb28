package store

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

func halfAnHour() *Patience { return &Patience{Limit: 30 * time.Minute, Tell: func(string) {}} }

func wantText(t *testing.T, s Store, name string, offset, length int64, want string) {
	t.Helper()
	body, err := s.Get(t.Context(), name, offset, length)
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(body)
	if err = errors.Join(err, body.Close()); err != nil || string(got) != want {
		t.Errorf("%s: got %q and %v, want %q", name, got, err, want)
	}
}

func wantIs(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

// An empty mount point is not taken for an archive that has lost its objects.
func TestUnmounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, dir, began := t.Context(), t.TempDir()+"/archive", time.Now()
		s := Outlast(Folder(dir), halfAnHour())
		if err := s.Put(ctx, "a", strings.NewReader("1")); err == nil || time.Since(began) > 0 {
			t.Errorf("a wrong address: got %v after %s", err, time.Since(began))
		}
		wantIs(t, errors.Join(os.Mkdir(dir, 0o700), s.Put(ctx, "a", strings.NewReader("1"))), nil)
		unmount := func(outage time.Duration) {
			wantIs(t, errors.Join(os.Rename(dir, dir+"2"), os.Mkdir(dir, 0o700)), nil)
			time.AfterFunc(outage+time.Second, func() { wantIs(t, syscall.Rename(dir+"2", dir), nil) })
		}
		unmount(20 * time.Minute)
		wantText(t, s, "a", 0, -1, "1")
		unmount(20 * time.Minute)
		wantIs(t, s.Put(ctx, "b", strings.NewReader("2")), nil)
		unmount(20 * time.Minute)
		names := ""
		for o, err := range s.List(ctx, "", "") {
			wantIs(t, err, nil)
			names += o.Name
		}
		if names != "ab" {
			t.Errorf("listed %q", names)
		}
		unmount(time.Hour)
		_, err := s.Get(ctx, "a", 0, -1)
		wantIs(t, err, errUnmounted)
	})
}

// softMount fails each write after its end, and each read after two bytes, until a time.
type softMount struct {
	Store
	until time.Time
}

func (s *softMount) Put(ctx context.Context, name string, body io.Reader) error {
	err := s.Store.Put(ctx, name, body)
	if time.Now().After(s.until) {
		return err
	}
	return syscall.EIO
}

func (s *softMount) Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	body, err := s.Store.Get(ctx, name, offset, length)
	if err != nil || time.Now().After(s.until) {
		return body, err
	}
	failing := io.MultiReader(io.LimitReader(body, 2-offset), iotest.ErrReader(syscall.ESTALE))
	return section{source{ctx, failing}, body}, nil
}

func TestSoftMount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		mount := &softMount{Folder(dir), time.Now().Add(20 * time.Minute)}
		s := &patientFolder{Store: mount, dir: dir, patience: halfAnHour()}
		wantIs(t, s.Put(ctx, "a", strings.NewReader("012345")), nil)
		wantIs(t, s.Put(ctx, "a", strings.NewReader("")), ErrExists)
		for length, want := range map[int64]string{-1: "12345", 3: "123"} {
			mount.until = time.Now().Add(20 * time.Minute)
			wantText(t, s, "a", 1, length, want)
		}
		// The limit also holds if the caller repeats the write.
		mount.until = time.Now().Add(time.Hour)
		err := ErrRepeat
		for errors.Is(err, ErrRepeat) {
			err = s.Put(ctx, "b", iotest.HalfReader(strings.NewReader("1")))
		}
		if !errors.Is(err, syscall.EIO) || time.Until(mount.until) > 30*time.Minute {
			t.Errorf("got %v, %s before the end of the outage", err, time.Until(mount.until))
		}
	})
}

// A request that begins during an outage does not make it look shorter.
func TestToldDuration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began, told := halfAnHour(), time.Now(), ""
		p.Tell = func(text string) { told = text }
		time.Sleep(9 * time.Minute)
		p.Waits(began, syscall.EIO)
		later := time.Now()
		time.Sleep(time.Minute)
		p.Waits(later, syscall.EIO)
		if !strings.Contains(told, "failed for 10m0s") {
			t.Error(told)
		}
	})
}
