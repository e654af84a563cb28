package binlog

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"strings"
	"testing"

	"kingbus/internal/mysql/gtid"
)

// trackerRules is the checksum of the effects of all events in TestTrackerRules.
const trackerRules = "fbefa04c3aedc6dd3e84c71cd1f3606e66cdb721d857477b6fa9ca85ed0ff481"

// TestTrackerRules detects an event whose effect differs from that in earlier releases. During an
// upgrade, nodes of both releases are in one cluster, and must agree on the effect of every event.
//
// If this test fails, the change affects an event that earlier releases know: its effect differs,
// it is refused now, or it was refused before. Such a change needs a new format of the cluster, see
// "What an event does" in docs/format/entry.md. Change the checksum only together with the format.
func TestTrackerRules(t *testing.T) {
	sum := sha256.New()
	queries := []string{
		"q:BEGIN", "q:COMMIT", "q:ROLLBACK", "q:ROLLBACK TO a", "q:rollback work",
		"q:XA START 'a'", "q:XA END 'a'", "q:XA COMMIT 'a'", "q:XA ROLLBACK 'a'", "q:INSERT", "q:",
	}
	var events [][]byte
	for _, name := range append(queries, "FDE", "GTID", "ANONYMOUS", "MARIA", "MARIA standalone") {
		events = append(events, makeStep(t, name))
	}
	for typ := range 256 {
		for _, flags := range []uint16{0, FlagIgnorable, FlagArtificial} {
			for _, last := range []byte{0, 1} { // whether these rows are the last ones of their statement
				body := make([]byte, 30)
				body[tableIDSize] = last
				events = append(events, makeEvent(Header{Type: EventType(typ), Flags: flags}, body))
			}
		}
	}
	for state := range stateCount {
		for _, formatted := range []bool{false, true} {
			for _, ev := range events {
				tr := Tracker{state: state, formatted: formatted, checksum: ChecksumCRC32}
				addNext(sum, &tr, ev)
			}
		}
	}
	for _, g := range goldens(t) {
		var tr Tracker
		for rest := g.file[MagicSize:]; len(rest) > 0; {
			h, err := ParseHeader(rest)
			if err != nil {
				t.Fatal(err)
			}
			addNext(sum, &tr, rest[:h.Length])
			rest = rest[h.Length:]
		}
	}
	if got := hex.EncodeToString(sum.Sum(nil)); got != trackerRules {
		t.Errorf("the checksum is %s instead of %s: see the comment of this test", got, trackerRules)
	}
}

// addNext adds the effect of an event to the checksum.
func addNext(sum hash.Hash, tr *Tracker, ev []byte) {
	e, err := tr.Next(ev)
	old := *tr // as in those releases, which did not know the GTIDs of MariaDB
	old.ForgetMaria()
	if e.GTID.SID.Tag == "-" {
		e.GTID = gtid.GTID{}
	}
	malformed, unsupported := errors.Is(err, ErrMalformed), errors.Is(err, ErrUnsupported)
	fmt.Fprintln(sum, malformed, unsupported, e.Boundary, e.Began, e.Ended, e.GTID, e.Length, e.Announced)
	sum.Write(old.AppendBinary(nil))
}

// TestTrackerCut passes more or fewer bytes of a long event to the tracker. The effect must be the
// same: the leader sees the event as it arrives from the source, and the nodes see it as it was
// split for the log.
func TestTrackerCut(t *testing.T) {
	space := strings.Repeat(" ", MaxWhole)
	for _, text := range []string{
		"ROLLBACK" + space + "TO a", "ROLLBACK " + space + "WORK",
		"BEGIN" + space, "COMMIT" + space, "XA START" + space, "INSERT" + space,
	} {
		ev := makeQuery(text)
		var want string
		for _, n := range []int{MaxWhole, MaxWhole + 1, len(ev) - 1, len(ev)} {
			tr := Tracker{state: stateBegun, formatted: true, checksum: ChecksumCRC32}
			e, err := tr.Next(ev[:n])
			got := fmt.Sprintf("%+v, %v, state %x", e, err, tr.AppendBinary(nil))
			if want == "" {
				want = got
			}
			if got != want {
				t.Errorf("%.10q…: with %d bytes %s, with %d bytes %s", text, n, got, MaxWhole, want)
			}
		}
	}
}
