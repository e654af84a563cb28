package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/scan"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/scantest"
	"kingbus/test/kit/viewertest"
)

// oneInsert is a binlog with one row.
type oneInsert struct{ noBinlog }

func (oneInsert) SeekPosition(string, uint64) (catalogue.Reader, error) {
	return viewertest.OneInsert(), nil
}

// TestRows: the page of a transaction shows the values, but only to those who may read data.
func TestRows(t *testing.T) {
	s := newServerWith(t, func(cfg *admin.Config) {
		cfg.Binlog = oneInsert{}
	})
	text := textOf(get(s, "/console/binlog/b.000001/4").Body.String())
	if want := "inserted [1] -1 (255) [2] <secret> NULL not logged"; !strings.Contains(text, want) {
		t.Errorf("the page lacks %q: %s", want, text)
	}
	looks := enter(t, s, readToken)
	for _, path := range []string{"/console/binlog/b.000001/4", "/api/v1/transactions/b.000001/4"} {
		if text := browse(s, path, looks).Body.String(); !strings.Contains(text, "d.t") ||
			strings.Contains(text, "secret") || strings.Contains(text, "BEGIN") {
			t.Errorf("%s with the read-only token: %s", path, text)
		}
	}
}

// finder records what it is asked to find.
type finder struct {
	noBinlog
	asked *stream.Target
}

func (f finder) Find(_ context.Context, t stream.Target) (stream.Place, error) {
	*f.asked = t
	if t.Position.Pos == 160 {
		return stream.Place{}, &stream.PositionError{At: t.Position, Start: 157}
	}
	return stream.Place{Position: binlog.Position{File: "b.000002", Pos: 9}}, nil
}

// TestFind: the search tells times, GTIDs and positions apart.
func TestFind(t *testing.T) {
	var asked stream.Target
	s := newServerWith(t, func(cfg *admin.Config) { cfg.Binlog = finder{asked: &asked} })
	for text, want := range map[string]string{
		"2026-01-31 12:00:00": "time", "2026-01-31T12:00": "time", "2026-01-31T12:00:00+01:00": "time",
		"10m": "time", "2026-01-31": "time", "0-1-100": "GTID", "3e11fa47-71ca-11e1-9e33-c80aa9429562:23": "GTID",
		"b.000001:157": "position", "b.000001:160": "position",
	} {
		asked = stream.Target{}
		w := get(s, "/console/binlog?find="+url.QueryEscape(text))
		is := map[string]bool{
			"time": !asked.Time.IsZero(), "GTID": !asked.GTID.IsZero(), "position": asked.Position.Pos > 0,
		}
		if !is[want] || w.Header().Get("Location") != "/console/binlog/b.000002?pos=9" {
			t.Errorf("%s is not taken for a %s: %d, %v", text, want, w.Code, is)
		}
	}
	for text, want := range map[string]string{"12:22:55": "write it like 1970-01-01 12:22:55", "db:3306": "neither"} {
		wantTexts(t, get(s, "/console/binlog?find="+text).Body.String(), want)
	}
}

// TestFileTimes: the header that a new source wrote long ago is not the first event of its file.
func TestFileTimes(t *testing.T) {
	st, now := sample(), time.Unix(2000, 0)
	st.Stream.Files = []stream.File{
		{Name: "b.000001", Size: 1, Created: 60, Written: 600, Ended: 603},
		{Name: "b.000002", Size: 2, Created: 1, Written: 90000, Ended: 720}, // its last event has a wrong time
		{Name: "b.000003", Size: 3, Created: 720, Written: 780, Ended: 783},
		{Name: "b.000004", Size: 4, Created: 2, Written: 2},
	}
	const day = " 1970-01-01 00:"
	wantTexts(t, get(newConsole(t, st, &now), "/console/binlog").Body.String(), "1 B"+day+"01:00"+day+"10:00",
		"2 B"+day+"10:00", "3 B"+day+"12:00"+day+"13:00", "4 B"+day+"13:00"+day+"13:00")
}

// inMemory is a binlog with recorded files.
type inMemory struct {
	noBinlog
	files *scantest.Binlog
}

func (m inMemory) SeekPosition(file string, pos uint64) (catalogue.Reader, error) {
	return m.files.SeekPosition(file, pos)
}

func (m inMemory) Find(ctx context.Context, t stream.Target) (stream.Place, error) {
	return m.files.Find(ctx, t)
}

// TestInsideTransaction: a position inside a transaction leads to its beginning.
func TestInsideTransaction(t *testing.T) {
	files := &scantest.Binlog{Files: [][]byte{scantest.Goldens(t, "97-xa")[0].Data}}
	s := newServerWith(t, func(cfg *admin.Config) { cfg.Binlog = inMemory{files: files} })
	r, err := scan.Open(t.Context(), files, binlog.Position{Pos: binlog.MagicSize})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	path := func(at binlog.Position) string { return fmt.Sprintf("/console/binlog/%s/%d", at.File, at.Pos) }
	for {
		tx, err := r.Next()
		if err != nil {
			t.Fatal(err)
		}
		for e, err := r.Event(); err == nil; e, err = r.Event() {
			w := get(s, path(e.Position))
			named := w.Code == http.StatusBadRequest && strings.Contains(w.Body.String(), "use "+tx.Position.String())
			if e.Position != tx.Position && !named && w.Header().Get("Location") != path(tx.Position) {
				t.Errorf("%s: %d %s", e.Header.Type, w.Code, textOf(w.Body.String()))
			}
			if e.Change != "" {
				return
			}
		}
	}
}
