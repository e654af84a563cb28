package tablefilter

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"go.uber.org/goleak"

	"kingbus/internal/base/budget"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/rows"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/need"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const crc = binlog.ChecksumCRC32

var granted = NewGrants(
	[]lexer.TableName{{Schema: "shop"}, {Schema: "d", Table: "a"}, {Schema: "d", Table: "b"}}, false)

// received is an Output that keeps everything.
type received struct{ bytes.Buffer }

func (r *received) Begin(head []byte) error { return r.More(head) }
func (r *received) More(piece []byte) error {
	_, err := r.Write(piece)
	return err
}

// split returns the whole events at the beginning of data.
func split(data []byte) (events [][]byte) {
	for {
		h, err := binlog.ParseHeader(data)
		if err != nil || int(h.Length) > len(data) {
			return events
		}
		events, data = append(events, data[:h.Length]), data[h.Length:]
	}
}

// feed does what a dump does. Unless step is 0, long events arrive in pieces of that size.
func feed(f *Filter, data []byte, step int) error {
	for _, ev := range split(data) {
		n := len(ev)
		if step > 0 {
			n = min(n, binlog.MaxWhole)
		}
		pass, err := f.Event(ev[:n])
		if err == nil && pass {
			n, err = len(ev), f.cfg.Output.Begin(ev)
		}
		for ; err == nil && n < len(ev); n += step {
			err = f.More(ev[n:min(len(ev), n+step)])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

var mySQL = binlog.FormatDescription{ServerVersion: "9.7.4", Checksum: crc}

func run(cfg Config, format binlog.FormatDescription, data []byte, step int) ([]byte, error) {
	var out received
	cfg.Output = &out
	f := New(cfg)
	defer f.Close()
	f.Format(format)
	err := feed(f, data, step)
	return out.Bytes(), err
}

func event(t binlog.EventType, c binlog.Checksum, body ...[]byte) []byte {
	ev := slices.Concat(make([]byte, binlog.HeaderSize), slices.Concat(body...), make([]byte, c.Size()))
	binlog.Header{Type: t, Length: uint32(len(ev))}.Put(ev)
	if c == crc {
		binlog.UpdateChecksum(ev)
	}
	return ev
}

func noise(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

// statements returns events for words: "A" is the map of the table d.a, and "a" has its rows. With "+", the
// event is long, and with "." it ends the statement.
func statements(words string, c binlog.Checksum, long []byte) (data []byte) {
	for word := range strings.FieldsSeq(words) {
		name := strings.ToLower(word[:1])
		t, head := binlog.TypeWriteRows, []byte{name[0], 0, 0, 0, 0, 0, byte(strings.Count(word, ".")), 0}
		if name != word[:1] {
			t, head = binlog.TypeTableMap, append(head, "\x01d\x00\x01"+name+"\x00"...)
		}
		data = append(data, event(t, c, head, long[:len(long)*strings.Count(word, "+")])...)
	}
	return data
}

// packed returns a payload event.
func packed(t testing.TB, events []byte) []byte {
	t.Helper()
	z, err := zstd.NewWriter(nil,
		zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(1<<20), zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	w := binlogtest.Writer{Checksum: crc}
	ev := split(w.Compressed(nil, z.EncodeAll(events, nil), len(events)))[1]
	binary.LittleEndian.PutUint32(ev[13:], 0) // the position of all events here
	return ev
}

func TestRows(t *testing.T) {
	need.NoRace(t)
	long := noise(2 * binlog.MaxWhole)
	for in, out := range map[string]string{
		"A a a a.":          "A a a a.",
		"A B a+ b a+.":      "A B a+ b a+.",
		"H h h+ h.":         "",
		"A H h. B b.":       "B b.",
		"H A h a.":          "A a.",
		"A H B a h b h+ h.": "A B a b.",
		"A H a a+ h.":       "A a a+.",
		"A H a+ h a h.":     "A a+. A a.",
		"A+ H+ a h.":        "A+ a.",
		"A a H B b h.":      "A a B b.",
	} {
		plain, compressed := statements(in, crc, long), packed(t, statements(in, binlog.ChecksumNone, long))
		for _, step := range []int{0, 7, 50_000} {
			for name, data := range map[string][]byte{"plain": plain, "compressed": compressed} {
				got, err := run(Config{Grants: granted}, mySQL, slices.Concat(data, data), step)
				if want := statements(out+" "+out, crc, long); err != nil || !bytes.Equal(got, want) {
					t.Errorf("%s, %s, pieces of %d: got %d bytes, %v, want %s", in, name, step, len(got), err, out)
				}
			}
		}
	}
}

func TestRefusedEvents(t *testing.T) {
	for name, c := range map[string]struct {
		data []byte
		want error
	}{
		"begins after the map": {statements("a.", crc, nil), ErrNoMap},
		"map of another":       {statements("A a. a.", crc, nil), ErrNoMap},
		"LOAD DATA":            {event(binlog.TypeExecuteLoadQuery, crc), ErrStatement},
		"a piece of rows":      {event(binlog.TypeMariaPartialRowData, crc), ErrUnknown},
		"compressed":           {packed(t, statements("A a.", binlog.ChecksumNone, nil)), ErrPacked},
		"short":                {event(binlog.TypeWriteRows, crc), binlog.ErrMalformed},
	} {
		if _, err := run(Config{Grants: granted, ByPosition: true}, mySQL, c.data, 0); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

// counter is an Output that keeps nothing.
type counter int

func (c *counter) Begin(head []byte) error { return c.More(head) }
func (c *counter) More(piece []byte) error {
	*c += counter(len(piece))
	return nil
}

// TestMemory: events above 16 MB need no memory of their size, and the budget counts the decoder.
func TestMemory(t *testing.T) {
	need.NoRace(t)
	const words, size = "A H a+ h+.", 17 << 20
	long := noise(size)
	compressed := packed(t, statements(words, binlog.ChecksumNone, long))
	data := append(statements(words, crc, long), compressed...)
	var sent counter
	memory := budget.New(0)
	client := memory.Client()
	open := func() *Filter {
		f := New(Config{Grants: granted, Memory: client.Hold(budget.Dumps), Output: &sent})
		f.Format(mySQL)
		return f
	}
	var before, after runtime.MemStats
	f := open()
	runtime.ReadMemStats(&before)
	err := feed(f, data, 1<<20)
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; err != nil || sent/size != 2 || used > size/3 {
		t.Errorf("sent %d bytes, allocated %d, %v", sent, used, err)
	}
	if _, err := f.Event(compressed[:binlog.MaxWhole]); err != nil { // the client leaves inside the event
		t.Error(err)
	}
	f.Close()
	if used := memory.Status().ClientsUsed; used != 0 {
		t.Errorf("%d bytes after Close", used)
	}
	if err := client.Take(budget.Dumps, client.Available(budget.Dumps)-1<<20); err != nil {
		t.Fatal(err)
	}
	f = open()
	defer f.Close()
	if err := feed(f, compressed, 1<<20); !errors.As(err, new(*budget.ExceededError)) {
		t.Errorf("without memory: %v", err)
	}
}

func TestGrants(t *testing.T) {
	names := []lexer.TableName{{Schema: "Shop"}, {Schema: "app", Table: "Örders"}, {Schema: "a_%", Table: "t"}}
	for name, want := range map[string]string{ // with case, and without
		"Shop.x": "true true", "shop.x": "false true", "Shop2.x": "false false", "app.Örders": "true true",
		"APP.örders": "false true", "app.users": "false false", "app._Örders_gho": "true true",
		"app._Örders_new": "true true", "app.__Örders_new": "false false", "app._Örders_ghc": "false false",
		"a_%.t": "true true", "abc.t": "false false", ".": "false false",
	} {
		var n lexer.TableName
		n.Schema, n.Table, _ = strings.Cut(name, ".")
		if got := fmt.Sprint(NewGrants(names, false).Rows(n), NewGrants(names, true).Rows(n)); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

// FuzzFilter: the output has only whole events, and no rows but those of a granted table after its map.
func FuzzFilter(f *testing.F) {
	w := binlogtest.Writer{Checksum: crc}
	f.Add(statements("A H B a h b h.", crc, nil), false)
	f.Add(packed(f, statements("A H a h.", binlog.ChecksumNone, nil)), false)
	f.Add(w.Execute(w.Execute(nil, "CREATE TABLE t (a INT) CONNECTION='x'"), "CREATE USER u"), true)
	f.Add(w.Execute(w.Change(nil, "a", binlog.TypeUpdateRows, nil), "RENAME TABLE a TO x, x TO b"), false)
	f.Add(w.Execute(nil, "REPLACE mysql.t (a) SELECT ABS(1) FROM a WHERE b IN (1)"), false)
	f.Fuzz(func(t *testing.T, data []byte, byPosition bool) {
		input := bytes.Clone(data)
		memory := budget.New(0).Client().Hold(budget.Dumps)
		out, err := run(Config{Grants: granted, ByPosition: byPosition, Memory: memory}, mySQL, input, 0)
		events, mapped := split(out), map[uint64]bool{}
		if !bytes.Equal(input, data) || err == nil && len(slices.Concat(events...)) != len(out) {
			t.Fatal("the input has changed, or the output ends inside an event")
		}
		for _, ev := range events {
			switch kind := binlog.EventType(ev[4]); {
			case kind == binlog.TypeTableMap:
				table, err := rows.ParseTable(ev, crc, false)
				mapped[rows.TableID(ev)] = err != nil ||
					granted.Rows(lexer.TableName{Schema: table.Schema, Table: table.Name})
			case rows.ChangeOf(kind) != "" && !mapped[rows.TableID(ev)], kind == binlog.TypeRowsQuery,
				kind == binlog.TypeUserVar, kind == binlog.TypeTransactionPayload:
				t.Fatalf("the client gets %x", ev)
			}
		}
	})
}
