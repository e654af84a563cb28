package source

import (
	"cmp"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/stream"
)

// TestRestoredOrReset: the server 2 was promoted at 0-1-3. Then the server 7 replies, with a new binlog.
func TestRestoredOrReset(t *testing.T) {
	const ask, reset, promoted = "unknown whether", "the server was reset", "0-1-3,1-1-1"
	for name, c := range map[string]struct {
		written, applied, logged string
		elsewhere, channel       bool
		want                     string
		link                     Kind // of the refusal without a new history, if not KindBehind
	}{
		"reset":                         {applied: promoted, want: ask},
		"reset and commit":              {applied: promoted, logged: "0-7-1", want: reset},
		"reset and many commits":        {applied: promoted, logged: "0-7-1 0-7-2 0-7-3 0-7-4", want: reset},
		"reset, restart and commit":     {applied: promoted, logged: "0-7-4", want: ask},
		"the advice was followed":       {applied: "0-7-1", logged: "0-7-1 0-7-2"},
		"restored":                      {applied: "0-2-4,1-1-1", logged: "0-7-5"},
		"restored to an earlier source": {applied: "0-1-2,1-1-1"},
		"restored on another machine":   {applied: "0-1-2,1-1-1", elsewhere: true},
		"reset and moved":               {applied: promoted, elsewhere: true, want: ask},
		"restored with a logged load":   {applied: "0-2-4,1-1-1", logged: "0-7-1", want: ask},
		"a replica with an idle domain": {applied: promoted, logged: "0-1-1 0-1-2 0-1-3"},
		"reset before any commit":       {written: "|", applied: promoted, want: ask, link: KindReset},
		"reset and a new domain":        {written: "|", applied: promoted, logged: "2-7-1", want: ask, link: KindReset},
		"reset of a replica with a domain of its own": {
			written: "0-1-4 1-1-2 2-2-1", applied: "0-1-4,1-1-2", want: ask,
		},
		"reset in circular replication": {applied: "0-2-4,1-1-1", channel: true, want: ask},
		"reset before the first commit": {
			written: "|", applied: promoted, logged: "0-7-1", want: reset, link: KindReset,
		},
	} {
		runBubble(t, name, func(t *testing.T) {
			server := func(id, created uint32, applied, logged string) *fake {
				files, state := mariaFiles("binlog", id, created, binlog.ChecksumCRC32, logged)
				f := newFakeMaria(t, id, state, files...)
				f.answers["SELECT @@GLOBAL.gtid_slave_pos"] = applied
				if c.channel {
					f.answers["SHOW ALL SLAVES STATUS"] = "peer"
				}
				return f
			}
			st, stored := openStream(t), "0-1-1 0-1-2 0-1-3 1-1-1 "+cmp.Or(c.written, "0-2-4 0-2-5")
			_, state := mariaFiles("binlog", 2, 1700000000, binlog.ChecksumCRC32, stored)
			followMaria(t, st, server(2, 1700000000, promoted, stored), state)
			if c.elsewhere {
				src := st.Status().Source
				src.Host = "db2"
				if _, err := st.StartLink(t.Context(), src); err != nil {
					t.Fatal(err)
				}
			}
			created := uint32(1700001000)
			if strings.HasPrefix(c.logged, "0-1-1") { // a replica logs the times of its source
				created = 1700000000
			}
			p, _ := start(t, server(7, created, c.applied, c.logged).reading(st))
			_ = awaitProblem(t, p, cmp.Or(c.link, KindBehind))
			next, err := p.Compare(t.Context(), follow.Start{}, mariaState(""))
			got := next.Applied.Obstacle(false)
			if err != nil || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
				t.Errorf("got %q, %v, want %q", got, err, c.want)
			}
			if got != "" && !strings.Contains(got, "still replicates") {
				t.Errorf("the advice would make a replica apply transactions twice: %q", got)
			}
			if got := next.Applied.Obstacle(true); (got != "") != (c.want == reset) {
				t.Errorf("with --restored: got %q", got)
			}
		})
	}
}

// TestResetAtNewAddress: the source is changed to an unknown server, which has the stream's end only in gtid_slave_pos,
// and would leave out its own transactions with lower numbers. These are commits after a reset, unless the server has
// replicated since, as one without log_slave_updates does after the load of a dump.
// The time of its first transaction is unknown if that has expired.
func TestResetAtNewAddress(t *testing.T) {
	const stored, written = "0-1-1 0-1-2 0-1-3", 1700001000
	for name, c := range map[string]struct {
		logged  uint32
		gtids   string
		expired int // files
	}{
		"reset":         {written + 1000, "0-7-1 0-7-2", 0},
		"loaded before": {written - 1000, "0-7-1 0-7-2", 0},
		"expired":       {written - 1000, "0-1-1 | 0-7-2", 1},
	} {
		runBubble(t, name, func(t *testing.T) {
			st := openStream(t)
			files, state := mariaFiles("binlog", 1, written, binlog.ChecksumCRC32, stored)
			followMaria(t, st, newFakeMaria(t, 1, state, files...), state)
			src := st.Status().Source
			src.Host = "db2"
			if _, err := st.StartLink(t.Context(), src); err != nil {
				t.Fatal(err)
			}
			files, state = mariaFiles("binlog", 7, c.logged, binlog.ChecksumCRC32, c.gtids)
			f := newFakeMaria(t, 7, state, files[c.expired:]...)
			f.answers["SELECT @@GLOBAL.gtid_slave_pos"] = "0-1-3"
			p, _ := start(t, f.reading(st))
			if c.logged < written {
				awaitStream(t, p, st, "the new source", func(s stream.Status) bool { return s.Source.ServerID == 7 })
				return
			}
			_ = awaitProblem(t, p, KindReset)
			if got := checkMaria(t, st); got != stored {
				t.Errorf("the stream has %s", got)
			}
			next, err := p.Compare(t.Context(), follow.Start{}, mariaState(""))
			if a := next.Applied; err != nil || a.Obstacle(false) == "" || a.Obstacle(true) != "" {
				t.Errorf("a new history must ask, and accept --restored: %+v, %v", a, err)
			}
		})
	}
}

// TestMariaWithoutList: a second source has yet to send transactions that the stream has. The link has no list of
// files, and continues by position if it cannot get them by dump requests. It notices a reset in both cases.
func TestMariaWithoutList(t *testing.T) {
	const first, rest = "0-1-1 0-2-2 ", "1-1-1 0-2-3 | 1-1-2 1-2-3 0-2-4"
	for name, c := range map[string]struct{ reset, peeks bool }{
		"by position": {}, "by GTID": {peeks: true}, "reset": {true, true}, "reset, by position": {reset: true},
	} {
		runBubble(t, name, func(t *testing.T) {
			st, want := openStream(t), "0-1-1 1-1-1 1-1-2 0-2-2"
			files, state := mariaFiles("binlog", 1, 1700000000, binlog.ChecksumCRC32, "0-1-1 1-1-1 1-1-2")
			followMaria(t, st, newFakeMaria(t, 1, state, files...), state)
			begun, part := mariaFiles("binlog", 2, 1700001000, binlog.ChecksumCRC32, first)
			files, state = mariaFiles("binlog", 2, 1700001000, binlog.ChecksumCRC32, first+rest)
			followMaria(t, st, newFakeMaria(t, 2, state, begun...), part)
			if c.reset {
				files, state = mariaFiles("binlog", 2, 1700002000, binlog.ChecksumCRC32,
					"0-1-1 1-1-1 | 1-1-2 0-2-2 0-2-3")
			}
			f := newFakeMaria(t, 2, state, files...)
			const newest = "SHOW GLOBAL STATUS LIKE 'Binlog_snapshot_file'"
			f.answers[newest] = wire.Errorf(wire.ErConCount, "refused")
			if c.peeks {
				f.answers[newest] = []any{"Binlog_snapshot_file", files[1].name}
			}
			p := comparer(t, f, st)
			p.locked = true
			go func() { _ = p.Run(t.Context()) }() // the bubble waits for it
			if c.reset {
				_ = awaitProblem(t, p, KindReset)
			} else {
				awaitBinlogState(t, p, st, state)
				want += " 0-2-3 1-2-3 0-2-4"
			}
			if got := checkMaria(t, st); got != want || !c.reset && p.Status().ByGTID != c.peeks {
				t.Errorf("the stream has %s, want %s; %+v", got, want, p.Status())
			}
		})
	}
}

// TestResetBeforeNewDomain: a promoted server has the stream's end in gtid_slave_pos. It is reset, keeps its
// server_id, and commits in a new domain before kingbus reconnects. That is no deletion of the old domain.
func TestResetBeforeNewDomain(t *testing.T) {
	for name, logged := range map[string]string{"shorter": "0-2-1", "longer": "0-2-1 0-2-2 0-2-3"} {
		runBubble(t, name, func(t *testing.T) {
			const promoted = "1-1-1 1-1-2"
			st := openStream(t)
			files, state := mariaFiles("binlog", 2, 1700000000, binlog.ChecksumCRC32, promoted)
			f := newFakeMaria(t, 2, state, files...)
			f.answers["SELECT @@GLOBAL.gtid_slave_pos"] = "1-1-2"
			followMaria(t, st, f, state)

			files, state = mariaFiles("binlog", 2, 1700001000, binlog.ChecksumCRC32, logged)
			f = newFakeMaria(t, 2, state, files...)
			f.answers["SELECT @@GLOBAL.gtid_slave_pos"] = "1-1-2"
			p, _ := start(t, f.reading(st))
			_ = awaitProblem(t, p, KindReset)
			if got := checkMaria(t, st); got != promoted {
				t.Errorf("the stream has %s", got)
			}
		})
	}
}

// TestRestoredUnderSameName: the first file of a restored server has the name of the file that kingbus reads, and the
// stream's position. So a link begins there, and fails. It must not erase the evidence of the restore.
func TestRestoredUnderSameName(t *testing.T) { inBubble(t, testRestoredUnderSameName) }

func testRestoredUnderSameName(t *testing.T) {
	st := openStream(t)
	files, state := mariaFiles("binlog", 1, 1700000000, binlog.ChecksumCRC32, "0-1-1 0-1-2 0-1-3")
	followMaria(t, st, newFakeMaria(t, 1, state, files...), state)

	files, state = mariaFiles("binlog", 1, 1700001000, binlog.ChecksumCRC32, "1-1-1 1-1-2 1-1-3")
	restored := newFakeMaria(t, 1, state, files...)
	restored.answers["SELECT @@GLOBAL.gtid_slave_pos"] = "0-1-2"
	p, _ := start(t, restored.reading(st))
	_ = awaitProblem(t, p, KindBehind)
	next, err := p.Compare(t.Context(), follow.Start{}, mariaState(""))
	if got := next.Applied.Obstacle(false); err != nil || got != "" || next.Applied.Unlogged.String() != "0-1-2" {
		t.Errorf("got %q, %v for %+v", got, err, next.Applied)
	}
}
