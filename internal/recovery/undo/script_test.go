package undo

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/budget"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/schema"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/recovery/search"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/mysqltest"
	needs "kingbus/test/kit/need"
	"kingbus/test/kit/scantest"
)

var (
	update    = flag.Bool("update", false, "write the golden scripts again")
	recordNew = flag.Bool("record", false, "let TestRealScript replace the input of the golden scripts")
)

const (
	shopTables = `CREATE DATABASE shop; USE shop;
		CREATE TABLE orders (id INT PRIMARY KEY, code VARCHAR(9) UNIQUE);
		CREATE TABLE items (id INT PRIMARY KEY, o INT, FOREIGN KEY (o) REFERENCES orders (id));
		CREATE TABLE prices (id INT PRIMARY KEY, price INT, stock INT, at TIMESTAMP NULL ON UPDATE NOW());
		CREATE TABLE numbers (id INT PRIMARY KEY); CREATE TABLE words (id VARCHAR(9) PRIMARY KEY);
		INSERT INTO orders VALUES (1, 'a'), (2, 'b'); INSERT INTO items VALUES (11, 1), (21, 2);
		INSERT INTO prices (id, price, stock) VALUES (1, 10, 5), (2, 20, 5), (3, 30, 5);
		INSERT INTO numbers WITH RECURSIVE s (i) AS (SELECT 1 UNION SELECT i + 1 FROM s WHERE i < 64) SELECT i FROM s;
		INSERT INTO words SELECT id FROM numbers; FLUSH BINARY LOGS`
	shopMistake = `USE shop; DELETE FROM numbers; DELETE FROM words; UPDATE prices SET price = 0;
		BEGIN; DELETE FROM items; DELETE FROM orders; INSERT INTO orders VALUES (3, 'c'); COMMIT`
	recordingFile = "testdata/shop.json"
)

// recording has the binlog of shopMistake, and the definitions of its tables.
type recording struct {
	Binlog []byte
	Tables map[string]*schema.Table
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func recorded(t *testing.T) (r recording) {
	data, err := os.ReadFile(recordingFile)
	must(t, err)
	must(t, json.Unmarshal(data, &r))
	return r
}

// stoppedClock gives the events of all scripts the same time.
type stoppedClock struct{ *scantest.Binlog }

func (stoppedClock) Timestamp(stream.When) (at, now time.Time) {
	now = time.Unix(1_800_000_000, 0)
	return now, now
}

// undo returns the script for all changes of some tables. The plan's warnings follow as comments.
func (r recording) undo(t *testing.T, tables string, req Request) (string, error) {
	b := stoppedClock{&scantest.Binlog{Files: [][]byte{r.Binlog}}}
	s := &search.Searcher{Binlog: b, Memory: budget.New(1 << 30)}
	s.Define = func(_ context.Context, _, name string) (*schema.Table, error) {
		if r.Tables[name] == nil {
			return nil, schema.ErrNotFound
		}
		return r.Tables[name], nil
	}
	u := Undoer{Search: s, Dir: t.TempDir(), Room: func() error { return nil }}
	u.Define = func(ctx context.Context, _ Account, database, name string) (*schema.Table, error) {
		return s.Define(ctx, database, name)
	}
	var text strings.Builder
	req.Tables = []string{tables}
	err := u.Run(t.Context(), req, func(l Line) error {
		text.WriteString(l.Script)
		if l.Plan != nil {
			for _, warning := range l.Plan.Warnings {
				fmt.Fprintln(&text, "-- warning:", warning)
			}
		}
		return nil
	})
	return text.String(), err
}

// TestRealScript runs a script in batches, after other writes have made conflicts.
func TestRealScript(t *testing.T) {
	needs.NoRace(t)
	needs.Smoke(t)
	ctx, db := t.Context(), mysqltest.Start(t, mysqltest.Options{Own: true})
	must(t, db.Exec(ctx, shopTables))
	must(t, db.Exec(ctx, shopMistake))
	files, err := db.BinlogFiles(ctx)
	must(t, err)
	r := recording{Tables: map[string]*schema.Table{}}
	r.Binlog, err = os.ReadFile(filepath.Join(db.DataDir, files[len(files)-1].Name))
	must(t, err)
	c, err := wire.Dial(ctx, wire.ClientConfig{Network: "unix", Address: db.Socket, User: "root"})
	must(t, err)
	defer c.Close()
	for _, name := range []string{"orders", "items", "prices", "numbers", "words"} {
		r.Tables[name], err = schema.Read(ctx, c, "shop", name)
		must(t, err)
	}
	if *recordNew {
		data, err := json.Marshal(r)
		must(t, err)
		must(t, os.WriteFile(recordingFile, data, 0o644))
	}
	text, err := r.undo(t, "shop.*", Request{Batch: 100})
	must(t, err)
	must(t, db.Exec(ctx, `USE shop; INSERT INTO orders VALUES (1, 'new'); INSERT INTO items VALUES (31, 3);
		UPDATE prices SET price = 7 WHERE id = 1; UPDATE prices SET stock = 4 WHERE id = 2;
		INSERT INTO words VALUES ('9')`))
	client := db.Tool(ctx, "mysql", "--socket", db.Socket, "--user", "root")
	client.Stdin = strings.NewReader(text)
	out, err := client.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "131 row changes are undone, and 5 are left out") {
		t.Errorf("%v: %s", err, out)
	}
	for query, want := range map[string]string{
		"* FROM orders ORDER BY id": "[[1 new] [2 b] [3 c]]", "* FROM items ORDER BY id": "[[21 2] [31 3]]",
		"price, stock, at IS NULL FROM prices ORDER BY id": "[[7 5 0] [20 4 0] [30 5 1]]",
		"COUNT(*) FROM numbers JOIN words USING (id)":      "[[64]]",
	} {
		if got, err := db.Query(ctx, "USE shop; SELECT "+query); err != nil || fmt.Sprint(got) != want {
			t.Errorf("%s: got %v and %v, want %s", query, got, err, want)
		}
	}
}

// random matches what differs in each script: the variables of tokens, and the name of its progress.
var random = regexp.MustCompile(`@kingbus_[0-9a-f]{8,16}\b|'[A-Z2-7]{26}'`)

// TestGoldenScripts shows what a change does to the scripts.
func TestGoldenScripts(t *testing.T) {
	for _, c := range []struct {
		name, tables string
		req          Request
	}{
		{"all-or-nothing", "orders,items", Request{}},
		{"skip-changed", "orders,items", Request{SkipChanged: true}},
		{"batch", "orders,items", Request{Batch: 3}},
		{"by-column", "prices", Request{SkipChanged: true}},
		{"plain-sql", "orders,items,prices", Request{SkipChanged: true, PlainSQL: true}},
		{"stretch", "numbers", Request{SkipChanged: true}},
	} {
		got, err := recorded(t).undo(t, c.tables, c.req)
		must(t, err)
		var seen []string
		got = random.ReplaceAllStringFunc(got, func(text string) string {
			if !slices.Contains(seen, text) {
				seen = append(seen, text)
			}
			return fmt.Sprintf("<random %d>", slices.Index(seen, text))
		})
		path := filepath.Join("testdata", c.name+".golden")
		if *update {
			must(t, os.WriteFile(path, []byte(got), 0o644))
		}
		want, err := os.ReadFile(path)
		must(t, err)
		if got != string(want) {
			t.Errorf("%s differs: run the test with -update, and read `git diff --word-diff`", path)
		}
	}
}

// TestOneRoundForTextKeys: only the server knows whether two texts are the same key, so a shortcut has only the
// rows of one round. It replaces the round's own statement for all rows.
func TestOneRoundForTextKeys(t *testing.T) {
	shortcut := regexp.MustCompile(`@kingbus_rows = (\d+) OR NOT \(@kingbus_all\)`)
	for table, want := range map[string]string{"numbers": "64", "words": "63"} {
		text, err := recorded(t).undo(t, table, Request{SkipChanged: true})
		must(t, err)
		if got := shortcut.FindAllStringSubmatch(text, -1); len(got) != 1 || got[0][1] != want {
			t.Errorf("%s has the shortcuts %q, want one for %s rows", table, got, want)
		}
		if n := strings.Count(text, `BINLOG "`); table == "words" && n != 1+64 {
			t.Errorf("%s has %d BINLOG statements, want the shortcut and one for each row", table, n)
		}
	}
}

func TestMigrationIsRefused(t *testing.T) {
	for want, change := range map[string]func(*schema.Table){
		"is copying":     func(d *schema.Table) { d.Triggers = []schema.Trigger{{Name: "pt_osc_shop_prices_upd"}} },
		"may be copying": func(d *schema.Table) { d.TriggersKnown, d.Copies = false, []string{"_prices_new"} },
	} {
		r := recorded(t)
		change(r.Tables["prices"])
		_, err := r.undo(t, "prices", Request{})
		if !errors.As(err, new(*Offer)) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestNewTableKeepsEncryption(t *testing.T) {
	r := recorded(t)
	r.Tables["prices"].Encryption, r.Tables["words"] = " ENCRYPTION='Y'", nil
	for table, want := range map[string]string{
		"prices": "InnoDB ENCRYPTION='Y';", "numbers": "InnoDB;", "words": "unknown whether shop.words was encrypted",
	} {
		if text, err := r.undo(t, table, Request{NewTable: true}); err != nil || !strings.Contains(text, want) {
			t.Errorf("%s: %v; the script lacks %q:\n%s", table, err, want, text)
		}
	}
}

func TestNewTableOfReplacedTable(t *testing.T) {
	r := recorded(t)
	w := binlogtest.Writer{UUID: gtid.UUID{1}, Checksum: binlog.ChecksumCRC32, Pos: uint64(len(r.Binlog))}
	r.Binlog = w.Execute(r.Binlog, "RENAME TABLE shop.numbers TO shop.old, shop.plain TO shop.numbers")
	for table, want := range map[string]bool{"numbers": true, "prices": false} {
		rows := search.Filter{Kinds: []string{"update", "delete"}}
		text, err := r.undo(t, table, Request{NewTable: true, Filter: rows})
		if got := strings.Contains(text, "was encrypted"); err != nil || got != want {
			t.Errorf("%s has a warning: %t, %v", table, got, err)
		}
	}
}
