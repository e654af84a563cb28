package rows

import "kingbus/internal/mysql/binlog"

// Change is what a rows event does to each of its rows.
type Change string

// Changes.
const (
	Insert Change = "insert"
	Update Change = "update"
	Delete Change = "delete"
)

// encoding says what the events of a type do, and how they are encoded.
type encoding struct {
	change     Change // "" for events without rows
	version    int
	compressed bool
}

var encodings = [256]encoding{
	binlog.TypeWriteRowsV1:                 {Insert, 1, false},
	binlog.TypeUpdateRowsV1:                {Update, 1, false},
	binlog.TypeDeleteRowsV1:                {Delete, 1, false},
	binlog.TypeWriteRows:                   {Insert, 2, false},
	binlog.TypeUpdateRows:                  {Update, 2, false},
	binlog.TypeDeleteRows:                  {Delete, 2, false},
	binlog.TypePartialUpdateRows:           {Update, 2, false},
	binlog.TypeMariaWriteRowsCompressedV1:  {Insert, 1, true},
	binlog.TypeMariaUpdateRowsCompressedV1: {Update, 1, true},
	binlog.TypeMariaDeleteRowsCompressedV1: {Delete, 1, true},
	binlog.TypeMariaWriteRowsCompressed:    {Insert, 2, true},
	binlog.TypeMariaUpdateRowsCompressed:   {Update, 2, true},
	binlog.TypeMariaDeleteRowsCompressed:   {Delete, 2, true},
}

// ChangeOf returns what the events of a type do to rows, or "" for events without rows.
func ChangeOf(t binlog.EventType) Change { return encodings[t].change }

// TableID returns the id of the table that a rows event changes. head is at least the event's header and
// its first 6 bytes.
func TableID(head []byte) uint64 {
	r := binlog.Reader{Rest: head[min(len(head), binlog.HeaderSize):]}
	return r.Uint(6)
}

// NoTable reports whether an id is that of a rows event that only ends its statement.
func NoTable(id uint64) bool { return id == 1<<24-1 || id == 1<<48-1 }

// Values decodes all cells of an image. It returns nil for the image that an insert or a delete lacks. After
// 16 MiB of text, the remaining values are Cut, because compressed columns can give a short row a huge text.
//
// shown is how many bytes of a text the caller needs. A longer string may lack its end, but it still has more
// than shown bytes.
func (t *Table) Values(m *Image, shown int) []Value {
	if len(m.places) == 0 {
		return nil
	}
	out, room := make([]Value, len(t.Columns)), 16<<20
	for i := range out {
		cell := m.Cell(i)
		if room < 0 && cell.Raw != nil {
			cell = Cell{Cut: true}
		}
		out[i] = t.Columns[i].shortValue(cell, shown)
		room -= len(out[i].Text)
	}
	return out
}

// Count reads an event to its end, and returns the number of its rows and Err. It decodes no value.
func (r *Reader) Count(ev []byte, c binlog.Checksum, t *Table) (n uint64, err error) {
	if err := r.Reset(ev, c, t); err != nil {
		return 0, err
	}
	for r.Next() {
		n++
	}
	return n, r.Err()
}

func has(bits []byte, n int) bool { return n>>3 < len(bits) && bits[n>>3]&(1<<(n&7)) != 0 }
