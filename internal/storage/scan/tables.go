package scan

import (
	"bytes"
	"fmt"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
)

const (
	// keptTables is about how many bytes the tables of earlier statements may need.
	keptTables = 4 << 20
	// maxTables limits the bytes for the tables of one statement.
	maxTables = 32 << 20
	// columnSize is about the size of a rows.Column, in bytes.
	columnSize = 160
)

// tables remembers TABLE_MAP events. Each statement repeats them, and parsing one takes longer than
// reading a small transaction.
type tables struct {
	byID map[uint64]table
	size int
	last uint64 // number of the last TABLE_MAP event in its transaction
}

type table struct {
	parsed *rows.Table
	event  []byte
	body   []byte // event without header and checksum
}

// note remembers the TABLE_MAP event e, and sets its table. index is its number in the transaction.
func (t *tables) note(e *Event, index uint64, mariaDB bool) error {
	if t.byID == nil || t.size > keptTables && index != t.last+1 { // a new statement begins
		t.byID, t.size = map[uint64]table{}, 0
	}
	t.last = index
	id, end := rows.TableID(e.Data), max(binlog.HeaderSize, len(e.Data)-e.Checksum.Size())
	known, ok := t.byID[id]
	if !ok || len(known.event) != len(e.Data) || !bytes.Equal(known.body, e.Data[binlog.HeaderSize:end]) {
		parsed, err := rows.ParseTable(e.Data, e.Checksum, mariaDB)
		if err != nil {
			return err
		}
		if t.size += 2*len(e.Data) + columnSize*(1+len(parsed.Columns)); t.size > maxTables {
			return fmt.Errorf(
				"%w: the tables of one statement need more than %d bytes",
				binlog.ErrUnsupported,
				maxTables,
			)
		}
		event := bytes.Clone(e.Data)
		known = table{parsed, event, event[binlog.HeaderSize:end]}
		t.byID[id] = known
	}
	e.Table, e.TableMap = known.parsed, known.event
	return nil
}

// find sets the table of the rows event e.
func (t *tables) find(e *Event) error {
	id := rows.TableID(e.Data)
	known, ok := t.byID[id]
	switch {
	case ok:
		e.Table, e.TableMap = known.parsed, known.event
	case rows.NoTable(id):
		e.Change = ""
	default:
		return fmt.Errorf("%w: rows of the table %d, without its TABLE_MAP event", binlog.ErrMalformed, id)
	}
	return nil
}
