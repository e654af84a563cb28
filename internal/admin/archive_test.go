package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"kingbus/internal/admin/api"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/archive/upload"
)

// oneFile is an archive with one file.
type oneFile struct{ err error }

func (a oneFile) List(context.Context) (inspect.Listing, error) {
	return inspect.Listing{URL: "file:///a", Files: []inspect.File{{Name: "b.000001", Whole: true}}}, a.err
}

func (a oneFile) Export(_ context.Context, file string, w io.Writer) error {
	if a.err != nil || file != "b.000001" {
		return errors.Join(a.err, fmt.Errorf("%s: %w", file, inspect.ErrNoFile))
	}
	_, err := io.WriteString(w, "contents")
	return err
}

func (a oneFile) Verify(_ context.Context, progress func(done, total uint64)) (inspect.Verified, error) {
	progress(1, 8)
	return inspect.Verified{Files: 1, Bytes: 8}, a.err
}

func TestArchive(t *testing.T) {
	none := errors.Join(ErrNoArchive, errors.New("the URL is wrong"))
	for _, tc := range []struct {
		method, path string
		err          error
		code         int
		want         string
	}{
		{"GET", "/api/v1/archive", nil, 200, `"name": "b.000001"`},
		{"GET", "/api/v1/archive", none, 409, "the URL is wrong"},
		{"GET", "/api/v1/archive/b.000001", nil, 200, "contents"},
		{"GET", "/api/v1/archive/b.000002", nil, 404, "kingbus archive list"},
		{"POST", "/api/v1/archive/verify", nil, 200, `{"done":1,"total":8}` + "\n" + `{"result":{`},
		{"POST", "/api/v1/archive/verify", none, 200, `"code":"conflict"`},
	} {
		s := newServerWith(t, func(cfg *Config) { cfg.Archive = oneFile{tc.err} })
		r := httptest.NewRequest(tc.method, tc.path, nil)
		api.Authorize(r, testToken)
		r.Host = "localhost"
		r.Header.Set("Content-Type", "application/json")
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, r)
		if w.Code != tc.code || !strings.Contains(w.Body.String(), tc.want) {
			t.Errorf("%s %s with the error %v: got %d %s, want %d %s", tc.method, tc.path, tc.err, w.Code, w.Body,
				tc.code, tc.want)
		}
	}
}

func (oneFile) ConfirmRetention(context.Context) error { return nil }

func (oneFile) PreviewRetention(context.Context, api.VariablesChange) (upload.Expiring, error) {
	return upload.Expiring{}, nil
}

func (oneFile) Backups(context.Context) (inspect.BackupList, error) { return inspect.BackupList{}, nil }

func (oneFile) Upload(context.Context) (archive.Receipt, error) { return archive.Receipt{}, nil }
