package mysqlctl

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"kingbus/internal/mysql/binlog"
	"kingbus/test/kit/scantest"
)

// goldenTransaction is a transaction that a real server has logged.
type goldenTransaction struct {
	head, events []byte // head is the start of its file
	types        []binlog.EventType
}

func goldenTransactions(t testing.TB, pattern string) (all []*goldenTransaction) {
	for _, g := range scantest.Goldens(t, pattern) {
		tx := &goldenTransaction{events: []byte(binlog.Magic)}
		first := tx
		for rest := g.Data[binlog.MagicSize:]; len(rest) > 0; {
			h, err := binlog.ParseHeader(rest)
			if err != nil {
				t.Fatal(err)
			}
			if h.Type == binlog.TypeGTID || h.Type == binlog.TypeGTIDTagged || h.Type == binlog.TypeMariaGTID {
				tx = &goldenTransaction{head: first.events}
				all = append(all, tx)
			}
			tx.events, tx.types = append(tx.events, rest[:h.Length]...), append(tx.types, h.Type)
			rest = rest[h.Length:]
		}
	}
	return all
}

func contentsOf(t *testing.T, parts ...[]byte) Contents {
	t.Helper()
	file := slices.Concat(parts...)
	c, err := ReadContents(bytes.NewReader(file))
	if err != nil || c.Size != len(file) {
		t.Fatalf("read %d of %d bytes: %v", c.Size, len(file), err)
	}
	return c
}

// TestContentsSessions finds the session in each kind of transaction, and refuses a torn one.
func TestContentsSessions(t *testing.T) {
	for _, tx := range slices.Concat(goldenTransactions(t, "97-*"), goldenTransactions(t, "maria118-*")) {
		once, twice := contentsOf(t, tx.head, tx.events), contentsOf(t, tx.head, tx.events, tx.events)
		if once.RepeatsSession || !twice.RepeatsSession {
			t.Fatalf("%v repeats a session alone: %v, twice: %v", tx.types, once.RepeatsSession, twice.RepeatsSession)
		}
		if _, err := ReadContents(bytes.NewReader(slices.Concat(tx.head, tx.events[:len(tx.events)-1]))); err == nil {
			t.Fatalf("%v is accepted without its last byte", tx.types)
		}
	}
	for _, name := range []string{"97-row", "maria118-row"} {
		all := goldenTransactions(t, name)
		i := slices.IndexFunc(all, withText("interleaved"))
		if contentsOf(t, all[i].head, all[i-1].events, all[i].events).RepeatsSession {
			t.Errorf("%s: two sessions count as one", name)
		}
	}
}

func withText(text string) func(*goldenTransaction) bool {
	return func(tx *goldenTransaction) bool { return bytes.Contains(tx.events, []byte(text)) }
}

func TestContentsStatements(t *testing.T) {
	withType := func(kind binlog.EventType) func(*goldenTransaction) bool {
		return func(tx *goldenTransaction) bool { return slices.Contains(tx.types, kind) }
	}
	for i, c := range []struct {
		file   string
		choose func(*goldenTransaction) bool
		want   string
	}{
		{"97-row", withText("three"), ""},
		{"97-row", withText(strings.Repeat("big", 50000)), ""},
		{"97-row", withText("SAVEPOINT `s2`"), ""},
		{"97-row", withText("FLUSH PRIVILEGES"), ""},
		{"97-row", withText("ALTER TABLE"), "ALTER"},
		{"97-xa", withType(binlog.TypeXAPrepare), "a statement"},
		{"97-statement", withText("RAND()"), "INSERT"},
		{"97-statement", withType(binlog.TypeExecuteLoadQuery), "an event of the type"},
		{"97-compressed", withType(binlog.TypeTransactionPayload), ""},
		{"maria118-compressed", withType(binlog.TypeMariaWriteRowsCompressedV1), ""},
		{"maria118-compressed", withType(binlog.TypeMariaQueryCompressed), "a statement of the type"},
	} {
		all := goldenTransactions(t, c.file)
		at := slices.IndexFunc(all, c.choose)
		if at < 0 {
			t.Errorf("case %d: %s has no such transaction", i, c.file)
			continue
		}
		got := contentsOf(t, all[at].head, all[at].events).Statement
		if (got == nil) != (c.want == "") || got != nil && !strings.Contains(got.Error(), c.want) {
			t.Errorf("case %d: the statement is %v, want %q", i, got, c.want)
		}
	}

	const fixed = 14 // with an empty name of the database
	long := append(make([]byte, binlog.HeaderSize+fixed), "ANALYZE TABLE t"+strings.Repeat(" ", binlog.MaxWhole)+"x"...)
	binlog.Header{Type: binlog.TypeQuery, Length: uint32(len(long))}.Put(long)
	if contentsOf(t, []byte(binlog.Magic), long).Statement == nil {
		t.Error("a statement counts as harmless by its start")
	}
}

func FuzzReadContents(f *testing.F) {
	for _, tx := range goldenTransactions(f, "*-compressed") {
		f.Add(slices.Concat(tx.head, tx.events))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		if c, err := ReadContents(iotest.HalfReader(bytes.NewReader(file))); err == nil && c.Size != len(file) {
			t.Errorf("read %d of %d bytes", c.Size, len(file))
		}
	})
}
