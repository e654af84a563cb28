package s3

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/storage/archive/store"
	"kingbus/test/kit/need"
	"kingbus/test/kit/storetest"
)

// times returns a fault that the first n matching requests meet.
func times(n int32, method string, fault http.HandlerFunc) func(http.ResponseWriter, *http.Request) bool {
	var left atomic.Int32
	left.Store(n)
	return func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.Contains(method, r.Method) || left.Add(-1) < 0 {
			return false
		}
		fault(w, r)
		return true
	}
}

func answer(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		refuse(w, status, code)
	}
}

func answerHTML(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "<html>", http.StatusBadGateway)
}

// answerNothing confirms a request, and does nothing.
func answerNothing(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }

func hangUp(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

// TestTemporaryFaults checks that faults that pass are not noticed.
func TestTemporaryFaults(t *testing.T) {
	need.RaceInSoak(t)
	const all = "GET PUT POST HEAD DELETE"
	data := bytes.Repeat([]byte("0123456789abcdef"), (2*partSize+100)/16)
	for name, fault := range map[string]func(http.ResponseWriter, *http.Request) bool{
		"500":          times(5, all, answer(500, "InternalError")),
		"503":          times(5, all, answer(503, "SlowDown")),
		"502 as HTML":  times(5, all, answerHTML),
		"no answer":    times(5, all, hangUp),
		"expired":      times(2, all, answer(400, "ExpiredToken")),
		"damaged":      times(2, "PUT", answer(400, "BadDigest")),
		"in conflict":  times(2, "PUT POST", answer(409, "ConditionalRequestConflict")),
		"lost":         times(2, "PUT", answerNothing),
		"no condition": times(1, "PUT", answer(501, "NotImplemented")),
		"broken off": times(2, "POST", func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			_, _ = w.Write([]byte("<?xml"))
			w.(http.Flusher).Flush() // the status 200 arrives
			panic(http.ErrAbortHandler)
		}),
		"cut": times(3, "GET", func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Length", "1000")
			_, _ = w.Write([]byte("0123456789"))
			panic(http.ErrAbortHandler)
		}),
	} {
		t.Run(name, func(t *testing.T) {
			f, s := startFake(t)
			f.objects["some/prefix/old"], f.etags["some/prefix/old"] = data[:1000], `"x"`
			f.set(fault)
			if name == "cut" {
				if got := storetest.Get(t, s, "old", 0, -1); !bytes.Equal(got[:10], data[:10]) {
					t.Errorf("%.20q", got)
				}
				return
			}
			storetest.Put(t, s, "small", "text")
			storetest.Put(t, s, "long", string(data))
			for range 2 {
				if !bytes.Equal(storetest.Get(t, s, "long", 0, -1), data) ||
					string(storetest.Get(t, s, "small", 0, -1)) != "text" {
					t.Error("an object has changed")
				}
			}
			if got := storetest.Listed(t, s, "", ""); len(got) != 3 {
				t.Errorf("list: %q", got)
			}
			if err := s.Delete(t.Context(), "long"); err != nil {
				t.Error(err)
			}
			f.mu.Lock()
			defer f.mu.Unlock()
			if len(f.uploads) > 0 {
				t.Errorf("uploads were left: %d", len(f.uploads))
			}
		})
	}
}

// TestWithoutLength: a proxy can remove Content-Length. The object then ends with the body, unless that breaks off.
func TestWithoutLength(t *testing.T) {
	const text = "0123456789"
	for _, sent := range []int{len(text), 4} {
		f, s := startFake(t)
		f.objects["some/prefix/a"], f.etags["some/prefix/a"] = []byte(text), `"x"`
		f.set(times(1, "GET", func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, text[:sent])
			w.(http.Flusher).Flush()
			if sent < len(text) {
				panic(http.ErrAbortHandler)
			}
		}))
		if got := storetest.Get(t, s, "a", 0, -1); string(got) != text {
			t.Errorf("after %d bytes: got %q", sent, got)
		}
	}
}

// TestUnclearAnswer checks that an upload counts if the store has it, although its answer was lost.
func TestUnclearAnswer(t *testing.T) {
	f, s := startFake(t)
	for name, size := range map[string]int{"small": 10, "long": 2*partSize + 1} {
		done := false
		f.set(func(w http.ResponseWriter, r *http.Request) bool {
			last := r.Method == "PUT" && r.URL.Query().Get("uploadId") == "" ||
				r.Method == "POST" && r.URL.Query().Has("uploadId")
			if done || !last {
				return false
			}
			done = true
			f.mu.Lock()
			f.fault = nil
			f.mu.Unlock()
			f.ServeHTTP(&unheard{}, r)
			panic(http.ErrAbortHandler)
		})
		storetest.Put(t, s, name, strings.Repeat("x", size))
		if err := s.Put(t.Context(), name, strings.NewReader("other")); !errors.Is(err, store.ErrExists) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// unheard is an answer that does not arrive.
type unheard struct{ header http.Header }

func (u *unheard) Header() http.Header {
	if u.header == nil {
		u.header = http.Header{}
	}
	return u.header
}
func (u *unheard) Write(p []byte) (int, error) { return len(p), nil }
func (u *unheard) WriteHeader(int)             {}

// TestOtherETags checks uploads into a store whose ETags say nothing about the contents.
func TestOtherETags(t *testing.T) {
	need.RaceInSoak(t)
	for _, size := range []int{0, 10, 2 * partSize, 2*partSize + 1} {
		for _, damaged := range []bool{false, true} {
			if damaged && size == 0 {
				continue
			}
			f, s := startFake(t)
			s.retry.tries = 2
			f.set(func(http.ResponseWriter, *http.Request) bool {
				f.mu.Lock()
				defer f.mu.Unlock()
				for key := range f.etags {
					f.etags[key] = `"0123456789abcdef0123456789abcdef"`
					if damaged {
						f.objects[key][size/2] = 'y'
					}
				}
				return false
			})
			err := s.Put(t.Context(), "a", strings.NewReader(strings.Repeat("x", size)))
			if damaged != errors.Is(err, errLost) || !damaged && err != nil {
				t.Errorf("put %d bytes, corrupted %t: %v", size, damaged, err)
			}
		}
	}
}

// TestLastingFaults checks that errors that do not pass say what to do, and are not tried again.
func TestLastingFaults(t *testing.T) {
	for _, c := range []struct {
		status     int
		code, want string
	}{
		{404, "NoSuchBucket", "create it"},
		{403, "AccessDenied", "allow s3:ListBucket"},
		{403, "InvalidAccessKeyId", "AWS_ACCESS_KEY_ID"},
		{403, "SignatureDoesNotMatch", "AWS_SECRET_ACCESS_KEY"},
		{403, "RequestTimeTooSkewed", "clock"},
		{301, "PermanentRedirect", "region eu-north-1, not us-east-1: add ?region=eu-north-1"},
		{507, "XMinioStorageFull", "full"},
		{403, "QuotaExceeded", "full"},
		{400, "InvalidArgument", "text of InvalidArgument"},
	} {
		t.Run(c.code, func(t *testing.T) {
			f, s := startFake(t)
			f.set(func(w http.ResponseWriter, r *http.Request) bool {
				w.Header().Set("x-amz-bucket-region", "eu-north-1")
				answer(c.status, c.code)(w, r)
				return true
			})
			check := func(what string, err error) {
				if err == nil || !strings.Contains(err.Error(), c.want) ||
					!strings.Contains(err.Error(), "s3://test/some/prefix") {
					t.Errorf("%s: %v", what, err)
				}
				f.mu.Lock()
				defer f.mu.Unlock()
				if len(f.requests) > 2 { // a long upload is aborted
					t.Errorf("%s: %q", what, f.requests)
				}
				f.requests = nil
			}
			check("put", s.Put(t.Context(), "a", strings.NewReader("x")))
			check("put much", s.Put(t.Context(), "a", bytes.NewReader(make([]byte, partSize+1))))
			_, err := s.Get(t.Context(), "a", 0, -1)
			check("get", err)
			check("delete", s.Delete(t.Context(), "a"))
			for _, err := range s.List(t.Context(), "", "") {
				check("list", err)
			}
		})
	}
}

func TestStoreAway(t *testing.T) {
	f, s := startFake(t)
	f.set(func(w http.ResponseWriter, r *http.Request) bool { answer(503, "SlowDown")(w, r); return true })
	err := s.Put(t.Context(), "a", strings.NewReader("x"))
	f.mu.Lock()
	tries := len(f.requests)
	f.mu.Unlock()
	if err == nil || tries != patient.tries {
		t.Errorf("%d tries: %v", tries, err)
	}
	f.set(func(http.ResponseWriter, *http.Request) bool { panic(http.ErrAbortHandler) })
	if _, err := s.Get(t.Context(), "a", 0, -1); err == nil || !strings.Contains(err.Error(), "check the endpoint") {
		t.Errorf("no answer: %v", err)
	}
}

// TestEmptyAnswers checks a store that promises bytes and never sends one.
func TestEmptyAnswers(t *testing.T) {
	f, s := startFake(t)
	f.set(func(w http.ResponseWriter, r *http.Request) bool {
		w.Header().Set("Content-Length", "1000")
		w.WriteHeader(http.StatusOK)
		panic(http.ErrAbortHandler)
	})
	if b, err := storetest.Read(t.Context(), s, "a", 0, -1); err == nil {
		t.Errorf("read %d bytes", len(b))
	}
}

// TestNoLogin checks the error of a machine without credentials. TestMain has switched off the metadata
// service.
func TestNoLogin(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	f, s := startFake(t)
	if err := s.Put(
		t.Context(),
		"a",
		strings.NewReader("x"),
	); err == nil ||
		!strings.Contains(err.Error(), "set AWS_ACCESS_KEY_ID") {
		t.Error(err)
	}
	if len(f.requests) > 0 {
		t.Errorf("requests without a login: %q", f.requests)
	}
}

// TestRenewedLogin gets its credentials from a program, as many companies do. The store refuses the first
// ones.
func TestRenewedLogin(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	dir := t.TempDir()
	script := `#!/bin/sh
echo x >> ` + dir + `/calls
n=$(wc -l < ` + dir + `/calls)
echo '{"Version":1,"AccessKeyId":"k","SecretAccessKey":"s","SessionToken":"token'$n'",'
echo '"Expiration":"2100-01-01T00:00:00Z"}'
`
	err := errors.Join(
		os.WriteFile(dir+"/login", []byte(script), 0o700),
		os.WriteFile(dir+"/config", []byte("[default]\ncredential_process = "+dir+"/login\n"), 0o600),
	)
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_CONFIG_FILE", dir+"/config")
	f, s := startFake(t)
	f.set(func(w http.ResponseWriter, r *http.Request) bool {
		old := r.Header.Get("X-Amz-Security-Token") != "token2"
		if old {
			answer(400, "ExpiredToken")(w, r)
		}
		return old
	})
	storetest.Put(t, s, "a", "text")
}

// TestNoRanges checks a store, or a proxy in front of it, that always sends the whole object.
func TestNoRanges(t *testing.T) {
	f, s := startFake(t)
	storetest.Put(t, s, "a", "0123456789")
	f.set(func(_ http.ResponseWriter, r *http.Request) bool { r.Header.Del("Range"); return false })
	for _, length := range []int64{-1, 3} {
		if b, err := storetest.Read(
			t.Context(),
			s,
			"a",
			5,
			length,
		); err == nil ||
			!strings.Contains(err.Error(), "ranges") {
			t.Errorf("%q, %v", b, err)
		}
	}
}

func TestCleanUploads(t *testing.T) {
	f, s := startFake(t)
	f.uploads["some/prefix/a#0"] = map[int][]byte{}
	f.uploads["other/prefix/a#0"] = map[int][]byte{}
	for _, c := range []struct {
		age  time.Duration
		left int
	}{{2 * time.Hour, 2}, {time.Minute, 1}} {
		err := s.Clean(t.Context(), c.age)
		f.mu.Lock()
		left := len(f.uploads)
		f.mu.Unlock()
		if err != nil || left != c.left {
			t.Errorf("uploads older than %s: %v, %d left instead of %d", c.age, err, left, c.left)
		}
	}
}

// TestCleanUnsupported: some stores cannot list interrupted uploads.
func TestCleanUnsupported(t *testing.T) {
	f, b := startFake(t)
	f.set(func(w http.ResponseWriter, r *http.Request) bool {
		unknown := r.Method == http.MethodGet && r.URL.Query().Has("uploads")
		if unknown {
			refuse(w, http.StatusNotImplemented, "NotImplemented")
		}
		return unknown
	})
	if err := b.Clean(t.Context(), 0); err != nil {
		t.Error(err)
	}
}
