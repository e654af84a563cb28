package admin

import (
	"bytes"
	"context"
	"net/url"
	"strings"
	"testing"

	"kingbus/internal/catalogue"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/stream"
	"kingbus/test/kit/binlogtest"
)

// oneChunk is a binlog of one file, which is always read from its beginning.
type oneChunk struct {
	exporter
	events []byte
}

func (c oneChunk) SeekPosition(string, uint64) (catalogue.Reader, error) {
	return &chunkReader{events: c.events}, nil
}

type chunkReader struct {
	catalogue.Reader
	events []byte
}

func (*chunkReader) Start() binlog.Position { return binlog.Position{File: "b.000001", Pos: 4} }
func (*chunkReader) Close() error           { return nil }

func (r *chunkReader) Next() (c stream.Chunk, err error) {
	if r.events == nil {
		return c, stream.ErrEnd
	}
	c, r.events = stream.Chunk{File: "b.000001", Pos: 4, Data: r.events}, nil
	return c, nil
}

// oneInsert returns a binlog with one row of four columns: a TINYINT with all bits set, a text, a
// NULL, and one that is not logged.
func oneInsert() oneChunk {
	event := func(kind binlog.EventType, body string) []byte {
		ev := append(make([]byte, binlog.HeaderSize+6+2), body...)
		binlog.Header{Type: kind, Length: uint32(len(ev))}.Put(ev)
		return ev
	}
	var w binlogtest.Writer
	all := w.TransactionOf(w.Begin(nil))
	xid := len(all) - binlog.HeaderSize - 8
	return oneChunk{events: bytes.Join([][]byte{
		all[:xid],
		event(binlog.TypeTableMap, "\x01d\x00\x01t\x00\x04\x01\x0f\x01\x01\x02\x20\x00\x0f"),
		event(binlog.TypeWriteRowsV1, "\x04\x07\x04\xff\x08<secret>"),
		all[xid:],
	}, nil)}
}

// TestConsoleRows: the page of a transaction shows the values, but only to those who may read data.
func TestConsoleRows(t *testing.T) {
	s := newServerWith(t, func(cfg *Config) {
		cfg.Binlog, cfg.ReadToken = oneInsert(), func() string { return readToken }
	})
	text := textOf(get(s, "/console/binlog/b.000001/4").Body.String())
	if want := "after -1 (255) <secret> NULL not logged"; !strings.Contains(text, want) {
		t.Errorf("the page lacks %q: %s", want, text)
	}
	looks := enter(t, s, code(t, s, readToken))
	for _, path := range []string{"/console/binlog/b.000001/4", "/api/v1/transactions/b.000001/4"} {
		if text := browse(s, "GET", path, "", looks).Body.String(); !strings.Contains(text, "d.t") ||
			strings.Contains(text, "secret") || strings.Contains(text, "BEGIN") {
			t.Errorf("%s with the read-only token: %s", path, text)
		}
	}
}

// finder records what it is asked to find.
type finder struct {
	exporter
	asked *stream.Target
}

func (f finder) Find(_ context.Context, t stream.Target) (stream.Place, error) {
	*f.asked = t
	return stream.Place{Position: binlog.Position{File: "b.000002", Pos: 9}}, nil
}

// TestConsoleFind: the search tells times, GTIDs and positions apart.
func TestConsoleFind(t *testing.T) {
	var asked stream.Target
	s := newServerWith(t, func(cfg *Config) { cfg.Binlog = finder{asked: &asked} })
	for text, want := range map[string]string{
		"2026-01-31 12:00:00": "time", "2026-01-31T12:00": "time", "2026-01-31T12:00:00+01:00": "time",
		"2026-01-31": "time", "0-1-100": "GTID", "3e11fa47-71ca-11e1-9e33-c80aa9429562:23": "GTID",
		"b.000001:157": "position",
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
}
