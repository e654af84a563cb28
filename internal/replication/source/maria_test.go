package source

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/need"
	"kingbus/test/kit/seed"
)

// followMaria follows a fake until the stream has its whole state.
func followMaria(t *testing.T, st *stream.Stream, f *fake, state gtid.Set) {
	t.Helper()
	p, stop := start(t, f.config(Adapt(st)))
	awaitStream(t, p, st, "the GTIDs "+state.String(),
		func(s stream.Status) bool { return s.Executed.ContainsSet(state) })
	stop()
}

// TestMariaSecondSource lets another MariaDB server take the place of the source. It has the domains in
// another order. The connection is cut at all places. Every transaction is stored once, in the order of
// its domain.
func TestMariaSecondSource(t *testing.T) {
	need.RaceInSoak(t)
	const first = "0-1-1 0-1-2 1-1-1 | 0-1-3 1-1-2 0-1-4"
	for name, tc := range map[string]struct {
		second, new string
		sum         binlog.Checksum
		indexed     bool
	}{
		"same order": {"0-1-1 0-1-2 1-1-1 0-1-3 | 1-1-2 0-1-4 0-2-5 0-2-6 1-2-3", "0-2-5 0-2-6 1-2-3", 1, false},
		"one domain is late": {
			"0-1-1 0-1-2 0-1-3 0-1-4 0-2-5 | 0-2-6 1-1-1 0-2-7 1-1-2 | 0-2-8 1-2-3 2-2-1",
			"0-2-5 0-2-6 0-2-7 0-2-8 1-2-3 2-2-1", 1, false,
		},
		"no checksums": {"0-1-1 0-1-2 0-1-3 0-1-4 0-2-5 | 1-1-1 1-1-2 1-2-3 0-2-6", "0-2-5 1-2-3 0-2-6", 0, false},
		"with an index": {
			"0-1-1 0-1-2 1-1-1 1-1-2 | 0-1-3 0-1-4 0-2-5 | 0-2-6 0-2-7", "0-2-5 0-2-6 0-2-7", 1, true,
		},
		"index, no checksums": {"0-1-1 0-1-2 1-1-1 1-1-2 | 0-1-3 0-1-4 0-2-5 | 0-2-6", "0-2-5 0-2-6", 0, true},
		"nothing new yet":     {"0-1-1 0-1-2 1-1-1 | 0-1-3 1-1-2 0-1-4", "", 1, false},
	} {
		runBubble(t, name, func(t *testing.T) {
			st := openStream(t)
			files, state := mariaFiles("binlog", 1, 1700000000, binlog.ChecksumCRC32, first)
			followMaria(t, st, newFakeMaria(t, 1, state, files...), state)
			files, state = mariaFiles("binlog", 2, 1700001000, tc.sum, tc.second)
			two := newFakeMaria(t, 2, state, files...)
			two.checksums(tc.sum)
			two.maria.indexed = tc.indexed
			size := 0
			for _, f := range files {
				size += len(f.data)
			}
			const cuts = 9
			two.limit = func(n int) int {
				if n >= cuts {
					return -1
				}
				return 300 + (n+1)*size/cuts/2
			}
			cfg := two.config(Adapt(st))
			cfg.Heartbeat = 250 * time.Millisecond // the fake sends none, so a link that has everything ends by timeout
			p, stop := start(t, cfg)
			two.awaitRequests(p, cuts+1)
			awaitStream(t, p, st, "the second source", func(s stream.Status) bool {
				return s.Executed.ContainsSet(state) && p.Status().State == StateStreaming
			})
			stop()
			want := strings.Join(strings.Fields(strings.ReplaceAll(first, "|", "")+" "+tc.new), " ")
			if got := checkMaria(t, st); got != want {
				t.Errorf("the stream has\n%s, want\n%s", got, want)
			}
			if n := len(st.Status().Files); n > 6 {
				t.Errorf("each connection has begun a file: %d", n)
			}
		})
	}
}

// TestMariaResetWhileRenumbered: a second source is reset, and reuses all GTIDs in a file with the old name. Asked
// by GTID, it would begin with its next file.
func TestMariaResetWhileRenumbered(t *testing.T) { inBubble(t, testMariaResetWhileRenumbered) }

func testMariaResetWhileRenumbered(t *testing.T) {
	st := openStream(t)
	files, state := mariaFiles("binlog", 1, 1700000000, binlog.ChecksumCRC32, "0-1-1")
	followMaria(t, st, newFakeMaria(t, 1, state, files...), state)
	files, state = mariaFiles("binlog", 2, 1700001000, binlog.ChecksumNone, "0-1-1 0-2-2")
	two := newFakeMaria(t, 2, state, files...)
	two.checksums(binlog.ChecksumNone) // so no event of the new file begins where the stream ends
	followMaria(t, st, two, state)
	files, state = mariaFiles("binlog", 2, 1700002000, binlog.ChecksumCRC32, "0-1-1 0-2-2 | 0-2-3")
	p, _ := start(t, newFakeMaria(t, 2, state, files...).reading(st))
	_ = awaitProblem(t, p, KindReset)
}

// TestMariaRandom follows several servers in turn. Each has the same transactions in each domain, and more,
// but mixes the domains in its own way. Connections end anywhere.
func TestMariaRandom(t *testing.T) {
	need.RaceInSoak(t)
	base := seed.Of(t)
	for round := range uint64(12) {
		runBubble(t, fmt.Sprint(round), func(t *testing.T) {
			r := rand.New(rand.NewPCG(round, base))
			st := openStream(t)
			var domains [3][]string // the transactions of each domain
			for server := uint32(1); server <= 4; server++ {
				for range 5 + r.IntN(20) {
					d := r.IntN(len(domains))
					domains[d] = append(domains[d], fmt.Sprintf("%d-%d-%d", d, server, len(domains[d])+1))
				}
				var left [3][]string
				copy(left[:], domains[:])
				var mixed []string
				for len(left[0])+len(left[1])+len(left[2]) > 0 {
					d := r.IntN(len(left))
					n := min(len(left[d]), 1+r.IntN(4))
					mixed = append(mixed, left[d][:n]...)
					left[d] = left[d][n:]
					if r.IntN(6) == 0 {
						mixed = append(mixed, "|")
					}
				}
				sum := binlog.Checksum(r.IntN(2))
				files, state := mariaFiles("binlog", server, 1700000000+1000*server, sum, strings.Join(mixed, " "))
				f := newFakeMaria(t, server, state, files...)
				f.checksums(sum)
				f.maria.indexed = r.IntN(2) == 0
				cuts := make([]int, r.IntN(8)) // the fake's goroutines must not use r
				for i := range cuts {
					cuts[i] = r.IntN(6000)
				}
				f.limit = func(n int) int {
					if n >= len(cuts) {
						return -1
					}
					return cuts[n]
				}
				followMaria(t, st, f, state)
			}
			order := strings.Fields(checkMaria(t, st))
			for d, want := range domains {
				got := slices.DeleteFunc(
					slices.Clone(order),
					func(g string) bool { return !strings.HasPrefix(g, fmt.Sprint(d, "-")) },
				)
				if !slices.Equal(got, want) {
					t.Errorf("domain %d: got %v, want %v", d, got, want)
				}
			}
		})
	}
}

func mariaPosition(text string) gtid.Position {
	p, err := gtid.ParsePosition(text)
	if err != nil {
		panic(err)
	}
	return p
}

func mariaState(text string) gtid.Set {
	s, err := gtid.ParseAnySet(text)
	if err != nil {
		panic(err)
	}
	return s
}

// otherMaria and resetMaria are changes in mariaPlans: another server answers, or the files are new.
func otherMaria(f *facts, _ *standing) { f.serverID = 2 }
func resetMaria(f *facts, _ *standing) { f.files = []logFile{{"binlog.000001", 900}} }

// inLongFile puts the stream far into the source's file, from which it has only transactions of domain 0.
func inLongFile(f *facts, s *standing) {
	s.renumbered, s.inFile = true, mariaState("0-1-100").SIDs()
	s.at.Pos, f.files[1].size = 20_000_000, 30_000_000
}

// mariaPlans are the cases of TestMariaPlan.
var mariaPlans = map[string]struct {
	state, begins, before string // of the source
	change                func(*facts, *standing)
	kind                  Kind // empty if a plan is expected:
	at                    string
	byDomain, newFiles    bool
}{
	"as ever":                  {"0-1-120,1-1-5", "", "", nil, "", "binlog.000008:550", false, false},
	"sequence numbers go back": {"0-1-7,1-1-5", "", "", nil, "", "binlog.000008:550", false, false},
	"a domain was deleted":     {"0-1-120", "", "", nil, "", "binlog.000008:550", false, false},
	"the list is locked": {"0-1-120,1-1-5", "", "", func(f *facts, _ *standing) { f.files, f.locked = nil, true }, "",
		"binlog.000008:550", false, false},
	"reset":                           {"", "", "", resetMaria, KindBehind, "", false, false},
	"reset, and the same GTIDs again": {"0-1-200,1-1-7", "", "", resetMaria, KindReset, "", false, false},
	"reset, and the state set":        {"0-1-120,1-1-5", "0-1-100,1-1-5", "", resetMaria, "", ":4", true, true},
	"lost its end in a crash": {"0-1-99,1-1-5", "", "", func(f *facts, _ *standing) { f.files[1].size = 540 },
		KindBehind, "", false, false},
	"purged": {"0-1-120,1-1-5", "0-1-100,1-1-5", "", func(f *facts, _ *standing) {
		f.files = []logFile{{"binlog.000010", 900}}
	}, "", "binlog.000010:4", false, false},
	"purged too much": {"0-1-120,1-1-5", "0-1-101,1-1-5", "", func(f *facts, _ *standing) {
		f.files = []logFile{{"binlog.000010", 900}}
	}, KindLostHistory, "", false, false},
	"purged old GTIDs of a reused domain": {"0-1-120,1-1-4", "0-1-100,1-1-4", "", func(f *facts, s *standing) {
		f.files, s.executed = []logFile{{"binlog.000010", 900}}, mariaState("0-1-100,1-1-5,1-1-2-2")
	}, KindLostHistory, "", false, false},
	"purged the reuse of a domain": {"0-1-120,1-1-4", "0-1-100,1-1-4", "", func(f *facts, s *standing) {
		f.files, s.deleted = []logFile{{"binlog.000010", 900}}, stream.DeletedDomains{{Last: mariaPosition("1-1-5")}}
	}, KindLostHistory, "", false, false},
	"another server":                {"0-1-100,1-1-5", "0-1-10", "0-1-50", otherMaria, "", ":4", true, true},
	"another server, more":          {"0-1-100,0-2-120,1-1-5", "0-1-10", "0-1-50", otherMaria, "", ":4", true, true},
	"another server lacks the end":  {"0-1-99,0-2-120,1-1-5", "", "0-1-50", otherMaria, KindBehind, "", false, false},
	"another server lacks a domain": {"0-1-100", "", "0-1-50", otherMaria, KindBehind, "", false, false},
	"another server has purged more": {
		"0-1-120,1-1-5", "0-1-110", "0-1-50", otherMaria, KindLostHistory, "", false, false,
	},
	"another server lacks errant transactions": {"0-1-100,0-3-80,1-1-5", "", "0-1-50", func(f *facts, s *standing) {
		f.serverID, s.executed = 2, mariaState("0-3-90,0-1-100,1-1-5")
	}, KindBehind, "", false, false},
	"another server from a backup": {"", "", "", func(f *facts, s *standing) {
		f.serverID, f.applied = 2, mariaPosition("0-1-100,1-1-5")
	}, "", ":4", true, true},
	"another server_id of the same server": {
		"0-1-120,1-1-5", "", "0-1-100,1-1-5", otherMaria, "", "binlog.000008:550", false, false,
	},
	"renumbered": {"0-1-120,1-1-5", "", "0-1-100,1-1-5", func(_ *facts, s *standing) { s.renumbered = true }, "",
		"binlog.000008:550", false, false},
	"renumbered, one domain late": {"0-1-120,1-1-5", "", "0-1-100,1-1-3", func(_ *facts, s *standing) {
		s.renumbered = true
	}, "", "binlog.000008:550", true, false},
	"a long file is not read": {
		"0-1-120,1-1-5", "0-1-9,1-1-5", "", inLongFile, "", "binlog.000008:20000000", false, false,
	},
	"a long file, one domain late": {
		"0-1-120,1-1-5", "0-1-9,1-1-3", "0-1-100,1-1-3", inLongFile, "", "binlog.000008:20000000", true, false,
	},
	"renumbered, a domain was deleted": {
		"0-1-120", "", "0-1-100", func(_ *facts, s *standing) { s.renumbered = true },
		"", "binlog.000008:550", false, false,
	},
	"restored to before a domain": {"0-1-100", "0-1-100", "", func(f *facts, _ *standing) {
		f.files = []logFile{{"binlog.000001", 1000}}
	}, KindBehind, "", false, false},
	"restored to before a domain, a shorter file": {"1-1-5", "1-1-5", "", func(f *facts, _ *standing) {
		f.files = []logFile{{"binlog.000008", 300}}
	}, KindBehind, "", false, false},
	"restored to before a domain, another file": {"1-1-5", "1-1-5", "", func(_ *facts, s *standing) {
		s.replaced = s.at
	}, KindBehind, "", false, false},
	"a domain is deleted in the files of a new history": {"0-1-120", "0-1-100,1-1-5", "", func(_ *facts, s *standing) {
		s.at, s.begins.Number = binlog.Position{}, 2
	}, "", ":4", true, true},
	"MySQL": {"", "", "", func(f *facts, _ *standing) { f.maria, f.version, f.uuid = false, "9.7.4", fakeUUID },
		KindOtherSource, "", false, false},
	"GTIDs not known": {"0-1-120,1-1-5", "", "", func(_ *facts, s *standing) {
		s.executed = gtid.Set{}
	}, "", "binlog.000008:550", false, false},
	"GTIDs not known, reset": {"0-1-120,1-1-5", "", "", func(f *facts, s *standing) {
		resetMaria(f, s)
		s.executed = gtid.Set{}
	}, KindReset, "", false, false},
}

// TestMariaPurgedMeanwhile: the oldest file is purged after it was listed. That is no sign of a reset.
func TestMariaPurgedMeanwhile(t *testing.T) {
	f := &facts{
		version: binlogtest.MariaVersion, maria: true, serverID: 1, logBin: true,
		executed: mariaState("0-1-100"), files: []logFile{{"binlog.000009", 500}},
	}
	gone := errors.New("could not find target log")
	f.begins = func(string) (gtid.Set, error) { return gtid.Set{}, gone }
	f.before = func(binlog.Position) (gtid.Position, bool, error) { return gtid.Position{}, false, nil }
	s := standing{
		at: binlog.Position{File: "binlog.000008", Pos: 550}, executed: f.executed,
		source: stream.Source{UUID: MariaUUID(1), ServerID: 1, Version: binlogtest.MariaVersion},
	}
	if _, err := makePlan(f, s, follow.Start{}, 1<<32-1); !errors.Is(err, gone) {
		t.Errorf("got %v", err)
	}
}

// TestMariaPlan: the stream ends at 0-1-100,1-1-5 and binlog.000008:550 of server 1.
func TestMariaPlan(t *testing.T) {
	at := binlog.Position{File: "binlog.000008", Pos: 550}
	for name, tc := range mariaPlans {
		f := &facts{
			version: binlogtest.MariaVersion, maria: true, serverID: 1, logBin: true, gtidMode: "OFF",
			executed: mariaState(tc.state), files: []logFile{{"binlog.000007", 500}, {"binlog.000008", 600}},
		}
		f.begins = func(string) (gtid.Set, error) { return mariaState(tc.begins), nil }
		f.before = func(before binlog.Position) (gtid.Position, bool, error) {
			if before.Pos == binlog.MagicSize {
				return mariaPosition(tc.begins), true, nil
			}
			return mariaPosition(tc.before), true, nil
		}
		s := standing{
			at: at, transactions: 105, executed: mariaState("0-1-100,1-1-5"),
			source: stream.Source{UUID: MariaUUID(1), ServerID: 1, Version: binlogtest.MariaVersion},
		}
		if tc.change != nil {
			tc.change(f, &s)
		}
		p, err := makePlan(f, s, follow.Start{}, 1<<32-1)
		if kindOf(err) != tc.kind ||
			err == nil && (p.at.String() != tc.at || p.byDomain != tc.byDomain || p.newFiles != tc.newFiles) {
			t.Errorf(
				"%s: got %+v, %v, want %q at %s, by domain %v, new files %v",
				name,
				p,
				err,
				tc.kind,
				tc.at,
				tc.byDomain,
				tc.newFiles,
			)
		}
		if err != nil {
			t.Logf("%s: %v", name, err)
		}
	}
}

// TestMariaStart: an empty stream begins with the newest file before which a replica at the position lacks
// nothing.
func TestMariaStart(t *testing.T) {
	lists := map[string]string{
		"binlog.000007": "0-1-10", "binlog.000008": "0-1-20,1-1-5", "binlog.000009": "0-1-20,0-2-30,1-1-5",
	}
	for text, want := range map[string]string{
		"0-1-10":         "binlog.000007",
		"0-1-19,1-1-5":   "binlog.000007",
		"0-1-20,1-1-5":   "binlog.000008",
		"0-1-20":         "binlog.000007", // domain 1 begins before 000008
		"0-2-29,1-1-7":   "binlog.000008",
		"0-2-30,1-1-7":   "binlog.000009",
		"0-2-31,1-1-5":   "binlog.000009",
		"0-1-9":          "",
		"0-2-99,1-1-5":   "",
		"0-5-1,1-1-5":    "",
		"0-1-20,0-2-30":  "invalid",
		"0-1-20,1-1-5-9": "invalid",
	} {
		start, err := follow.ParseStart("gtid:" + text)
		if (err != nil) != (want == "invalid") {
			t.Errorf("%s: %v", text, err)
		}
		if err != nil {
			continue
		}
		f := &facts{
			version: binlogtest.MariaVersion, maria: true, serverID: 1, logBin: true, gtidMode: "OFF",
			executed: mariaState("0-1-20,0-2-40,1-1-9"),
			files:    []logFile{{"binlog.000007", 500}, {"binlog.000008", 600}, {"binlog.000009", 700}},
		}
		f.begins = func(file string) (gtid.Set, error) { return mariaState(lists[file]), nil }
		f.before = func(at binlog.Position) (gtid.Position, bool, error) {
			return mariaState(lists[at.File]).Position(), true, nil
		}
		p, err := makePlan(f, standing{fresh: true}, start, 1<<32-1)
		if p.at.File != want || err != nil && kindOf(err) != KindStart {
			t.Errorf("%s: got %v, %v, want %q", text, p.at, err, want)
		}
	}
}

// TestMariaNewEvents: events of a newer MariaDB are stored as parts of a transaction. Elsewhere, kingbus
// cannot know what they mean.
func TestMariaNewEvents(t *testing.T) { inBubble(t, testMariaNewEvents) }

func testMariaNewEvents(t *testing.T) {
	retype := func(files []fakeFile, from, to binlog.EventType) {
		for at := binlog.MagicSize; at < len(files[0].data); {
			h, err := binlog.ParseHeader(files[0].data[at:])
			if err != nil {
				t.Fatal(err)
			}
			ev := files[0].data[at : at+int(h.Length)]
			if h.Type == from {
				h.Type = to
				h.Put(ev)
				binlog.UpdateChecksum(ev)
			}
			at += int(h.Length)
		}
	}
	for _, typ := range []binlog.EventType{binlog.TypeMariaPartialRowData, 200} {
		files, state := mariaFiles("mysql-bin", 1, 1700000000, binlog.ChecksumCRC32, "0-1-1 0-1-2")
		retype(files, binlog.TypeTableMap, typ)
		st := openStream(t)
		followMaria(t, st, newFakeMaria(t, 1, state, files...), state)
		if !sameFiles(t, st, files) {
			t.Errorf("type %d: the stream has other files", typ)
		}

		files, state = mariaFiles("mysql-bin", 1, 1700000000, binlog.ChecksumCRC32, "0-1-1 0-1-2")
		retype(files, binlog.TypeMariaBinlogCheckpoint, typ)
		p, stop := start(t, newFakeMaria(t, 1, state, files...).config(Adapt(openStream(t))))
		problem := awaitProblem(t, p, KindMalformed)
		stop()
		if !strings.Contains(problem.Action, "a version of kingbus that supports this event") {
			t.Errorf("type %d: %v", typ, problem)
		}
	}
}

// TestMariaLongList: a GTID_LIST may be larger than the events that are stored in pieces.
func TestMariaLongList(t *testing.T) { inBubble(t, testMariaLongList) }

func testMariaLongList(t *testing.T) {
	w := &binlogtest.Maria{Writer: binlogtest.Writer{ServerID: 1, Time: 1700000000, Checksum: binlog.ChecksumCRC32}}
	var before []gtid.GTID
	for server := range uint32(binlog.MaxWhole/16 + 1) {
		before = append(before, gtid.GTID{SID: gtid.MariaSID(0, server+2), GNO: 1})
	}
	w.State = gtid.FromBinlogState(before)
	data := w.Transaction(w.Begin([]byte(binlog.Magic), "binlog.000001"), mariaGTID("0-1-2"), 300)
	st := openStream(t)
	p, stop := start(t, newFakeMaria(t, 1, w.State, fakeFile{"binlog.000001", data}).config(Adapt(st)))
	awaitStream(t, p, st, "the transaction", func(s stream.Status) bool { return s.Transactions == 1 })
	stop()
	if now := st.Status(); !now.Executed.Equal(w.State) || now.Position.String() != "0-1-2" {
		t.Errorf("the stream is at %q, and has the GTIDs of %d servers", now.Position, len(now.Executed.SIDs()))
	}
}
