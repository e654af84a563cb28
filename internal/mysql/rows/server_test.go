package rows_test

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/rows"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/columntest"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/seed"
)

// server is a real server, whose binlog a test reads as it grows.
type server struct {
	*columntest.Generator
	t       *testing.T
	inst    *mysqltest.Instance
	c       *wire.Client
	mariaDB bool
	file    string
	offset  int64  // of the next event in file
	format  []byte // the first event of file
	// What the test has seen.
	tables, values, partial int
	types                   map[binlog.EventType]int
}

func startServer(t *testing.T, f mysqltest.Flavour) *server {
	s := &server{t: t, mariaDB: f.MariaDB(), offset: binlog.MagicSize, types: map[binlog.EventType]int{}}
	s.inst = mysqltest.Start(t, mysqltest.Options{Flavour: f})
	s.Generator = columntest.New(t, seed.Rand(t), s.inst)
	var err error
	s.c, err = wire.Dial(t.Context(), wire.ClientConfig{Network: "unix", Address: s.inst.Socket, User: "root"})
	s.check(err)
	t.Cleanup(func() { _ = s.c.Close() })
	s.query("SET NAMES utf8mb4, time_zone = '+00:00', sql_mode = '', binlog_format = ROW")
	s.query("CREATE DATABASE d")
	s.query("USE d")
	s.rotate()
	return s
}

// rotate begins a new binlog file.
func (s *server) rotate() {
	s.query("FLUSH BINARY LOGS")
	files := s.query("SHOW BINARY LOGS")
	s.file, s.offset = filepath.Join(s.inst.DataDir, string(files[len(files)-1][0])), binlog.MagicSize
}

func (s *server) query(sql string) [][][]byte {
	s.t.Helper()
	result, err := s.c.Query(s.t.Context(), sql)
	if err != nil {
		s.t.Fatalf("%.2000s: %v", sql, err)
	}
	return result.Rows
}

func (s *server) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *server) onOrOff() string { return columntest.Pick(s.Generator, "ON", "OFF") }

// image is a copy of a rows.Image.
type image struct {
	raw   []byte
	cells []rows.Cell
}

// changes has what the binlog says about one table.
type changes struct {
	tableMap []byte // without a checksum
	// logged has only what the event says, and defined also what the table's definition says.
	logged, defined *rows.Table
	images          []image
	assumed         int // how many images the table of WithoutFractions reads as the defined one does
}

// changes reads the binlog since the last call.
func (s *server) changes() (out changes) {
	var r rows.Reader
	s.events(func(h binlog.Header, ev []byte, c binlog.Checksum) {
		if h.Type == binlog.TypeTableMap && out.tableMap == nil {
			out.tableMap = slices.Clone(ev[:len(ev)-c.Size()])
			out.logged, out.defined = s.parseTable(ev, c), s.parseTable(ev, c)
			definition, err := schema.ReadColumns(s.t.Context(), s.c, out.logged.Schema, out.logged.Name)
			s.check(err)
			s.check(definition.Complete(out.defined))
		}
		if rows.ChangeOf(h.Type) == "" {
			return
		}
		out.assumed += sameImages(ev, c, out.logged.WithoutFractions(ev, c), out.defined)
		s.check(r.Reset(ev, c, out.defined))
		for r.Next() {
			if r.After.Cell(1).Partial {
				s.partial++
			}
			s.check(r.Resolve())
			for _, m := range []*rows.Image{&r.Before, &r.After} {
				if m.Raw != nil {
					out.images = append(out.images, copyImage(m, len(out.defined.Columns)))
				}
			}
		}
		s.check(r.Err())
	})
	return out
}

// sameImages returns how many images of an event have the same texts with two tables.
func sameImages(ev []byte, c binlog.Checksum, a, b *rows.Table) (n int) {
	var x, y rows.Reader
	count := func(p, q []rows.Value) {
		if p != nil &&
			slices.EqualFunc(p, q, func(v, w rows.Value) bool { return v.Text == w.Text && v.Null == w.Null }) {
			n++
		}
	}
	for ok := x.Reset(ev, c, a) == nil && y.Reset(ev, c, b) == nil; ok && x.Next() && y.Next(); {
		count(a.Values(&x.Before, 1<<28), b.Values(&y.Before, 1<<28))
		count(a.Values(&x.After, 1<<28), b.Values(&y.After, 1<<28))
	}
	return n
}

func (s *server) parseTable(ev []byte, c binlog.Checksum) *rows.Table {
	table, err := rows.ParseTable(ev, c, s.mariaDB)
	s.check(err)
	return table
}

func copyImage(m *rows.Image, columns int) image {
	out := image{raw: slices.Clone(m.Raw)}
	for i := range columns {
		cell := m.Cell(i)
		cell.Raw = slices.Clone(cell.Raw)
		out.cells = append(out.cells, cell)
	}
	return out
}

// events calls each with the new events in the binlog, and with those in compressed transactions.
func (s *server) events(each func(binlog.Header, []byte, binlog.Checksum)) {
	f, err := os.Open(s.file)
	s.check(err)
	defer f.Close()
	rest, err := io.ReadAll(io.NewSectionReader(f, s.offset, 1<<30))
	s.check(err)
	s.offset += int64(len(rest))
	var p binlog.PayloadReader
	defer p.Close()
	for len(rest) > 0 {
		h, err := binlog.ParseHeader(rest)
		s.check(err)
		ev := rest[:h.Length]
		rest = rest[h.Length:]
		s.types[h.Type]++
		if h.Type == binlog.TypeFormatDescription {
			s.format = ev
		}
		if h.Type != binlog.TypeTransactionPayload {
			each(h, ev, binlog.ChecksumCRC32)
			continue
		}
		s.check(p.Reset(bytes.NewReader(ev), binlog.ChecksumCRC32))
		for _, err := p.Next(); !errors.Is(err, io.EOF); _, err = p.Next() {
			s.check(err)
			inner, err := p.Whole(1 << 30)
			s.check(err)
			h, err = binlog.ParseHeader(inner)
			s.check(err)
			each(h, inner, binlog.ChecksumNone)
		}
	}
}

// insertImages inserts images with a BINLOG statement.
func (s *server) insertImages(of changes, images []image) {
	n := len(of.logged.Columns)
	insert := slices.Concat(of.tableMap[:binlog.HeaderSize+6], []byte{rows.FlagStatementEnd, 0, 2, 0, byte(n)},
		bytes.Repeat([]byte{0xff}, (n+7)/8))
	for _, m := range images {
		insert = append(insert, m.raw...)
	}
	seal := func(kind binlog.EventType, ev []byte) []byte {
		binlog.Header{Type: kind, ServerID: 1, Length: uint32(len(ev) + 4)}.Put(ev)
		return binary.LittleEndian.AppendUint32(ev, crc32.ChecksumIEEE(ev))
	}
	events := slices.Concat(seal(binlog.TypeTableMap, slices.Clone(of.tableMap)), seal(binlog.TypeWriteRows, insert))
	s.query("BINLOG '" + base64.StdEncoding.EncodeToString(s.format) + "'")
	s.query("SET gtid_next = AUTOMATIC")
	s.query("BEGIN")
	s.query("BINLOG '" + base64.StdEncoding.EncodeToString(events) + "'")
	s.query("COMMIT")
	s.query("SET sql_mode = ''") // BINLOG has changed it
}
