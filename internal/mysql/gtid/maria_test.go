package gtid

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"kingbus/test/kit/need"
)

func mustAny(t testing.TB, text string) Set {
	t.Helper()
	s, err := ParseAnySet(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func mustGTID(t testing.TB, text string) GTID {
	t.Helper()
	g, err := ParseAnyGTID(text)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func mustPosition(t testing.TB, text string) Position {
	t.Helper()
	p, err := ParsePosition(text)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestMariaSID(t *testing.T) {
	sid := MariaSID(4294967295, 7)
	if domain, server, ok := sid.Maria(); domain != 4294967295 || server != 7 || !ok {
		t.Errorf("%d, %d, %v", domain, server, ok)
	}
	if got := sid.String(); got != "4294967295-7" {
		t.Errorf("text %q", got)
	}
	if _, _, ok := (SID{UUID: sid.UUID}).Maria(); ok {
		t.Error("a SID without MariaDB's tag is MariaDB's")
	}
	back, err := ParseSID(sid.UUID, sid.Tag)
	if err != nil || back != sid {
		t.Errorf("%v became %v, %v", sid, back, err)
	}
	other, _ := ParseUUID(u1)
	if _, err := ParseSID(other, sid.Tag); !errors.Is(err, ErrMalformed) {
		t.Errorf("MariaDB's tag with a UUID: %v", err)
	}
}

// TestParseAny: both kinds of text are parsed, but no mix.
func TestParseAny(t *testing.T) {
	for _, tc := range []struct {
		in, want string
		ok       bool
	}{
		{"", "", true},
		{u1 + ":1-5", u1 + ":1-5", true},
		{"0-1-100", "0-1-100", true},
		{"0-1-100,0-2-50", "0-1-100,0-2-50", true},
		{"0-2-50,0-1-100", "0-2-50,0-1-100", true},
		{"1-1-1,0-2-50,0-1-100,0-3-7", "0-1-100,0-2-50,0-3-7,1-1-1", true},
		{"0-1-5, 0-1-7", "0-1-7", true},
		{"1-1-9,0-1-3", "0-1-3,1-1-9", true},
		{"0-1-51-100", "0-1-51-100", true},
		{"0-1-7,0-1-51-100", "0-1-7,0-1-51-100", true},
		{"0-1-100,0-1-50-50", "0-1-100,0-1-50-50", true},
		{"0-1-1-100", "0-1-100", true},
		{"4294967295-4294967295-9223372036854775806", "4294967295-4294967295-9223372036854775806", true},
		{"0-1-9223372036854775807", "", false},
		{"4294967296-1-1", "", false},
		{"0-1-0", "", false},
		{"0-1-7-5", "", false},
		{"0-1-0-5", "", false},
		{"0-1", "", false},
		{"0-1-2-3-4", "", false},
		{"0--1-2", "", false},
		{"0-1-2,", "", false},
		{"0-1-2," + u1 + ":1", "", false},
		{u1 + ":1,0-1-2", "", false},
	} {
		got, err := ParseAnySet(tc.in)
		if (err == nil) != tc.ok || got.String() != tc.want {
			t.Errorf("ParseAnySet(%q) = %q, %v, want %q, ok %v", tc.in, got, err, tc.want, tc.ok)
		}
		if err != nil && !errors.Is(err, ErrMalformed) {
			t.Errorf("ParseAnySet(%q): error %v is not ErrMalformed", tc.in, err)
		}
	}
	for _, tc := range []struct{ in, want string }{
		{"0-1-100", "0-1-100"}, {u1 + ":7", u1 + ":7"}, {"0-1-100,0-1-101", ""}, {"0-1-5-7", ""}, {"0-1-0", ""},
		{"", ""}, {"0-1", ""}, {u1 + ":1,0-1-2", ""},
	} {
		got, err := ParseAnyGTID(tc.in)
		if (err == nil) != (tc.want != "") || got.String() != tc.want {
			t.Errorf("ParseAnyGTID(%q) = %q, %v, want %q", tc.in, got, err, tc.want)
		}
	}
}

// TestKindsApart: what parses MySQL's GTIDs refuses MariaDB's, and the reverse.
func TestKindsApart(t *testing.T) {
	if s, err := ParseSet("0-1-100"); err == nil {
		t.Errorf("ParseSet accepted %v", s)
	}
	if g, err := ParseGTID("0-1-100"); err == nil {
		t.Errorf("ParseGTID accepted %v", g)
	}
	if p, err := ParsePosition(u1 + ":1"); err == nil {
		t.Errorf("ParsePosition accepted %v", p)
	}
	maria := mustAny(t, "0-1-100")
	if s, err := DecodeSet(maria.AppendBinary(nil)); err != nil || !s.IsEmpty() {
		t.Errorf("MySQL's encoding of MariaDB's GTIDs has %v, %v", s, err)
	}
	if s, err := DecodeSet(maria.AppendTagged(nil)); err != nil || !s.IsEmpty() {
		t.Errorf("MySQL's tagged encoding of MariaDB's GTIDs has %v, %v", s, err)
	}
	if maria.HasTags() || !maria.IsMaria() || mustSet(t, u1+":1").IsMaria() {
		t.Error("the kinds are mistaken")
	}
}

func TestPosition(t *testing.T) {
	for _, tc := range []struct {
		in, want string
		ok       bool
	}{
		{"", "", true},
		{"0-1-100", "0-1-100", true},
		{"1-2-50,0-1-100", "0-1-100,1-2-50", true},
		{"0-1-0", "0-1-0", true},
		{"0-1-51-100", "", false},
		{"0-1-1,0-2-2", "", false},
		{"0-1", "", false},
		{",", "", false},
		{"0-1-1,", "", false},
		{"x", "", false},
	} {
		got, err := ParsePosition(tc.in)
		if (err == nil) != tc.ok || got.String() != tc.want {
			t.Errorf("ParsePosition(%q) = %q, %v, want %q, ok %v", tc.in, got, err, tc.want, tc.ok)
		}
	}
	var conflict *DomainError
	if _, err := ParsePosition("3-1-1,3-2-2"); !errors.As(err, &conflict) ||
		err.Error() != "GTID 3-2-2 and 3-1-1 conflict (duplicate domain id 3)" {
		t.Errorf("two GTIDs of one domain: %v", err)
	}

	var p Position
	for _, g := range []string{"5-1-1", "0-1-100", "0-2-50", "3-1-7"} {
		p.Add(mustGTID(t, g))
	}
	p.Add(mustGTID(t, u1+":1"))
	if p.String() != "0-2-50,3-1-7,5-1-1" {
		t.Errorf("position %v", p)
	}
	copied := p.Clone()
	copied.Remove(3)
	if _, there := copied.Last(3); there || p.Equal(copied) {
		t.Error("the clone is the same, or still has the domain")
	}
	if g, there := p.Last(3); !there || g != mustGTID(t, "3-1-7") {
		t.Errorf("domain 3: %v, %v", g, there)
	}
	b, err := json.Marshal(p)
	var back Position
	if err != nil || string(b) != `"0-2-50,3-1-7,5-1-1"` || json.Unmarshal(b, &back) != nil || !back.Equal(p) {
		t.Errorf("JSON %s, %v, which is %v", b, err, back)
	}
}

// TestSkip: a replica lacks what comes after its GTID in each domain, whatever the numbers are.
func TestSkip(t *testing.T) {
	for _, tc := range []struct {
		have, binlog, want string
		hole               bool
	}{
		{"", "0-1-1 1-1-1", "0-1-1 1-1-1", false},
		{"0-1-2", "0-1-1 0-1-2 0-1-3 1-1-1", "0-1-3 1-1-1", false},
		{"0-1-2,1-1-1", "0-1-1 1-1-1 0-1-2 1-1-2", "1-1-2", false},
		{"0-2-50", "0-1-100 0-2-50 0-1-101 0-2-51", "0-1-101 0-2-51", false},
		{"0-1-100", "0-1-100 0-2-50 0-1-101", "0-2-50 0-1-101", false},
		{"0-1-2", "0-1-1 0-1-3 0-1-4", "0-1-3 0-1-4", true},
		{"0-1-9", "0-1-1 0-2-10", "", false},
	} {
		have, hole := mustPosition(t, tc.have), false
		got := ""
		for text := range strings.FieldsSeq(tc.binlog) {
			skip, missing := have.Skip(mustGTID(t, text))
			hole = hole || missing
			if !skip {
				got += " " + text
			}
		}
		if got != "" {
			got = got[1:]
		}
		if got != tc.want || hole != tc.hole {
			t.Errorf("a replica at %q of %q gets %q, hole %v, want %q", tc.have, tc.binlog, got, hole, tc.want)
		}
	}
}

func TestBinlogState(t *testing.T) {
	var list []GTID
	for text := range strings.FieldsSeq("0-1-7 0-3-9 0-2-8 2-1-1 5-9-9 5-1-10") {
		list = append(list, mustGTID(t, text))
	}
	set := FromBinlogState(list)
	if set.String() != "0-1-7,0-3-9,0-2-8,2-1-1,5-9-9,5-1-10" || set.Position().String() != "0-2-8,2-1-1,5-1-10" {
		t.Errorf("set %v, position %v", set, set.Position())
	}
	if got := set.BinlogState(); !slices.Equal(got, list) {
		t.Errorf("%v became %v", list, got)
	}
	set.Add(mustGTID(t, "0-1-3")) // the sequence goes back
	if got := set.BinlogState()[2]; got != mustGTID(t, "0-1-3") || !set.Contains(mustGTID(t, "0-1-7")) {
		t.Errorf("the last one of domain 0 is %v, the set %v", got, set)
	}
	if back := mustAny(t, set.String()); !back.Equal(set) || !back.Position().Equal(set.Position()) {
		t.Errorf("%v at %v became %v at %v", set, set.Position(), back, back.Position())
	}
}

// TestAddAfter: a part of a binlog has only what comes in it.
func TestAddAfter(t *testing.T) {
	before, part := mustAny(t, "0-1-100"), Set{}
	for _, tc := range []struct{ add, want string }{
		{"0-1-101", "0-1-101-101"},
		{"0-1-105", "0-1-101-105"},
		{"0-2-3", "0-1-101-105,0-2-3"},
		{"0-2-7", "0-1-101-105,0-2-7"},
		{"0-1-50", "0-2-7,0-1-50-50,0-1-101-105,0-1-50-50"}, // the sequence goes back
	} {
		g := mustGTID(t, tc.add)
		part.AddAfter(g, before)
		before.Add(g)
		if part.String() != tc.want {
			t.Errorf("with %s: %v, want %v", tc.add, part, tc.want)
		}
	}
	part = Set{}
	part.AddAfter(mustGTID(t, u1+":7"), mustSet(t, u1+":1-5"))
	if part.String() != u1+":7" {
		t.Errorf("MySQL's GTID was added as %v", part)
	}
}

// TestMissing compares what a replica gets with what it lacks. The binlog is random: several domains and
// servers, gaps, and numbers that are lower than those of another server before.
func TestMissing(t *testing.T) {
	checkProperty(t, func(t *rapid.T) {
		var binlog []GTID
		used := map[SID]int64{}
		for range rapid.IntRange(0, 40).Draw(t, "length") {
			sid := MariaSID(rapid.Uint32Range(0, 2).Draw(t, "domain"), rapid.Uint32Range(1, 3).Draw(t, "server"))
			used[sid] += rapid.Int64Range(1, 3).Draw(t, "step")
			binlog = append(binlog, GTID{sid, used[sid]})
		}
		var have Position
		begin := rapid.IntRange(0, len(binlog)).Draw(t, "replica")
		for _, g := range binlog[:begin] {
			have.Add(g)
		}
		var before Set
		at := 0
		for at < len(binlog) {
			var part Set
			end := rapid.IntRange(at+1, len(binlog)).Draw(t, "part")
			for _, g := range binlog[at:end] {
				part.AddAfter(g, before)
				before.Add(g)
			}
			if !have.Pass(part) {
				break
			}
			at = end
		}
		if at > begin {
			t.Fatalf("a replica that has the first %d of %v begins at %d", begin, binlog, at)
		}
		var sent []GTID
		for _, g := range binlog[at:] {
			skip, hole := have.Skip(g)
			if hole {
				t.Fatalf("a hole at %v", g)
			}
			if !skip {
				sent = append(sent, g)
			}
		}
		if !slices.Equal(sent, binlog[begin:]) {
			t.Fatalf("a replica that has the first %d of %v gets %v", begin, binlog, sent)
		}
	})
}

// TestMariaModel compares sets of MariaDB's GTIDs with a map. A GTID stands for all lower numbers, too.
func TestMariaModel(t *testing.T) {
	sids := []SID{MariaSID(0, 1), MariaSID(0, 2), MariaSID(1, 1)}
	draw := func(t *rapid.T, name string) (s Set, m model) {
		m = model{}
		var last Position
		defer func() {
			if !s.Position().Equal(last) {
				t.Fatalf("%s: %v is at %v, want %v", name, s, s.Position(), last)
			}
		}()
		for _, g := range rapid.SliceOfN(rapid.Custom(func(t *rapid.T) GTID {
			return GTID{rapid.SampledFrom(sids).Draw(t, "sid"), rapid.Int64Range(1, modelMax).Draw(t, "gno")}
		}), 0, 10).Draw(t, name) {
			if s.Add(g) == m[g] {
				t.Fatalf("Add(%v) returned %v", g, m[g])
			}
			last.Add(g)
			for n := int64(1); n <= g.GNO; n++ {
				m[GTID{g.SID, n}] = true
			}
		}
		return s, m
	}
	compare := func(t *rapid.T, what string, s Set, m model) {
		for _, sid := range sids {
			for n := int64(0); n <= modelMax+1; n++ {
				if g := (GTID{sid, n}); s.Contains(g) != m[g] {
					t.Fatalf("%s: Contains(%v) = %v: %v", what, g, s.Contains(g), s)
				}
			}
		}
		if s.Count() != uint64(len(m)) {
			t.Fatalf("%s: %v has %d GTIDs, want %d", what, s, s.Count(), len(m))
		}
		if back, err := ParseAnySet(s.String()); err != nil || !back.Equal(s) {
			t.Fatalf("%s: the text %q was parsed as %v, %v", what, s, back, err)
		}
	}
	checkProperty(t, func(t *rapid.T) {
		a, ma := draw(t, "a")
		b, mb := draw(t, "b")
		compare(t, "a", a, ma)
		union, minus := model{}, model{}
		for g := range ma {
			union[g] = true
			if !mb[g] {
				minus[g] = true
			}
		}
		for g := range mb {
			union[g] = true
		}
		sum := a.Clone()
		sum.AddSet(b)
		compare(t, "union", sum, union)
		rest := a.Subtract(b)
		compare(t, "subtract", rest, minus)
		rest.AddSet(b.Intersect(a))
		if !rest.Equal(a) {
			t.Fatalf("%v without %v, and with it again, is %v", a, b, rest)
		}
		part, g := a.Subtract(b), GTID{sids[0], modelMax}
		if had := minus[g]; part.Add(g) == had || !part.Contains(GTID{sids[0], 1}) {
			t.Fatalf("Add(%v) to a part of %v returned %v", g, a, had)
		}
	})
}

func FuzzParseAny(f *testing.F) {
	f.Add("0-1-100,0-2-50")
	f.Add("0-1-51-100, 1-1-7")
	f.Add(u1 + ":1-5")
	f.Fuzz(func(t *testing.T, text string) {
		if s, err := ParseAnySet(text); err == nil {
			if back, err := ParseAnySet(s.String()); err != nil || !back.Equal(s) {
				t.Fatalf("%q parsed to %q, which parsed to %q, %v", text, s, back, err)
			}
		}
		if g, err := ParseAnyGTID(text); err == nil {
			if back, err := ParseAnyGTID(g.String()); err != nil || back != g {
				t.Fatalf("%q parsed to %q, which parsed to %q, %v", text, g, back, err)
			}
		}
		if p, err := ParsePosition(text); err == nil {
			if back, err := ParsePosition(p.String()); err != nil || !back.Equal(p) {
				t.Fatalf("%q parsed to %q, which parsed to %q, %v", text, p, back, err)
			}
		}
	})
}

// TestAddMariaAllocatesNothing: a stream adds the GTID of every transaction.
func TestAddMariaAllocatesNothing(t *testing.T) {
	need.NoRace(t)
	s, p := mustAny(t, "0-1-1,0-2-1"), mustPosition(t, "0-2-1,1-1-1")
	g := mustGTID(t, "0-1-1")
	if n := testing.AllocsPerRun(1000, func() {
		g.GNO++
		p.Add(g)
		if !s.Add(g) {
			t.Fatalf("%v was there already", g)
		}
	}); n != 0 {
		t.Errorf("%v allocations for each GTID, want 0", n)
	}
}

// TestManyDomains: no order of the domains makes parsing quadratic, which would take many minutes here.
func TestManyDomains(t *testing.T) {
	need.NoRace(t)
	const n = 1 << 18
	var text []byte
	var list []GTID
	for domain := uint32(n); domain > 0; domain-- {
		g := GTID{MariaSID(domain, 1), 5}
		list = append(list, g)
		text = append(append(text, g.String()...), ',')
	}
	text = text[:len(text)-1]
	p, err := ParsePosition(string(text))
	if err != nil || len(p.All()) != n {
		t.Errorf("a position of %d domains: %v", len(p.All()), err)
	}
	set, err := ParseAnySet(string(text))
	if err != nil || !set.Position().Equal(p) {
		t.Errorf("a set of %d domains: %v", len(set.Position().All()), err)
	}
	if state := FromBinlogState(list); !state.Equal(set) || !state.Position().Equal(p) {
		t.Errorf("a binlog state of %d domains", len(state.Position().All()))
	}
}
