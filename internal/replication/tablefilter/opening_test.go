package tablefilter

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/test/kit/binlogtest"
)

// TestRefusedWhole: a client gets nothing of a transaction that is refused before its first granted row.
func TestRefusedWhole(t *testing.T) {
	w := binlogtest.Writer{Checksum: crc}
	before := w.Change(nil, "a", binlog.TypeWriteRows, nil)
	begin, insert := w.Execute(nil, "BEGIN"), split(w.Execute(nil, "INSERT INTO h VALUES (1)"))[1]
	for name, refused := range map[string][]byte{
		"DDL":               w.Execute(nil, "RENAME TABLE h TO a"),
		"DML":               slices.Concat(begin, insert),
		"XA":                slices.Concat(w.Execute(nil, "XA START X'61',X'',1"), insert),
		"after hidden rows": slices.Concat(begin, statements("H h.", crc, nil), insert),
	} {
		got, err := run(Config{Grants: granted}, mySQL, slices.Concat(before, refused), 0)
		if !errors.As(err, new(Refusal)) || !bytes.Equal(got, before) {
			t.Errorf("%s: got %d events, want %d: %v", name, len(split(got)), len(split(before)), err)
		}
	}
}
