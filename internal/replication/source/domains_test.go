package source

import (
	"fmt"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
)

// TestEndsOfDeletedDomain: the stream of the server 1 has 0-1-9 and 1-1-3.
func TestEndsOfDeletedDomain(t *testing.T) {
	const with, without = "[0-1-9 1-1-3]", "[0-1-9]"
	for name, c := range map[string]struct {
		deleted  bool // as far as the stream knows
		serverID uint32
		state    string
		want     string
	}{
		"not deleted":                    {false, 1, "0-1-9,1-1-3", with},
		"deleted meanwhile":              {false, 1, "0-1-9", without},
		"used again":                     {true, 1, "0-1-9,1-1-1", without},
		"another server lacks it":        {false, 2, "0-1-9", with},
		"another server has deleted it":  {true, 2, "0-1-9", without},
		"another server still has it":    {true, 2, "0-1-9,1-1-3", with},
		"another server has a part only": {true, 2, "0-1-9,1-1-1", with},
	} {
		f := &facts{
			maria:    true,
			serverID: c.serverID,
			executed: mariaState(c.state),
			files:    []logFile{{fakeName(8), 500}},
		}
		s := standing{
			at:       binlog.Position{File: fakeName(7), Pos: 550},
			executed: mariaState("0-1-9,1-1-3"),
			source:   stream.Source{UUID: MariaUUID(1), Version: binlogtest.MariaVersion},
		}
		if c.deleted {
			s.deleted = stream.DeletedDomains{{Last: mariaPosition("1-1-3")}}
		}
		if got := fmt.Sprint(f.ends(s)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// TestOwnListOfDeletedDomain: a domain is deleted once the source's lists have had it, and then lack it.
func TestOwnListOfDeletedDomain(t *testing.T) {
	n := renumbering{executed: mariaState("0-1-9,1-1-3"), unlisted: map[uint32]bool{1: true}}
	for _, c := range [][2]string{{"0-1-5", "0-1-9,1-1-3"}, {"0-1-9,1-1-3", "0-1-9,1-1-3"}, {"0-1-9", "0-1-9"}} {
		n.learn(fakeName(1), mariaState(c[0]))
		if n.executed.Position().String() != c[1] {
			t.Errorf("after the list %s: got %s, want %s", c[0], n.executed.Position(), c[1])
		}
	}
}

// TestDeletedDomainInSlavePos: the source has 1-2-3 in gtid_slave_pos, and its file 9 does not list that domain.
func TestDeletedDomainInSlavePos(t *testing.T) {
	const with, without = "0-1-9,1-2-3", "0-1-9"
	for name, c := range map[string]struct {
		links        []string // the source's binlog state at each link
		stream, want string
	}{
		"idle":                      {[]string{without, without}, with, with},
		"deleted during a link":     {[]string{with}, with, without},
		"deleted between two links": {[]string{with, without}, with, without},
		"a link has stored nothing": {[]string{with, without, without}, with, without},
		"idle, used, and deleted":   {[]string{without, without}, with + ",1-1-4", without},
	} {
		s := standing{
			at: binlog.Position{File: fakeName(7), Pos: 550}, executed: mariaState(c.stream),
			source: stream.Source{UUID: MariaUUID(1), Version: binlogtest.MariaVersion},
		}
		f := &facts{maria: true, serverID: 1, files: []logFile{{fakeName(8), 500}}}
		for _, state := range c.links {
			f.applied, f.executed, f.variables = mariaPosition("1-2-3"), mariaState(state), map[string]string{}
			f.noteIdle(s)
			s.source.Variables = f.variables
		}
		for _, p := range []plan{{}, {byDomain: true}} {
			n := newRenumbering(stream.Resume{Executed: s.executed}, true, p)
			n.beginDomains(f, s, p)
			n.learn(fakeName(9), mariaState(without))
			if got := n.executed.Position().String(); got != c.want {
				t.Errorf("%s, by GTID %v: got %s, want %s", name, p.byDomain, got, c.want)
			}
		}
	}
}

// TestInFiles: the numbers that another server has written are not in the files of a MariaDB.
func TestInFiles(t *testing.T) {
	got := inFiles(mariaState("0-2-3,0-3-5"), mariaState("0-2-3"))
	if first := got.First(gtid.MariaSID(0, 3)); first.GNO != 4 || got.Count() != 2 {
		t.Errorf("got %s, want 0-3-4 and 0-3-5", got)
	}
}

// TestEmptyHistory: a history that has abandoned all transactions still knows where to begin.
func TestEmptyHistory(t *testing.T) {
	s := standing{transactions: 1, histories: history.List{{Number: 2}}}
	if !s.knowsDomains() {
		t.Error("the stream does not know its domains")
	}
}

// TestIsNew: only a new history may continue a reused domain with a GTID from before its deletion.
func TestIsNew(t *testing.T) {
	for _, c := range []struct {
		next    string
		history int
		want    bool
	}{{"1-1-6", 0, true}, {"1-1-3", 0, false}, {"1-1-3", 2, true}, {"1-1-2", 2, false}, {"1-2-3", 2, false}} {
		n := renumbering{executed: mariaState("1-2-4,1-1-5,1-1-2-2"), unsure: map[uint32]bool{1: true}}
		n.beginDomains(&facts{}, standing{begins: history.History{Number: c.history}}, plan{})
		if got := n.isNew(mariaGTID(c.next)); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

// TestResetBetweenTwoStatements: RESET MASTER runs after kingbus has read gtid_binlog_state, and before it
// reads gtid_binlog_pos. The domains must not count as deleted.
func TestResetBetweenTwoStatements(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := newFakeMaria(t, 1, mariaState("0-1-9,1-1-3"))
		f.answers["SELECT @@GLOBAL.gtid_binlog_pos"] = ""
		p, _ := start(t, f.reading(openStream(t)))
		awaitError(t, p, errStateChanged.Error())
	})
}
