package upload

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/scan"
)

// stopFinder passes binlog on, and finds the events that no replay gets past. It stores them before it returns
// io.EOF. So the archive never has such an event without the end of the restorable range.
type stopFinder struct {
	body   io.Reader
	server string // version of the source
	store  func(backups.Stops) error

	at    binlog.Position // of the present event
	head  []byte          // its beginning, if an earlier read has had that
	skip  uint64          // bytes before it
	found backups.Stops
}

// findingStops returns a stopFinder for bytes that begin with an event, or with their file.
func (t *term) findingStops(ctx context.Context, body io.Reader, file string, from uint64) io.Reader {
	at := binlog.Position{File: file, Pos: max(from, binlog.MagicSize)}
	return &stopFinder{
		body: body, server: t.Stream.Status().Source.Version, at: at, skip: at.Pos - from,
		store: func(found backups.Stops) error { return t.storeStops(ctx, found) },
	}
}

func (f *stopFinder) Read(p []byte) (int, error) {
	n, err := f.body.Read(p)
	for rest := p[:n]; len(rest) > 0; {
		rest = f.take(rest)
	}
	if errors.Is(err, io.EOF) && len(f.found) > 0 {
		err = cmp.Or(f.store(f.found), err)
	}
	return n, err
}

// take consumes some bytes, and returns the others. It copies only headers and statements.
func (f *stopFinder) take(b []byte) []byte {
	skipped := min(f.skip, uint64(len(b)))
	f.skip, b = f.skip-skipped, b[skipped:]
	fill := func(size int) bool {
		n := min(max(0, size-len(f.head)), len(b))
		f.head, b = append(f.head, b[:n]...), b[n:]
		return len(f.head) >= size
	}
	var h binlog.Header
	if !fill(binlog.HeaderSize) || h.Parse(f.head) != nil { // the archive refuses a file with such a header
		return nil
	}
	kind := ""
	switch h.Type {
	case binlog.TypeIncident:
		kind = backups.StopIncident
	case binlog.TypeQuery, binlog.TypeMariaQueryCompressed:
		if !fill(int(min(h.Length, binlog.MaxWhole))) {
			return nil
		}
		kind = f.judge(f.head)
	}
	if kind != "" {
		f.found = f.found.With(backups.Stop{
			Kind: kind, Time: time.Unix(int64(h.Timestamp), 0).UTC(), First: f.at, Last: f.at, Seen: time.Now().UTC(),
		})
	}
	f.at.Pos += uint64(h.Length)
	f.skip, f.head = uint64(h.Length)-uint64(len(f.head)), f.head[:0]
	return b
}

// judge returns the kind of stop that a statement is, or "".
func (f *stopFinder) judge(event []byte) string {
	q, err := binlog.ParseStatement(event, binlog.ChecksumNone)
	if err != nil || !scan.MayUseFiles(q.Text) {
		return ""
	}
	if binlog.VerifyChecksum(event) { // a part lacks the event that announces checksums
		q, _ = binlog.ParseStatement(event, binlog.ChecksumCRC32)
	}
	s := scan.StatementOf(&q, f.server)
	switch imports, places := s.UsesFiles(); {
	case imports:
		return backups.StopImport
	case places && !binlog.IsMariaDB(f.server): // its scratch server ignores DATA DIRECTORY
		return backups.StopOutside
	}
	return ""
}

func (t *term) storeStops(ctx context.Context, found backups.Stops) error {
	return meta.Decide(meta.Automatic(ctx), t.Stream, func(now meta.Settings) (map[string]json.RawMessage, error) {
		old := now.Values[formats.StopsKey]
		all := backups.ParseStops(old)
		for _, s := range found {
			all = all.With(s)
		}
		if value := meta.Encode(all); string(value) != string(old) {
			return map[string]json.RawMessage{formats.StopsKey: value}, nil
		}
		return nil, nil
	})
}
