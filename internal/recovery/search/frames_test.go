package search

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/recovery/restore/standalone"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/catalogue"
	"kingbus/test/kit/archivetest"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/historytest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/scantest"
	"kingbus/test/kit/seed"
)

// defineBlobs defines the tables of binlogtest.Writer.Change. Changes of parent cascade to child.
func defineBlobs(_ context.Context, database, name string) (*schema.Table, error) {
	t := &schema.Table{
		Schema: database, Name: name, Columns: []schema.Column{{Name: "v", DataType: "longblob", Type: "longblob"}},
	}
	switch name {
	case "child":
		t.Parents = []schema.ForeignKey{
			{
				Name: "fk", ParentSchema: "d", ParentTable: "parent", ParentColumns: []string{"v"},
				OnDelete: "CASCADE", OnUpdate: "CASCADE",
			},
		}
	case "parnet", "emptyy":
		return nil, schema.ErrNotFound
	}
	return t, nil
}

// output returns all lines of all pages of a search, without the progress.
func output(t *testing.T, b Binlog, req Request) string {
	t.Helper()
	var out strings.Builder
	for first := true; first || req.Before != nil; first = false {
		err := (&Searcher{Binlog: b, Define: defineBlobs}).Run(t.Context(), req, true, func(l Line) error {
			if l.Done != nil {
				req.Before = l.Done.Next
				l.Done.Since, l.Done.Until = time.Time{}, time.Time{} // the frames of scantest have no times
			}
			if l.Progress != nil {
				return nil
			}
			return json.NewEncoder(&out).Encode(l)
		})
		if err != nil {
			t.Fatalf("%+v: %v", req, err)
		}
	}
	return out.String()
}

// compareFrames runs searches with and without frames of a size, and returns their output.
func compareFrames(t *testing.T, files [][]byte, size int, requests ...Request) (all string) {
	t.Helper()
	plain, framed := &scantest.Binlog{Files: files}, &scantest.Binlog{Files: files, Frame: size}
	for _, req := range requests {
		got, want := output(t, framed, req), output(t, plain, req)
		if got != want || framed.Open != 0 {
			t.Fatalf("%+v, frames of %d, %d open:\n%.6000s\nwant\n%.6000s", req, size, framed.Open, got, want)
		}
		all += got
	}
	if size == 1 && framed.Read >= plain.Read {
		t.Errorf("the searches have read %d bytes with frames, and %d without", framed.Read, plain.Read)
	}
	return all
}

// requestsFor returns searches with each kind of filter for some tables.
func requestsFor(tables ...string) (list []Request) {
	for _, table := range tables {
		for _, f := range []Filter{
			{}, {Kinds: []string{"delete"}}, {Kinds: []string{"update"}}, {Kinds: []string{"insert,ddl"}},
			{Statement: "DROP%"}, {Statement: "%"}, {Where: []string{"v=a"}},
		} {
			f.Tables = strings.Fields(table)
			list = append(list, Request{Filter: f, Rows: 1})
		}
	}
	return list
}

// TestFramesOfServers: lists of tables change no line of a search in the files of real servers.
func TestFramesOfServers(t *testing.T) {
	need.RaceInSoak(t)
	for _, g := range scantest.Goldens(t, "*") {
		t.Run(g.Name, func(t *testing.T) {
			files := [][]byte{g.Data, new(binlogtest.Writer).Begin([]byte(binlog.Magic))}
			compareFrames(t, files, 1, requestsFor("", "T", "parnet")...)
		})
	}
}

// TestFrames does the same for random files, which have the causes of the notes about tables.
func TestFrames(t *testing.T) {
	need.RaceInSoak(t)
	random := seed.Rand(t)
	tables := []string{"busy", "busy", "busy", "parent", "Rare", "rare", "ÜBEL"}
	kinds := []binlog.EventType{binlog.TypeWriteRows, binlog.TypeUpdateRows, binlog.TypeDeleteRows}
	statements := []string{
		"TRUNCATE rare", "ALTER TABLE RARE RENAME COLUMN w TO v", "/* x */ DROP TABLE `busy`, d.übel",
		"CREATE TABLE empty (v INT)", "RENAME TABLE x TO rare", "DROP DATABASE other", "DROP DATABASE D",
		"DELETE FROM busy", "GRANT ALL ON *.* TO x", "FLUSH TABLES", "ALTER TABLE 'not understood'",
	}
	requests := append(requestsFor("", "d.rare", "übel", "d.child", "d.parnet", "emptyy", "other.*"),
		Request{Filter: Filter{Tables: []string{"rare"}}, Rows: 1, Limit: 3},
		Request{Filter: Filter{Tables: []string{"rare"}}, GTIDs: []string{gtid.UUID{1}.String() + ":3-9"}})
	var all string
	for round := range 2 * len(statements) {
		w := binlogtest.Writer{UUID: gtid.UUID{1}, Time: 1}
		files := make([][]byte, 4)
		for i := range files {
			data := w.Begin([]byte(binlog.Magic))
			for n := range (3 - i) * 8 {
				data = w.Change(data, tables[random.IntN(len(tables))], kinds[random.IntN(len(kinds))], []byte("a"))
				if i == 1 && n == 5 {
					data = w.Execute(data, statements[round/2])
				} else if n == 20 && round < 2 {
					data = w.LostEvents(data)
				}
			}
			files[i] = data
		}
		all += compareFrames(t, files, 1+round%2*random.IntN(1500), requests...)
	}
	for _, code := range []string{NoteCascade, NoteNoTable, NoteRemoved, NoteNoRows, NoteGap, NoteNumbers} {
		if !strings.Contains(all, `"code":"`+code+`"`) {
			t.Errorf("no search has the note %s", code)
		}
	}
}

// TestFramesWithManyTables: a file has more tables than its lists can name.
func TestFramesWithManyTables(t *testing.T) {
	w := binlogtest.Writer{UUID: gtid.UUID{1}, Time: 1}
	data := w.Begin([]byte(binlog.Magic))
	for i := range 10_000 {
		data = w.Change(data, fmt.Sprint("t", i%9000), binlog.TypeWriteRows, nil)
	}
	req := Request{Filter: Filter{Tables: []string{"t5,t8191,t8999"}}}
	out := compareFrames(t, [][]byte{data, w.Begin([]byte(binlog.Magic))}, 50<<10, req)
	if !strings.Contains(out, `"matches":4`) {
		t.Error(out)
	}
}

// unlisted is an archive whose files have no lists of tables.
type unlisted struct{ Binlog }

func (unlisted) Frames(context.Context, string) []catalogue.Frame { return nil }

// TestArchiveCost: a search fetches one of the five frames of an archive, although it needs all later DDL.
func TestArchiveCost(t *testing.T) {
	need.RaceInSoak(t)
	historytest.InBubble(t, testArchiveCost)
}

func testArchiveCost(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	key, err := age.GenerateX25519Identity()
	must(err)
	bucket := &archivetest.Counting{Store: store.Folder(t.TempDir())}
	a := archive.New(archive.Config{
		Store: bucket, Compression: archive.Zstd, Identities: []age.Identity{key},
		Recipients: []age.Recipient{key.Recipient()},
	})
	_, err = a.Claim(t.Context(), archive.Owner{ServerID: 9, ServerUUID: gtid.UUID{9}.String()})
	must(err)
	const stored = 1 << 20 // bytes of a frame that cannot be compressed
	value := make([]byte, 16<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value[:stored]) // never fails
	w := historytest.NewWriter(t)
	var after binlog.Position
	for i, frames := range []int{4, 1, 0} {
		data := w.Begin([]byte(binlog.Magic))
		for k := range frames {
			if k == 1 {
				data = w.Change(data, "rare", binlog.TypeWriteRows, []byte("a"))
				after = binlog.Position{File: scantest.Name(i), Pos: w.Pos}
			}
			data = w.Change(w.Execute(data, "TRUNCATE busy"), "busy", binlog.TypeWriteRows, value)
		}
		_, err = archivetest.PutFile(t.Context(), a, archive.Writer{Generation: 1}, scantest.Name(i), time.Now(),
			archive.Source{UUID: w.UUID.String()}, bytes.NewReader(data))
		must(err)
	}
	b, err := standalone.OpenBinlog(t.Context(), standalone.Config{
		Archive:  func(context.Context, func(store.Store) store.Store) (*archive.Archive, error) { return a, nil },
		Progress: func(string, uint64, uint64) {},
	})
	must(err)
	defer func() { must(b.Close()) }()
	bucket.Take()

	// To find Before, the second search fetches the file's first frame. The cache has the match by then.
	rare := Filter{Tables: []string{"rare"}}
	requests := []Request{{Filter: rare, Rows: 1}, {Filter: rare, Rows: 1, Before: &after}}
	var got []string
	for _, req := range requests {
		got = append(got, output(t, b.Catalogue, req))
		time.Sleep(time.Minute) // for any fetch that reads ahead
		if cost := bucket.Take(); cost.Bytes > stored*3/2 {
			t.Errorf("%+v costs %+v, and a frame has %d bytes", req, cost, stored)
		}
	}
	for i, req := range requests {
		if want := output(t, unlisted{b.Catalogue}, req); got[i] != want || !strings.Contains(want, `"v"`) {
			t.Errorf("%s\nwant\n%s", got[i], want)
		}
	}
}
