package upload

import (
	"bytes"
	"io"
	"testing"
	"testing/iotest"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/test/kit/binlogtest"
)

// kindsIn returns the kinds of the stops in some events. They must not depend on the size of the reads.
func kindsIn(t *testing.T, events []byte) string {
	var kinds [2]string
	for i, body := range []io.Reader{bytes.NewReader(events), iotest.OneByteReader(bytes.NewReader(events))} {
		got, err := io.ReadAll(&stopFinder{body: body, server: "8.4.2", store: func(all backups.Stops) error {
			kinds[i] = all[0].Kind
			return nil
		}})
		if err != nil || !bytes.Equal(got, events) {
			t.Fatalf("the bytes have changed: %v", err)
		}
	}
	if kinds[0] != kinds[1] {
		t.Errorf("got %q", kinds)
	}
	return kinds[0]
}

func TestStopFinder(t *testing.T) {
	for text, want := range map[string]string{
		"ALTER TABLE d.t IMPORT TABLESPACE":                       backups.StopImport,
		"/* app */ alter table t import partition p0 tablespace":  backups.StopImport,
		"SET STATEMENT a = 1 FOR ALTER TABLE t IMPORT TABLESPACE": backups.StopImport,
		"CREATE TABLE t (n INT) DATA DIRECTORY = '/mnt'":          backups.StopOutside,
		"CREATE TABLESPACE s ADD DATAFILE '/mnt/s.ibd'":           backups.StopOutside,
		"CREATE TABLESPACE s ADD DATAFILE 's.ibd'":                "",
		"ALTER TABLE t DISCARD TABLESPACE":                        "",
		"ALTER TABLE import TABLESPACE innodb_system":             "",
		"ALTER TABLE t CHANGE data directory TEXT":                "",
		"ALTER TABLE t COMMENT 'IMPORT TABLESPACE'":               "",
		"CREATE PROCEDURE p() ALTER TABLE t IMPORT TABLESPACE":    "",
	} {
		for _, c := range []binlog.Checksum{binlog.ChecksumNone, binlog.ChecksumCRC32} {
			w := binlogtest.Writer{Checksum: c}
			if got := kindsIn(t, w.Execute(w.Transaction(w.Begin(nil), 1000), text)); got != want {
				t.Errorf("%s: got %q, want %q", text, got, want)
			}
		}
	}
}

func FuzzStopFinder(f *testing.F) {
	var w binlogtest.Writer
	f.Add(w.LostEvents(w.Execute(w.Begin(nil), "ALTER TABLE t IMPORT TABLESPACE")))
	f.Fuzz(func(t *testing.T, events []byte) { kindsIn(t, events) })
}

// TestStopsAreStored has a stop in a finished file, and one in a later part of the open file.
func TestStopsAreStored(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newSource(t)
		s.file(1)
		s.append(s.w.LostEvents(nil))
		s.file(100)
		n := s.node("a", archive.Config{Store: newStore(t)})
		n.await(t)
		before := s.End()
		s.append(s.w.Execute(nil, "ALTER TABLE t IMPORT TABLESPACE"))
		n.await(t)
		got := backups.ParseStops(s.Settings().Values[formats.StopsKey])
		if len(got) != 2 || got[0].Kind != backups.StopIncident || !got[1].First.After(before) ||
			!s.End().After(got[1].Last) {
			t.Errorf("got %v", got)
		}
	})
}
