package verdict

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// summaryCase changes the facts of a healthy cluster, and has the codes of the verdict that follows.
type summaryCase struct {
	change func(*Facts)
	Situation
	codes, says string // says is in the text of Writes, or in its next step
}

func crashed(f *Facts) { f.Linked, f.Ending = false, EndCrash }

func TestSummarize(t *testing.T) {
	unlinked := func(f *Facts) { f.Linked = false }
	ended := &Leaderless{Voters: 3, Down: []string{"k2", "k3"}, Ended: 2}
	cutOff := &Leaderless{Voters: 3, Down: []string{"k2", "k3"}, Ended: 1}
	checkSummaries(t, map[string]summaryCase{
		"all is well": {nil, Situation{}, "free nothing ready", "nothing that blocks"},
		"no source":   {nil, Situation{NoSource: true}, "unknown unknown unknown", "no source"},
		"no cluster":  {nil, Situation{Leaderless: &Leaderless{}}, "unknown unknown unknown", "no cluster"},
		"an election": {nil, Situation{Leaderless: &Leaderless{Voters: 3}}, "unknown unknown unknown", "electing"},
		"no majority": {nil, Situation{Leaderless: ended}, "blocked unknown blocked", "without k2 and k3"},
		"no majority, no semi-sync": {
			func(f *Facts) { f.Guarantee = &Guarantee{Risks: []string{"off"}} }, Situation{Leaderless: ended},
			"unknown possible blocked", "It is unknown whether",
		},
		"no majority, never seen": {
			func(f *Facts) { f.Auto, f.Guarantee = false, nil }, Situation{Leaderless: ended},
			"unknown unknown manual", "With semi-sync",
		},
		"no majority, crash": {crashed, Situation{Leaderless: ended}, "blocked nothing blocked", "crashed, and"},
		"cut off":            {nil, Situation{Leaderless: cutOff}, "unknown unknown unknown", "does not reach k2 and"},
		"cut off, crash":     {crashed, Situation{Leaderless: cutOff}, "unknown unknown unknown", "repair the network"},
		"crash":              {crashed, Situation{}, "blocked nothing ready", "by itself"},
		"crash, manual": {
			func(f *Facts) { crashed(f); f.Auto = false }, Situation{}, "blocked nothing manual", "kingbus failover",
		},
		"shutdown": {
			func(f *Facts) { f.Linked, f.Ending = false, EndShutdown }, Situation{}, "blocked possible blocked",
			"which loses nothing",
		},
		"stopped": {
			func(f *Facts) { f.Linked, f.Stopped = false, true }, Situation{},
			"blocked unknown blocked", "source start",
		},
		"after server leave": {
			func(f *Facts) { *f = Facts{Stopped: true} }, Situation{},
			"unknown unknown manual", "after `kingbus server leave`, remove the nodes",
		},
		"the last step of a failover": {
			func(f *Facts) { f.Linked, f.Stopped, f.Switching, f.Promoting = false, true, true, true }, Situation{},
			"blocked unknown switching", "ends the switch by itself",
		},
		"no link": {
			unlinked, Situation{LinkError: "dial tcp 1.2.3.4:5: i/o timeout", LinkNext: "look"},
			"blocked unknown ready", "(1.2.3.4:5 does not respond) look",
		},
		"full disks": {nil, Situation{Full: []string{"k1"}}, "blocked nothing ready", "no disk space on k1"},
		"held":       {nil, Situation{Held: true}, "blocked nothing ready", "replicas that lag"},
		"deferred":   {nil, Situation{Deferred: true}, "blocked nothing ready", "replicas that lag"},
	})
}

// TestSummarizeSource: the verdict follows the state of the source and of the servers that could replace it.
func TestSummarizeSource(t *testing.T) {
	closedBy := func(name string) func(*Facts) { return func(f *Facts) { f.ClosedBy = name } }
	newKey := Situation{LinkError: "another key", LinkNext: "accept"}
	checkSummaries(t, map[string]summaryCase{
		"read-only":        {closedBy("read_only"), Situation{}, "blocked nothing ready", "SET GLOBAL read_only = OFF"},
		"offline":          {closedBy("offline_mode"), Situation{}, "blocked nothing ready", "is offline"},
		"read-only InnoDB": {closedBy("innodb_read_only"), Situation{}, "blocked nothing ready", "restart"},
		"a read-only replica": {
			func(f *Facts) { f.ClosedBy, f.Replica = "read_only", true }, Situation{},
			"unknown nothing ready", "replicates from another",
		},
		"variables not seen": {
			func(f *Facts) { f.Unseen = true }, Situation{}, "unknown unknown ready", "cannot see",
		},
		"two acknowledgements": {nil, Situation{Wanted: 2, Acknowledging: 1}, "blocked nothing ready", "count = 1"},
		"two replicas":         {nil, Situation{Wanted: 2, Acknowledging: 2}, "free nothing ready", ""},
		"shutting down": {
			func(f *Facts) { f.Ending = EndShutdown }, Situation{}, "unknown possible blocked", "shutting down",
		},
		"a crash before the link ends": {
			func(f *Facts) { f.Ending = EndCrash }, Situation{}, "unknown nothing ready", "has restarted",
		},
		"another key after a crash": {
			func(f *Facts) { crashed(f); f.Answers = true }, newKey, "blocked unknown blocked", "(another key) accept",
		},
		"another key after a shutdown": {
			func(f *Facts) { f.Linked, f.Ending, f.Answers = false, EndShutdown, true }, newKey,
			"blocked possible blocked", "(another key) accept",
		},
		"stopped after a crash": {
			func(f *Facts) { crashed(f); f.Stopped = true }, Situation{}, "blocked nothing blocked", "is stopped",
		},
		"no server checked": {func(f *Facts) { f.Candidate = "" }, Situation{}, "free nothing unknown", ""},
		"no server checked, crash": {
			func(f *Facts) { crashed(f); f.Candidate = "" }, Situation{}, "blocked nothing unknown", "checks which",
		},
		"no server checked, a bypass": {
			func(f *Facts) {
				f.Candidate, f.Witnessed, f.AcceptCrash, f.Guarantee.Bypasses = "", true, true, []string{"timeout"}
			},
			Situation{}, "free nothing unknown", "",
		},
	})
}

func checkSummaries(t *testing.T, cases map[string]summaryCase) {
	t.Helper()
	for name, tc := range cases {
		f := Facts{Auto: true, Linked: true, Managed: true, Guarantee: &Guarantee{SemiSync: true}, Candidate: "r1"}
		if tc.change != nil {
			tc.change(&f)
		}
		tc.Since = time.Unix(1000, 0)
		s := Summarize(f, tc.Situation)
		codes := fmt.Sprintf("%s %s %s", s.Writes.Code, s.Loss.Code, s.Failover.Code)
		if codes != tc.codes || !strings.Contains(s.Writes.Text+" "+s.Writes.Next, tc.says) {
			t.Errorf("%s: %+v, want %s and %q", name, s.Verdict, tc.codes, tc.says)
		}
		if blocked := s.Writes.Code == WritesBlocked; blocked == s.Writes.Since.IsZero() {
			t.Errorf("%s: since %s", name, s.Writes.Since)
		}
		if c := s.Writes.Command; c != "" && (!strings.Contains(s.Writes.Next, c) || f.Ending == EndShutdown) {
			t.Errorf("%s: the command is %q", name, c)
		}
		if tc.Leaderless != nil && s.Failover.To != "" {
			t.Errorf("%s: a node without a leader names the candidate %s", name, s.Failover.To)
		}
	}
}

func TestRestorable(t *testing.T) {
	at := func(hour int) time.Time { return time.Date(2026, 1, 31, hour, 0, 0, 0, time.UTC) }
	for want, a := range map[string]*Archive{
		"nodes 09:00:00 UTC, from the nodes, if you have a backup; there is no archive": nil,
		"archive 01:00:00 to 2026-01-31 08:00:00 UTC, from the archive, if you have":    {at(1), at(8), 0, "", nil},
		"gaps 01:00:00 to 2026-01-31 08:00:00 UTC, WITH GAPS":                           {at(1), at(8), 2, "", nil},
		"nodes the range of the archive is not known: no leader":                        {Error: "no leader"},
		"nodes the archive has nothing yet":                                             {},
	} {
		code, text, _ := strings.Cut(want, " ")
		if got := restorableOf(Binlog{at(5), at(9), a}); string(got.Code) != code || !strings.Contains(got.Text, text) {
			t.Errorf("got %+v, want %s", got, want)
		}
	}
	if got := restorableOf(Binlog{}); got.Code != RestorableNothing {
		t.Errorf("without a binlog: %+v", got)
	}
}

func TestPlain(t *testing.T) {
	for _, tc := range [][2]string{
		{
			"db1 at db1:3306: connect to db1:3306: dial tcp 10.0.0.1:3306: connect: connection refused",
			"db1:3306 refuses connections",
		},
		{"it is down: dial peer k2:8407: dial tcp 10.0.0.2:8407: i/o timeout", "it is down: k2:8407 does not respond"},
		{"dial tcp [::1]:3306: connect: no route to host; wait", "there is no route to [::1]:3306; wait"},
		{"dial tcp: lookup db9 on 10.0.0.53:53: no such host", "the name of db9 is not in the DNS"},
		{"read tcp 1.1.1.1:4->2.2.2.2:3306: read: connection reset by peer", "2.2.2.2:3306 has closed the connection"},
		{"db at db:1: connect to db:1: dial tcp 1.1.1.1:1: operation was canceled", "db:1: operation was canceled"},
		{"dial peer k2:1: the peer closed it (read from peer: unexpected EOF)", "k2:1: the peer closed it"},
		{"the peer no longer answers: EOF", "the peer no longer answers"},
		{"db2: STOP REPLICA: context deadline exceeded; wait", "db2: STOP REPLICA: no response in time; wait"},
		{"read from the source at b.1:9: unexpected EOF", "read from the source at b.1:9: the connection was closed"},
		{
			"its state cannot be read: r1 at r1:1: connect to r1:1: dial tcp 1.1.1.1:1: connect: connection refused",
			"its state cannot be read: r1:1 refuses connections",
		},
		{"it cannot write: broken pipe", "it cannot write: broken pipe"},
		{"it cannot connect: dial tcp a:1: i/o timeout", "it cannot connect: a:1 does not respond"},
		{"it cannot connect to a:1: dial tcp b:1: i/o timeout", "it cannot connect to a:1: b:1 does not respond"},
		{"ask the source at a:1: connect to a:1: i/o timeout", "ask the source at a:1: a:1 does not respond"},
		{"no link (db at a:1: connect to a:1: i/o timeout)", "no link (a:1 does not respond)"},
		{"the lookup failed: no rows", "the lookup failed: no rows"},
		{"it waits, because dial tcp a:1: i/o timeout", "it waits, because a:1 does not respond"},
		{"context canceled", "interrupted"},
		{"table: EOFS", "table: EOFS"},
		{"it cannot read: no disk", "it cannot read: no disk"},
		{"read from the source at b.1:9: it has closed", "read from the source at b.1:9: it has closed"},
		{"error 1045: access denied", "error 1045: access denied"},
	} {
		if got := Plain(tc[0]); got != tc[1] || Plain(got) != got { // the console repeats it for stored texts
			t.Errorf("%q: got %q, want %q", tc[0], got, tc[1])
		}
	}
}

// TestFailoverCommand: the status offers a failover only for a source that is lost.
func TestFailoverCommand(t *testing.T) {
	for name, tc := range map[string]struct {
		facts      Facts
		lost, want bool
	}{
		"crashed":                  {Facts{Ending: EndCrash}, false, true},
		"no voter reaches it":      {Facts{}, true, true},
		"only the leader lacks it": {Facts{}, false, false},
		"it answers":               {Facts{Answers: true}, true, false},
		"another tool promotes":    {Facts{Follow: true}, true, false},
		"an unread shutdown":       {Facts{Ending: EndShutdown}, true, false},
	} {
		tc.facts.Managed = true
		if w := Summarize(tc.facts, Situation{Lost: tc.lost}).Writes; (w.Command != "") != tc.want {
			t.Errorf("%s: %+v", name, w)
		}
	}
}

// TestWaitHasWayOn: a failover waits for a minute if a backup blocks the replica, and only the list says so.
func TestWaitHasWayOn(t *testing.T) {
	if next := replacement(Failover{Code: FailoverUnknown}, Facts{}); !strings.Contains(next, "kingbus server list") {
		t.Error(next)
	}
}

func TestRestorableFromBackups(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	for b, want := range map[Backups]Restorable{
		{From: at(3)}:               {Code: RestorableBackups, From: at(3), To: at(8)},
		{From: at(3), Failed: true}: {Code: RestorableBadBackups, From: at(3), To: at(8)},
		{From: at(3), To: at(4)}:    {Code: RestorableBadBackups, From: at(3), To: at(4)},
		{}:                          {Code: RestorableBadBackups},
	} {
		got := restorableOf(Binlog{Archive: &Archive{Oldest: at(1), Newest: at(8), Backups: &b}})
		if got.Code != want.Code || !got.From.Equal(want.From) || !got.To.Equal(want.To) {
			t.Errorf("%+v: got %+v", b, got)
		}
	}
}

// TestWaitingNeedsALink: a source without semi-sync may have restarted with it since the last link.
func TestWaitingNeedsALink(t *testing.T) {
	for linked, want := range map[bool]string{true: "do not wait", false: "It is unknown whether"} {
		w := unacknowledged(Facts{Linked: linked, Guarantee: &Guarantee{}}, "the disks are full", "")
		if !strings.Contains(w.Text, want) {
			t.Errorf("linked: %v: got %q, want %q", linked, w.Text, want)
		}
	}
}
