package source

import (
	"strings"
	"testing"

	"kingbus/internal/formats"
	"kingbus/internal/history"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/settings/follow"
	"kingbus/internal/stream"
	"kingbus/test/kit/binlogtest"
)

// TestMistypedReused: GTIDs that kingbus does not have cannot be reused ones.
func TestMistypedReused(t *testing.T) { inBubble(t, testMistypedReused) }

func testMistypedReused(t *testing.T) {
	st, f := openStream(t), newFake(t, "9.7.4")
	f.files = someFiles(1, binlog.ChecksumCRC32, 3000, 3000)
	p, stop := start(t, f.config(Adapt(st)))
	defer stop()
	awaitExecuted(t, p, st, mustSet(fakeUUID+":1-2"))
	for text, refused := range map[string]bool{
		otherUUID + ":2": true, fakeUUID + ":20": true, "0-1-2": true, fakeUUID + ":2," + otherUUID + ":1": true,
		fakeUUID + ":2": false, fakeUUID + ":2-99": false,
	} {
		reused, err := gtid.ParseAnySet(text)
		if err != nil {
			t.Fatal(err)
		}
		_, err = p.Compare(t.Context(), follow.Start{}, reused)
		if got := err != nil && strings.Contains(err.Error(), "named as reused"); got != refused {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// TestMariaAfterReset: a new history has abandoned all transactions, so the stream has no GTID.
func TestMariaAfterReset(t *testing.T) {
	f := &facts{
		version: binlogtest.MariaVersion, maria: true, serverID: 2, logBin: true, gtidMode: "OFF",
		executed: mariaState("0-1-1"), files: []logFile{{"binlog.000001", 500}},
	}
	f.before = func(binlog.Position) (gtid.Position, bool, error) { return gtid.Position{}, true, nil }
	s := standing{
		format: formats.MariaGTIDs, transactions: 4,
		source:    stream.Source{UUID: MariaUUID(2), ServerID: 2, Version: binlogtest.MariaVersion},
		histories: history.List{{Number: 2, Server: MariaUUID(2), Abandoned: mariaState("0-1-4")}},
	}
	if p, err := makePlan(f, s, follow.Start{}, 1<<32-1); err != nil || !p.byDomain || !p.anew {
		t.Errorf("got %+v, %v", p, err)
	}
}
