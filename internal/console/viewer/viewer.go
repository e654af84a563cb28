// Package viewer shows the binlog to people: the transactions with their tables, and the events of one
// transaction with their rows. It reads as much as a page can show, and says when it has left out the rest.
package viewer

import (
	"context"
	"errors"
	"time"

	"kingbus/internal/catalogue"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/scan"
	"kingbus/internal/stream"
)

// Binlog is where the events come from. catalogue.Catalogue implements it.
type Binlog interface {
	SeekPosition(file string, pos uint64) (catalogue.Reader, error)
}

// Limits of one answer.
const (
	// MaxTransactions is how many transactions List returns at most.
	MaxTransactions = 200
	// maxList is how many bytes of events List reads, apart from the first transaction.
	maxList = 32 << 20
	// maxOne is how many bytes of one transaction are read. What comes after that is not counted.
	maxOne = 16 << 20
	// maxTables is how many tables of a transaction are counted.
	maxTables = 200
	// maxWhole is how many bytes of an event are decoded.
	maxWhole = 1 << 20
	// maxEvents and maxRows limit what Events returns. maxValues limits its values and names of
	// columns: each needs about 60 bytes in a response, even without a text.
	maxEvents = 1000
	maxRows   = 500
	maxValues = 25_000
	// maxText limits the bytes of the texts in a response, with their escapes.
	maxText = 1 << 20
	// maxValue limits the text of one value or statement. After maxText, minValue does.
	maxValue = 4 << 10
	minValue = 32
	// tableSize is about the size of a Table in a response, without its names.
	tableSize = 100
)

// Transaction describes a transaction in the binlog.
type Transaction struct {
	// Position is where the transaction begins, and End where it ends.
	Position binlog.Position `json:"position"`
	End      binlog.Position `json:"end"`
	GTID     string          `json:"gtid,omitempty"`
	// Time is when the source wrote the first event, by its clock.
	Time time.Time `json:"time"`
	// Bytes is the size of the events.
	Bytes uint64 `json:"bytes"`
	// Tables has the changed tables, in the order of their first change.
	Tables []Table `json:"tables,omitempty"`
	// Statement is the first statement that is not BEGIN, for example a CREATE TABLE. It can contain data,
	// so a client with a read-only token does not get it.
	Statement string `json:"statement,omitempty"`
	// Partial is true if the transaction, or an event in it, is so large that not all of it was read. Tables
	// then counts only what was read.
	Partial bool `json:"partial,omitempty"`
}

// Table counts the changed rows of a table.
type Table struct {
	Schema   string `json:"schema"`
	Name     string `json:"name"`
	Inserted uint64 `json:"inserted,omitempty"`
	Updated  uint64 `json:"updated,omitempty"`
	Deleted  uint64 `json:"deleted,omitempty"`
}

// List returns the transactions from a position on, which must be a boundary: no transaction is open
// there. next is the position after the last of them. At the end of the binlog, there are none. If the time of
// ctx is over, List returns those that it has read.
// Errors: those of Binlog.SeekPosition.
func List(ctx context.Context, b Binlog, from binlog.Position, most int) (
	list []Transaction, next binlog.Position, err error,
) {
	w, err := open(ctx, b, from)
	if err != nil {
		return nil, from, err
	}
	defer func() { _ = w.r.Close() }() // always nil
	next = w.at
	read, text := uint64(0), 0
	for len(list) < most && (read < maxList && text < maxText || len(list) == 0) {
		t := Transaction{Position: w.at}
		err := w.transaction(func(e event) bool {
			t.add(&w.tables, e)
			return t.Bytes < maxOne || w.end.File == "" // without a known end, it has to be found
		})
		switch {
		case errors.Is(err, stream.ErrEnd):
			return list, next, nil
		case errors.Is(err, errStopped):
			t.Partial, t.End = true, w.end
			t.Bytes = t.End.Pos - t.Position.Pos
			if err := w.reopen(b, t.End); err != nil {
				return append(list, t), t.End, nil
			}
		case errors.Is(err, context.DeadlineExceeded) && len(list) > 0:
			return list, next, nil
		case err != nil:
			return list, next, err
		default:
			t.End, t.Partial = w.at, t.Partial || w.skipped
		}
		read += min(t.Bytes, maxOne)
		text += t.size()
		next = t.End
		if t.GTID != "" || len(t.Tables) > 0 || t.Statement != "" {
			list = append(list, t)
		}
	}
	return list, next, nil
}

// size returns about how many bytes the statement and the tables need in a response.
func (t *Transaction) size() int {
	n := escapedSize(t.Statement)
	for _, table := range t.Tables {
		n += tableSize + escapedSize(table.Schema) + escapedSize(table.Name)
	}
	return n
}

// add adds an event to the description of its transaction.
func (t *Transaction) add(tables *tables, e event) {
	if t.Bytes == 0 {
		t.Position = e.at // events between the transactions do not count
		t.Time = time.Unix(int64(e.header.Timestamp), 0).UTC()
	}
	if !e.packed {
		t.Bytes += uint64(e.header.Length)
	}
	if t.Bytes > maxOne && len(t.Tables) > 0 {
		t.Partial = true
		return
	}
	if id := gtidOf(e); id != "" {
		t.GTID = id
		return
	}
	if text := statementOf(e); text != "" && t.Statement == "" {
		t.Statement = short(scan.HideSecrets(text), maxValue)
	}
	t.Partial = t.Partial || len(e.data) < int(e.header.Length)
	change := rows.ChangeOf(e.header.Type)
	if change == "" {
		return
	}
	of := tables.of(e)
	if of == nil {
		return
	}
	i := 0
	for i < len(t.Tables) && (t.Tables[i].Schema != of.Schema || t.Tables[i].Name != of.Name) {
		i++
	}
	if i == maxTables {
		t.Partial = true
		return
	}
	if i == len(t.Tables) {
		t.Tables = append(t.Tables, Table{Schema: of.Schema, Name: of.Name})
	}
	n, _ := rows.Count(e.data, e.checksum, of) // what cannot be read is not counted
	switch change {
	case rows.Insert:
		t.Tables[i].Inserted += n
	case rows.Update:
		t.Tables[i].Updated += n
	case rows.Delete:
		t.Tables[i].Deleted += n
	}
}
