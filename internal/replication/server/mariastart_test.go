package server

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
)

// sentMaria returns the GTIDs and incidents that a client at a position gets, and how the dump
// ends. set has more assignments of user variables.
func sentMaria(t *testing.T, r *rig, have string, set ...string) string {
	t.Helper()
	c := r.dialPlain()
	defer closeQuietly(c)
	steps := []step{
		{setCRC, "OK"}, {"SET @mariadb_slave_capability = 4", "OK"},
		{fmt.Sprintf("SET @slave_connect_state = '%s'", have), "OK"},
	}
	for _, assignment := range set {
		steps = append(steps, step{"SET " + assignment, "OK"})
	}
	play(t, c, steps)
	tr := recordDump(t, c, dumpPayload("", 4, flagNonBlock, 9), nil)
	var got []string
	for _, ev := range tr.full {
		h, err := binlog.ParseHeader(ev)
		if err != nil {
			t.Fatal(err)
		}
		switch h.Type {
		case binlog.TypeIncident:
			got = append(got, "incident")
		case binlog.TypeMariaGTID:
			g, err := binlog.ParseMariaGTID(ev, binlog.ChecksumCRC32)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, g.GTID.String())
		}
	}
	return strings.Join(append(got, tr.lines[len(tr.lines)-2]), " ") // the last line is "closed"
}

// wantMaria checks the beginning of the result of sentMaria.
func wantMaria(t *testing.T, r *rig, have, want string, set ...string) {
	t.Helper()
	if got := sentMaria(t, r, have, set...); !strings.HasPrefix(got, want) {
		t.Errorf("at %q with %q: got %s, want %s", have, set, got, want)
	}
}

// TestMariaUntilBefore: with SQL_BEFORE_GTIDS, each domain ends before its GTID.
func TestMariaUntilBefore(t *testing.T) { virtual(t, testMariaUntilBefore) }

func testMariaUntilBefore(t *testing.T) {
	r, more := madeMaria(t)
	more(mariaGTID(1, 7, 1), mariaGTID(1, 7, 2), mariaGTID(0, 7, 20))
	for until, want := range map[string]string{
		"0-7-11":       "EOF",
		"0-7-13":       "0-7-11 0-7-12 EOF",
		"0-7-15":       "0-7-11 0-7-12 0-7-13 EOF",
		"0-7-12,1-7-2": "0-7-11 1-7-1 EOF",
	} {
		wantMaria(t, r, "0-7-10", want, "@slave_until_gtid = '"+until+"'", "@slave_gtid_until_before_gtids = 1")
	}
	wantMaria(t, r, "0-7-10", "0-7-11 EOF", "@slave_until_gtid = '0-7-11'", "@slave_gtid_until_before_gtids = 0")
}

// TestMariaUnknownVariables: a dump is refused if an unknown variable selects transactions.
func TestMariaUnknownVariables(t *testing.T) { virtual(t, testMariaUnknownVariables) }

func testMariaUnknownVariables(t *testing.T) {
	r, _ := madeMaria(t)
	for set, want := range map[string]string{
		"@Slave_Until_Time = '12:00'": "MySQL error 1236 (HY000): kingbus does not support @slave_until_time",
		"@slave_gtid_new_mode = 1":    "MySQL error 1236 (HY000): kingbus does not support @slave_gtid_new_mode",
		"@slave_gtid_new_mode = 0":    "0-7-13 EOF",
		"@slave_colour = 'red'":       "0-7-13 EOF",
	} {
		wantMaria(t, r, "0-7-12", want, set)
	}
}

// emptyMaria returns a rig that follows a MariaDB, and the writer of its files.
func emptyMaria(t *testing.T, change ...func(*Config)) (*rig, *binlogtest.Maria) {
	t.Helper()
	r := newRig(t, change...)
	r.follow(stream.Source{
		ServerID: 7, Version: binlogtest.MariaVersion, Variables: map[string]string{"binlog_checksum": "CRC32"},
	})
	return r, &binlogtest.Maria{
		Writer: binlogtest.Writer{ServerID: 7, Time: 1700000000, Checksum: binlog.ChecksumCRC32},
	}
}

// TestMariaIncident: a replica gets the incidents after its last transaction, wherever the index
// has its points.
func TestMariaIncident(t *testing.T) {
	for _, size := range []int{100, 255<<10 + 400, 255<<10 + 460, 255<<10 + 520, 255<<10 + 580, 300 << 10} {
		runVirtual(t, fmt.Sprint(size, " bytes"), func(t *testing.T) {
			r, w := emptyMaria(t)
			content := w.Transaction(w.Begin([]byte(binlog.Magic), "binlog.000001"), mariaGTID(0, 7, 1), size)
			r.addFile("binlog.000001", w.Incident(w.Incident(content)), 1)
			wantMaria(t, r, "0-7-1", "incident incident EOF")
			r.append(w.Transaction(nil, mariaGTID(0, 7, 2), 100), resumed(t, content), 1)
			wantMaria(t, r, "0-7-1", "incident incident 0-7-2 EOF")
			wantMaria(t, r, "0-7-2", "EOF")
			r.addFile("binlog.000002", w.Incident(w.Begin([]byte(binlog.Magic), "binlog.000002")), 1)
			wantMaria(t, r, "0-7-2", "incident EOF")
		})
	}
}

// TestMariaPromotedSource: a replica may be at a GTID that the source has only in gtid_slave_pos.
func TestMariaPromotedSource(t *testing.T) {
	const diverged = "MySQL error 1236 (HY000): Error: connecting slave requested to start from GTID"
	for name, tc := range map[string]struct {
		logged     []int64 // of the source itself
		have, want string
	}{
		"later writes":        {[]int64{101, 102}, "0-9-100", "0-7-101 0-7-102 EOF"},
		"earlier writes":      {[]int64{5}, "0-9-100", "EOF"},
		"both":                {[]int64{5, 101}, "0-9-100", "0-7-101 EOF"},
		"a replica that lags": {[]int64{101}, "0-9-99", diverged},
		"a replica with more": {[]int64{101}, "0-9-101", diverged},
	} {
		runVirtual(t, name, func(t *testing.T) {
			now := stream.SourceNow{ServerID: 7}
			now.Applied.Add(mariaGTID(0, 9, 100))
			for _, n := range tc.logged {
				now.Executed.Add(mariaGTID(0, 7, n))
			}
			r, w := emptyMaria(t, func(c *Config) {
				c.Source = func(context.Context) (stream.SourceNow, error) { return now, nil }
			})
			content := w.Begin([]byte(binlog.Magic), "binlog.000001")
			for _, n := range tc.logged {
				content = w.Transaction(content, mariaGTID(0, 7, n), 100)
			}
			r.addFile("binlog.000001", content, 1)
			wantMaria(t, r, tc.have, tc.want, "@slave_gtid_strict_mode = 1")
		})
	}
}

// TestMariaResetSource: a strict replica may be at a GTID of the source itself that the source has only in
// gtid_slave_pos. Without a response of the source, the replica must not stop.
func TestMariaResetSource(t *testing.T) {
	const (
		gap    = "MySQL error 1236 (HY000): The binlog on the master is missing the GTID"
		unsure = "MySQL error 1053 (08S01): kingbus: the binlog lacks the replica's GTID 0-7-100"
	)
	for name, tc := range map[string]struct {
		server     uint32
		applied    int64
		err        error
		have, want string
	}{
		"at that position":    {7, 100, nil, "0-7-100", "0-7-101 0-7-102 EOF"},
		"a replica that lags": {7, 100, nil, "0-7-99", gap},
		"a replica with more": {7, 99, nil, "0-7-100", gap},
		"the source is down":  {7, 100, errors.New("connection refused"), "0-7-100", unsure},
		"another server":      {8, 100, nil, "0-7-100", unsure},
	} {
		runVirtual(t, name, func(t *testing.T) {
			now := stream.SourceNow{ServerID: tc.server}
			now.Applied.Add(mariaGTID(0, 7, tc.applied))
			r, w := emptyMaria(t, func(c *Config) {
				c.Source = func(context.Context) (stream.SourceNow, error) { return now, tc.err }
			})
			content := w.Begin([]byte(binlog.Magic), "binlog.000001")
			for _, n := range []int64{101, 102} {
				content = w.Transaction(content, mariaGTID(0, 7, n), 100)
			}
			r.addFile("binlog.000001", content, 1)
			wantMaria(t, r, tc.have, tc.want, "@slave_gtid_strict_mode = 1")
			wantMaria(t, r, tc.have, "0-7-101 0-7-102 EOF")
		})
	}
}

// archivedPlace is a stream whose archive has one place.
type archivedPlace struct {
	Stream
	place stream.Place
}

func (a archivedPlace) Find(ctx context.Context, t stream.Target) (stream.Place, error) {
	if t.Position == a.place.Position {
		return a.place, nil
	}
	return a.Stream.Find(ctx, t)
}

// TestMariaArchivedPosition: BINLOG_GTID_POS also knows files that are only in the archive.
func TestMariaArchivedPosition(t *testing.T) { virtual(t, testMariaArchivedPosition) }

func testMariaArchivedPosition(t *testing.T) {
	place := stream.Place{
		Position: binlog.Position{File: "binlog.000008", Pos: 500},
		Executed: gtid.FromBinlogState([]gtid.GTID{mariaGTID(0, 7, 4)}),
	}
	r, _ := madeMaria(t, func(c *Config) { c.Stream = archivedPlace{c.Stream, place} })
	c := r.dialPlain()
	for file, want := range map[string]string{"binlog.000008": "0-7-4", "binlog.000007": ""} {
		res, err := c.Query(t.Context(), "SELECT BINLOG_GTID_POS('"+file+"', 500)")
		if err != nil {
			t.Fatal(err)
		}
		if got := res.Rows[0][0]; string(got) != want || (got == nil) != (want == "") {
			t.Errorf("%s: got %q, want %q", file, got, want)
		}
	}
}
