package table

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"slices"
	"strconv"
	"strings"
	"sync"

	"kingbus/internal/mysql/lexer"
)

// The limits of one transaction, so that the commits of applications do not wait behind it.
const (
	batchBytes = 256 << 10
	batchRows  = 1000
)

// checksum identifies the rows of a table in any order. CHECKSUM TABLE would also depend on how they are stored.
type checksum struct{ rows, copied, withGenerated uint64 }

func (c *checksum) add(h hash.Hash, columns []column, row [][]byte) {
	var buf [sha256.Size]byte
	sum := func(generated bool) uint64 {
		for i, value := range row {
			if columns[i].generated == generated && !columns[i].mayDiffer && value != nil {
				h.Write(binary.BigEndian.AppendUint64(buf[:0], uint64(i)<<32|uint64(len(value))))
				h.Write(value)
			}
		}
		return binary.BigEndian.Uint64(h.Sum(buf[:0]))
	}
	h.Reset()
	c.rows++
	c.copied += sum(false)
	c.withGenerated += sum(true)
}

// versions returns a table reference that includes the history of a system-versioned table.
func (t *Table) versions(n lexer.TableName) string {
	if t.definition.Versioned {
		return n.Quoted() + " FOR SYSTEM_TIME ALL"
	}
	return n.Quoted()
}

// scan passes each row of the table or of its copy to f.
func (t *Table) scan(s *session, n lexer.TableName, f func(row [][]byte) error) (sum checksum) {
	if len(t.columns) == 0 {
		return sum
	}
	var list []string
	for _, c := range t.columns {
		list = append(list, c.read)
	}
	h := sha256.New()
	s.each("SELECT "+strings.Join(list, ", ")+" FROM "+t.versions(n)+" t", len(list), func(row [][]byte) error {
		sum.add(h, t.columns, row)
		return f(row)
	})
	return sum
}

// each passes each row of a query to f. Text stays in the character set of its column.
func (s *session) each(sql string, columns int, f func(row [][]byte) error) {
	s.exec("SET SESSION character_set_results = NULL, group_concat_max_len = 1073741824")
	if s.err == nil {
		s.err = s.c.Each(s.ctx, sql, func(row [][]byte) error {
			if len(row) != columns {
				return fmt.Errorf("the server answers with %d columns, not %d", len(row), columns)
			}
			return f(row)
		})
	}
	s.exec("SET SESSION character_set_results = utf8mb4, group_concat_max_len = DEFAULT")
}

// appendRow appends the values of a row for INSERT.
func (t *Table) appendRow(sql []byte, row [][]byte) []byte {
	separator := byte('(')
	for i, c := range t.columns {
		switch {
		case c.write == nil:
			continue
		case row[i] == nil:
			sql = append(append(sql, separator), "NULL"...)
		case c.document:
			sql, _ = appendJSON(append(sql, separator), row[i], row[i-1]) // see checkJSON
		default:
			sql = c.write(append(sql, separator), row[i])
		}
		separator = ','
	}
	return append(sql, ')')
}

// insert fills the temporary table, and returns the checksum of the original.
func (t *Table) insert(old, now *session, progress Progress) checksum {
	var names []string
	for _, c := range t.columns {
		if c.write != nil {
			names = append(names, c.name)
		}
	}
	head := "INSERT INTO " + t.temporary.Quoted() + " (" + strings.Join(names, ", ") + ") VALUES "
	limit, _ := strconv.Atoi(now.row("SELECT @@max_allowed_packet AS n")["n"]) // it is empty after an error
	limit -= len(head) + 2
	var batch, values []byte
	var sent, read uint64
	// The source inserts a batch while the next one is built. Only wait passes its error on to now.
	var inserting sync.WaitGroup
	inserter := *now
	wait := func() {
		inserting.Wait()
		now.err = inserter.err
		progress("copying "+t.Name, sent, t.Rows)
	}
	flush := func() {
		wait()
		if read > sent && now.err == nil {
			sql := head + string(batch[1:])
			inserting.Go(func() { inserter.exec(sql) })
			sent = read
		}
		batch = batch[:0]
	}
	sum := t.scan(old, t.from, func(row [][]byte) error {
		if refusesRow(now.err) { // an error would close the connection, which the next attempt needs
			return nil
		}
		if now.err != nil {
			return now.err
		}
		if values = t.appendRow(append(values[:0], ','), row); len(values) > limit {
			return fmt.Errorf("a row needs %d bytes: raise max_allowed_packet at the source", len(head)+len(values))
		}
		if read-sent == batchRows || len(batch)+len(values) > min(batchBytes, limit) {
			flush()
		}
		batch = append(batch, values...)
		read++
		return nil
	})
	if old.err == nil {
		flush()
	}
	wait()
	return sum
}

// copyRows fills the temporary table, reads it back, and compares it with the original.
func (p *Plan) copyRows(t *Table, old, now *session, progress Progress) error {
	var want checksum
	filled := false
	p.settleZone(t, now, func(zone string) bool {
		switch {
		case !now.c.MariaDB():
			if filled { // ALTER TABLE would change a TIMESTAMP in the hour that occurs twice
				now.setZone(p.zone)
				now.exec("DROP TABLE " + t.temporary.Quoted())
				t.define(now, t.create)
			}
			now.setZone(zone)
			want = t.insert(old, now, progress)
		case !filled:
			now.setZone(utc)
			want = t.insert(old, now, progress)
		}
		filled, now.err = true, cmp.Or(now.err, old.err)
		if now.c.MariaDB() && p.zoneMatters(t) {
			progress("building "+t.As+" in the time zone "+zone, 0, 0)
			t.rebuild(now, zone)
		}
		return t.compare(now, want, progress)
	})
	return now.err
}

// rebuild computes the generated columns and the indexes of the temporary table again, in a zone.
func (t *Table) rebuild(now *session, zone string) {
	now.setZone(zone)
	t.define(now, t.alter(append(slices.Clone(t.zoned.postponed), "FORCE", "ALGORITHM = COPY")...))
	if now.err == nil {
		t.zoned.postponed = nil
	}
}

// compare fails unless the temporary table has the copied values. It reports whether the stored generated columns
// are equal, too.
func (t *Table) compare(now *session, want checksum, progress Progress) bool {
	now.setZone(utc)
	var read uint64
	got := t.scan(now, t.temporary, func([][]byte) error {
		read++
		if read%batchRows == 0 {
			progress("comparing "+t.Name, read, t.Rows)
		}
		return nil
	})
	if now.err == nil && (got.rows != want.rows || got.copied != want.copied) {
		now.err = fmt.Errorf("the %d copied rows differ from the %d restored ones. `kingbus restore into` "+
			"restores a server with the exact rows", got.rows, want.rows)
	}
	return got == want
}
