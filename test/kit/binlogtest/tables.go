package binlogtest

import (
	"encoding/binary"
	"slices"

	"kingbus/internal/mysql/binlog"
)

// Change appends a transaction that changes one row of a table in the schema d. The table has one LONGBLOB
// column. kind is the type of a rows event of version 2. All tables have the same id.
func (w *Writer) Change(dst []byte, table string, kind binlog.EventType, value []byte) []byte {
	return w.change(dst, table, kind, value, value)
}

// Update is Change for an update that gives the row another value.
func (w *Writer) Update(dst []byte, table string, before, after []byte) []byte {
	return w.change(dst, table, binlog.TypeUpdateRows, before, after)
}

// Replace appends a transaction in which one statement deletes a row of such a table, and inserts one. Both rows
// events have the flags.
func (w *Writer) Replace(dst []byte, table string, flags byte) []byte {
	const id, statementEnd, rest = "\x07\x00\x00\x00\x00\x00", 1, "\x00\x02\x00\x01\x01\x00\x00\x00\x00\x00"
	dst = w.tableMap(w.query(w.gtid(dst), "BEGIN"), table)
	dst = w.event(dst, binlog.TypeDeleteRows, 0, slices.Concat([]byte(id), []byte{flags}, []byte(rest)))
	dst = w.event(dst, binlog.TypeWriteRows, 0, slices.Concat([]byte(id), []byte{flags | statementEnd}, []byte(rest)))
	return w.event(dst, binlog.TypeXID, 0, make([]byte, 8))
}

const tableID = "\x07\x00\x00\x00\x00\x00\x01\x00" // with the flags

func (w *Writer) tableMap(dst []byte, table string) []byte {
	return w.event(dst, binlog.TypeTableMap, 0,
		slices.Concat([]byte(tableID+"\x01d\x00"), []byte{byte(len(table))}, []byte(table+"\x00\x01\xfc\x01\x04\x00")))
}

func (w *Writer) change(dst []byte, table string, kind binlog.EventType, value, after []byte) []byte {
	dst = w.tableMap(w.query(w.gtid(dst), "BEGIN"), table)
	image := func(v []byte) []byte {
		return append(binary.LittleEndian.AppendUint32([]byte{0}, uint32(len(v))), v...)
	}
	images := image(value)
	if kind == binlog.TypeUpdateRows {
		images = slices.Concat([]byte{1}, images, image(after))
	}
	dst = w.event(dst, kind, 0, append([]byte(tableID+"\x02\x00\x01\x01"), images...))
	return w.event(dst, binlog.TypeXID, 0, make([]byte, 8))
}

// Execute appends a transaction that consists of a statement, with d as the default database.
func (w *Writer) Execute(dst []byte, text string) []byte { return w.query(w.gtid(dst), text) }

// LostEvents appends an INCIDENT event.
func (w *Writer) LostEvents(dst []byte) []byte {
	return w.event(dst, binlog.TypeIncident, 0, []byte{1, 0, 0})
}
