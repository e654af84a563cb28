package binlog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/need"
)

// TestGolden checks the files that real servers wrote, see testdata/README.md.
func TestGolden(t *testing.T) {
	need.NoRace(t)
	for _, g := range goldens(t) {
		t.Run(g.name, func(t *testing.T) { checkGolden(t, g) })
	}
}

// checkGolden reads a binlog file and compares every event with the server's description of it.
func checkGolden(t *testing.T, g *golden) {
	if !bytes.HasPrefix(g.file, []byte(Magic)) {
		t.Fatalf("magic %x", g.file[:MagicSize])
	}
	maria := strings.HasPrefix(g.name, "maria")
	rows := g.events
	var tr Tracker
	var ends []uint64
	var open openTransaction
	pos := uint64(MagicSize)
	for int(pos) < len(g.file) {
		h, err := ParseHeader(g.file[pos:])
		if err != nil {
			t.Fatalf("at %d: %v", pos, err)
		}
		ev := g.file[pos : pos+uint64(h.Length)]
		end := pos + uint64(h.Length)
		if len(rows) == 0 {
			t.Fatalf("at %d: a %s event, but no row of SHOW BINLOG EVENTS is left", pos, h.Type)
		}
		row := rows[0]
		rows = rows[1:]
		got := []string{fmt.Sprint(pos), h.Type.String(), fmt.Sprint(h.ServerID), fmt.Sprint(h.LogPos)}
		if !slices.Equal(got, row[:4]) {
			t.Fatalf("event %v, SHOW BINLOG EVENTS: %v", got, row)
		}
		// MariaDB 11 writes 0 within transactions.
		if uint64(h.LogPos) != end && !(maria && h.LogPos == 0) {
			t.Errorf("at %d: LogPos %d, want %d", pos, h.LogPos, end)
		}

		if h.Type == TypeTransactionPayload {
			c, _ := tr.Checksum()
			rows = rows[checkPayload(t, ev, c, end, rows):]
		}

		before := tr
		e := checkNext(t, &tr, ev)
		checkEvent(t, &tr, ev, row[4])
		c, _ := tr.Checksum()
		if got := Info(ev, c); !strings.HasPrefix(got, strings.TrimSuffix(row[4], "...")) {
			t.Errorf("at %d: info of %s: %q, the server says %q", pos, h.Type, got, row[4])
		}
		checkChecksum(t, ev, c)

		open.check(t, g.name, row, end, e)
		if e.Ended {
			ends = append(ends, end)
		}
		if boundary := e.Ended || !before.InTransaction() && !e.Began; e.Boundary != boundary ||
			e.Boundary == tr.InTransaction() {
			t.Errorf("at %d: %+v after %+v", pos, e, before)
		}
		pos = end
	}
	if len(rows) != 0 {
		t.Errorf("%d rows left: %v", len(rows), rows[0])
	}
	if tr.InTransaction() {
		t.Errorf("a transaction is open at the end: %+v", tr)
	}
	checkEnds(t, g, ends)
}

// checkNext passes an event to the tracker. The first bytes of the event must have the same effect
// as the whole event.
func checkNext(t *testing.T, tr *Tracker, ev []byte) Effect {
	t.Helper()
	again := *tr
	e, err := tr.Next(ev[:min(len(ev), MaxWhole)])
	if err != nil {
		t.Fatalf("%x: %v", ev[:min(len(ev), 200)], err)
	}
	if whole, err := again.Next(ev); err != nil || whole != e || again != *tr {
		t.Errorf("the effect of the whole event is %+v, %v, and of its first bytes %+v", whole, err, e)
	}
	checkState(t, tr)
	return e
}

// openTransaction is the server's description of the open transaction.
type openTransaction struct {
	gtid  string // as printed by SHOW BINLOG EVENTS
	began uint64
}

// check compares the effect of an event with its row of SHOW BINLOG EVENTS. The event ends at end
// in the file of the golden name.
func (o *openTransaction) check(t *testing.T, name string, row []string, end uint64, e Effect) {
	t.Helper()
	maria := strings.HasPrefix(name, "maria")
	pos := end - uint64(e.Header.Length)
	if e.Header.Type.IsGTID() {
		o.gtid = strings.Trim(strings.TrimPrefix(row[4], "SET @@SESSION.GTID_NEXT= "), "'")
		if !e.Began {
			t.Errorf("at %d: %s began no transaction", pos, row[4])
		}
	}
	if e.Header.Type == TypeMariaGTID { // "BEGIN GTID 0-1-5", "XA START X'78',X'',1 GTID 0-1-5 cid=4"
		_, o.gtid, _ = strings.Cut(row[4], "GTID ")
		o.gtid, _, _ = strings.Cut(o.gtid, " ")
	}
	if e.Began {
		o.began = pos
		if maria && e.Header.Type != TypeMariaGTID {
			t.Errorf("at %d: a %s begins a transaction", pos, e.Header.Type)
		}
	}
	if !e.Ended {
		return
	}
	if want := strings.TrimPrefix(o.gtid, "ANONYMOUS"); e.GTID.String() != want {
		t.Errorf("at %d: the transaction's GTID is %q, want %q", pos, e.GTID, want)
	}
	if e.Length != end-o.began || e.Announced != 0 && e.Announced != e.Length {
		t.Errorf("at %d: the transaction has %d bytes, announced %d, want %d",
			pos, e.Length, e.Announced, end-o.began)
	}
	if !strings.HasPrefix(name, "56") && !maria && e.Announced == 0 {
		t.Errorf("at %d: no length announced", pos)
	}
	o.gtid = ""
}

// checkEnds compares the ends of transactions with the lengths that the file had after each
// statement.
func checkEnds(t *testing.T, g *golden, ends []uint64) {
	t.Helper()
	statements := statementEnds(g)
	for _, end := range statements {
		if !slices.Contains(ends, end) {
			t.Errorf("a statement ended at %d, but no transaction did: %v", end, ends)
		}
	}
	for _, end := range ends {
		// DROP DATABASE drops tables without transactions one by one. An ALTER TABLE of MariaDB in
		// two phases is two transactions.
		info := infoAt(g, end)
		if !slices.Contains(statements, end) && !strings.HasSuffix(info, "/* generated by server */") &&
			!strings.Contains(info, "two_phase") {
			t.Errorf("a transaction ended at %d, but no statement did: %s", end, info)
		}
	}
	t.Logf("%d transactions", len(ends))
}

// statementEnds returns where the statements ended. MariaDB may have written BINLOG_CHECKPOINT events
// before the length of the file was read, also before the first statement that writes.
func statementEnds(g *golden) []uint64 {
	ends := slices.Clone(g.ends)
	for _, row := range slices.Backward(g.events) {
		for i, end := range ends {
			if row[1] == "Binlog_checkpoint" && row[3] == strconv.FormatUint(end, 10) {
				ends[i], _ = strconv.ParseUint(row[0], 10, 64)
			}
		}
	}
	return slices.DeleteFunc(ends, func(end uint64) bool { return strings.HasPrefix(infoAt(g, end), "Gtid_list") })
}

func infoAt(g *golden, end uint64) string {
	for _, row := range g.events {
		if row[3] == strconv.FormatUint(end, 10) {
			return row[1] + " " + row[4]
		}
	}
	return ""
}

// checkState checks that the tracker can be restored from a checkpoint.
func checkState(t *testing.T, tr *Tracker) {
	t.Helper()
	b := tr.AppendBinary([]byte("x"))
	var back Tracker
	rest, err := back.Decode(append(b[1:], "rest"...))
	back.tag = tr.tag // inside is only an optimisation
	if err != nil || string(rest) != "rest" || back != *tr {
		t.Errorf("state %+v came back as %+v, rest %q, %v", *tr, back, rest, err)
	}
}

func checkChecksum(t *testing.T, ev []byte, c Checksum) {
	t.Helper()
	typ := EventType(ev[4])
	if c.Size() == 0 && typ != TypeFormatDescription {
		return
	}
	if !VerifyChecksum(ev) {
		t.Errorf("%s: the checksum is wrong", typ)
	}
	for _, piece := range []int{1, 7, 1000, len(ev)} {
		var h Hash
		h.Reset(uint32(len(ev)))
		for b := range slices.Chunk(ev, piece) {
			if h.Valid() {
				t.Errorf("%s: valid before the end", typ)
			}
			_, _ = h.Write(b)
		}
		if !h.Valid() {
			t.Errorf("%s: the checksum is not valid in pieces of %d", typ, piece)
		}
		if len(ev) > 10000 && piece == 7 {
			break
		}
	}
	bad := bytes.Clone(ev)
	bad[len(bad)/2] ^= 0x40
	if VerifyChecksum(bad) {
		t.Errorf("%s: a flipped bit was not detected", typ)
	}
	UpdateChecksum(bad)
	if !VerifyChecksum(bad) {
		t.Errorf("%s: the checksum was not updated", typ)
	}
}

// checkEvent compares the parsed event with the server's text for it, and the encoded event with
// its bytes.
func checkEvent(t *testing.T, tr *Tracker, ev []byte, info string) {
	t.Helper()
	h, _ := ParseHeader(ev)
	c, _ := tr.Checksum()
	encoded, text, err := ev, info, error(nil)
	switch h.Type {
	case TypeFormatDescription:
		var f FormatDescription
		f, err = ParseFormatDescription(ev)
		text = fmt.Sprintf("Server ver: %s, Binlog ver: %d", f.ServerVersion, f.BinlogVersion)
		encoded = AppendFormatDescription(nil, h, f)
	case TypePreviousGTIDs:
		var set gtid.Set
		set, err = ParsePreviousGTIDs(ev, c)
		text = set.String()
		encoded = AppendPreviousGTIDs(nil, h, set, ev[HeaderSize+7] != 0, c)
	case TypeRotate:
		var r Rotate
		r, err = ParseRotate(ev, c)
		err = errors.Join(err, ValidName(r.Name))
		text = fmt.Sprintf("%s;pos=%d", r.Name, r.Position)
		encoded = AppendRotate(nil, h, r, c)
	case TypeGTID, TypeAnonymousGTID, TypeGTIDTagged:
		var g GTIDEvent
		g, err = ParseGTID(ev, c)
		text = "SET @@SESSION.GTID_NEXT= '" + g.GTID.String() + "'"
		if g.GTID.IsZero() {
			text = "SET @@SESSION.GTID_NEXT= 'ANONYMOUS'"
		}
	case TypeMariaGTID:
		text, err = mariaGTIDText(ev, c, info)
	case TypeMariaGTIDList:
		var list []gtid.GTID
		list, err = ParseGTIDList(ev, c)
		sorted := slices.SortedStableFunc(slices.Values(list), func(a, b gtid.GTID) int {
			domain, _, _ := a.SID.Maria()
			other, _, _ := b.SID.Maria()
			return cmp.Or(cmp.Compare(domain, other), cmp.Compare(a.GNO, b.GNO))
		})
		texts := make([]string, len(list))
		for i, g := range sorted {
			texts[i] = g.String()
		}
		text = "[" + strings.Join(texts, ",") + "]"
		encoded = AppendGTIDList(nil, h, list, false, c)
	case TypeQuery:
		text, err = queryText(t, ev, c, info)
		info, _, _ = strings.Cut(info, " /* xid=") // DDL in 8.0 and later
	case TypeXID:
		var xid uint64
		xid, err = ParseXID(ev, c)
		text = fmt.Sprintf("COMMIT /* xid=%d */", xid)
	case TypeXAPrepare:
		var x XAPrepare
		x, err = ParseXAPrepare(ev, c)
		text = fmt.Sprintf("XA PREPARE X'%x',X'%x',%d", x.GTRID, x.BQUAL, x.Format)
		if x.OnePhase {
			text = fmt.Sprintf("XA COMMIT X'%x',X'%x',%d ONE PHASE", x.GTRID, x.BQUAL, x.Format)
		}
	case TypeTransactionPayload:
		var p PayloadHeader
		p, err = ParsePayloadHeader(ev[:min(len(ev), MaxWhole)], c)
		if p.Compression != 0 || p.Size == 0 || p.Uncompressed == 0 ||
			!bytes.HasPrefix(ev[p.Offset:], []byte{0x28, 0xb5, 0x2f, 0xfd}) {
			t.Errorf("payload %+v of %x", p, ev)
		}
		text = fmt.Sprintf("compression='ZSTD', decompressed_size=%d bytes", p.Uncompressed)
	}
	if err != nil {
		t.Errorf("%s %q: %v", h.Type, info, err)
	}
	if text != info {
		t.Errorf("%s: got %q, the server says %q", h.Type, text, info)
	}
	if !bytes.Equal(encoded, ev) {
		t.Errorf("%s: encoded as\n%x, by the server as\n%x", h.Type, encoded, ev)
	}
}

// mariaGTIDText returns the text for a GTID event of MariaDB. It copies the parts that
// ParseMariaGTID does not parse from info.
func mariaGTIDText(ev []byte, c Checksum, info string) (string, error) {
	g, err := ParseMariaGTID(ev, c)
	_, alter, _ := strings.Cut(info, g.GTID.String()) // START ALTER, COMMIT ALTER
	switch {
	case g.Standalone:
		return "GTID " + g.GTID.String() + alter, err
	case strings.HasPrefix(info, "XA START "):
		return info[:strings.LastIndex(info, " GTID ")] + " GTID " + g.GTID.String(), err
	}
	return "BEGIN GTID " + g.GTID.String(), err
}

// queryText returns the text for a QUERY event. It also checks that the first bytes of the event
// are enough to parse it.
func queryText(t *testing.T, ev []byte, c Checksum, info string) (string, error) {
	t.Helper()
	q, err := ParseQuery(ev, c)
	if q.TextLength != len(q.Text) {
		t.Errorf("Query: length %d of %q", q.TextLength, q.Text)
	}
	half, herr := ParseQuery(ev[:min(len(ev), MaxWhole)], c)
	if half.TextLength != q.TextLength || !bytes.HasPrefix(q.Text, half.Text) || len(half.Text) == 0 {
		t.Errorf("Query: of the beginning %d of %d bytes, want %d", len(half.Text), half.TextLength, q.TextLength)
	}
	text := string(q.Text)
	if len(q.Schema) > 0 && ev[17]&FlagSuppressUse == 0 {
		text = "use `" + string(q.Schema) + "`; " + text
	}
	if strings.HasSuffix(info, "...") {
		text = text[:3000] + "..."
	}
	return text, errors.Join(err, herr)
}
