package backups

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive"
	"kingbus/test/kit/formattest"
)

func TestDriftsRecord(t *testing.T) {
	formattest.Check[Drifts](t, formats.Setting, formats.DriftsKey)
}

// copyFrom names the server of each backup: s is the source, f is foreign, and other letters are replicas.
func (w *week) copyFrom(servers string) {
	roles := map[string]Role{"s": RoleSource, "f": RoleForeign}
	for i, letter := range strings.Split(servers, "") {
		w.Backups[i].Server = Server{Name: letter, UUID: letter, Role: cmp.Or(roles[letter], RoleReplica)}
	}
}

// step applies "2-4" (the tables of these two days differ), "2=4" (they are equal), or "rebuilt5" and "accepted5"
// (on day 5). The leader stores the drifts before such an end.
func (w *week) step(i int, step string) {
	last := int(step[len(step)-1] - '0')
	if len(step) > 3 {
		stored := ParseDrifts(meta.Encode(w.Judge(w.Binlog).Drifts))
		w.Drifts, _ = stored.End(func(Drift) bool { return true }, DriftEnd(step[:len(step)-1]), day(last))
		return
	}
	r := Result{Restored: idOf(int(step[0] - '0')), Backup: idOf(last), Tables: 1, Equal: 1}
	r.Ended = day(last).Add(time.Duration(i+1) * time.Minute)
	if step[1] == '-' {
		r.Equal, r.Failure = 0, "tables differ"
	}
	w.on(last).Tests = append(w.on(last).Tests, r)
}

// drifts returns the days of the backups with a doubt, the servers with a finding, and whether there is any finding.
func (w *week) drifts() string {
	v := w.Judge(w.Binlog)
	s, text := v.Summary(w.Now), ""
	for _, b := range v.Backups {
		if b.Drift != nil {
			text += fmt.Sprint(b.Began.Day())
		}
	}
	text += "|"
	for _, d := range s.Drifted {
		text += d.Server
	}
	return fmt.Sprint(text, "|", s.Failed())
}

func TestDrifts(t *testing.T) {
	for _, tc := range []struct{ name, servers, steps, want string }{
		{"sound", "rrrr", "2=4 4=6", "||false"},
		{"compared with itself", "rrrr", "2-4 4=6 6=8", "468|r|true"},
		{"fails each night", "rrrr", "2-4 2-6 2-8", "468|r|true"},
		{"repaired", "rrrr", "2-4 2-6 2=8", "46||false"},
		{"repeated without the table", "rrrr", "2-4 2=4 4=6", "||false"},
		{"compared with the source", "rrsr", "2-4 2=6 6=8", "4||false"},
		{"the source is compared with it", "rrrs", "2-4 4=6 6=8", "4||false"},
		{"only the source has passed", "rrss", "2-4 2=6 6=8", "4|r|true"},
		{"only another replica has passed", "rrqq", "2-4 4-6 6=8", "4|r|true"},
		{"differs from the source", "rrsr", "2=4 4-6", "48|r|true"},
		{"an earlier backup of its own", "rsrr", "4-6 2=8", "68|r|true"},
		{"the source itself has changed", "ssss", "2-4 4=6", "||false"},
		{"a foreign server", "rfrr", "2-4 4-6 6=8", "||false"},
		{"rebuilt", "rrrr", "2-4 2-6 rebuilt7", "46||false"},
		{"rebuilt, and tested", "rrrr", "2-4 rebuilt5 4-6 2=8", "4||false"},
		{"rebuilt in vain", "rrrr", "2-4 rebuilt5 2-6", "468|r|true"},
		{"accepted", "rrrr", "2-4 2-6 accepted7 6=8", "46||false"},
		{"accepted, and differs again", "rrrr", "2-4 accepted5 4-8", "48|r|true"},
	} {
		w := newWeek()
		w.copyFrom(tc.servers)
		for i, step := range strings.Fields(tc.steps) {
			w.step(i, step)
		}
		if got := w.drifts(); got != tc.want {
			t.Errorf("%s: got %s, want %s", tc.name, got, tc.want)
		}
		w.Drifts = ParseDrifts(meta.Encode(w.Judge(w.Binlog).Drifts))
		if again := w.Judge(w.Binlog).Drifts; !slices.Equal(again, w.Drifts) {
			t.Errorf("%s: the leader would store %v after %v", tc.name, again, w.Drifts)
		}
		w.Backups = w.Backups[2:]
		if got, want := w.drifts(), strings.TrimLeft(tc.want, "24"); got != want {
			t.Errorf("%s, after two backups have expired: got %s, want %s", tc.name, got, want)
		}
	}
}

// TestDriftsWithoutRoles: for a backup of 0.8.0, the binlog shows whether its server was the source.
func TestDriftsWithoutRoles(t *testing.T) {
	for _, tc := range []struct{ server, version, want string }{
		{"r", "8.4.2", "468|r|true"},
		{"s", "8.4.2", "||false"},
		{"server-id-2", "11.8.2-MariaDB", "468|r|true"},
		{"server-id-1", "11.8.2-MariaDB", "||false"},
		{"", "8.4.2", "468|r|true"},
	} {
		w := newWeek()
		w.Source = archive.Source{UUID: "r", ServerID: 2} // it was promoted since
		for i := range w.Head {
			w.Head[i].Source = archive.Source{UUID: "s", ServerID: 1}
		}
		for i := range w.Backups {
			w.Backups[i].Server = Server{Name: "r", UUID: tc.server, Version: tc.version}
		}
		w.step(0, "2-4")
		w.step(1, "4=6")
		if got := w.drifts(); got != tc.want {
			t.Errorf("%+v: got %s", tc, got)
		}
	}
}

// TestLastGoodStays has the reasons of the four backups, with a retention that needs only the last one.
func TestLastGoodStays(t *testing.T) {
	for _, tc := range []struct{ servers, steps, want string }{
		{"rrrr", "2-4 4=6 6=8", "[last_good] [last_failed] [] [begins_window reaches_present]"},
		{"rrrr", "2-4 2-6 rebuilt7", "[last_good] [] [last_failed] [begins_window reaches_present]"},
		{"rrrr", "2-4 accepted5 4=6 6=8", "[] [] [last_proven] [begins_window last_proven reaches_present]"},
		{"rrff", "", "[] [begins_window reaches_present] [] [begins_window reaches_present]"},
	} {
		w := newWeek()
		w.Age = time.Hour
		w.copyFrom(tc.servers)
		for i, step := range strings.Fields(tc.steps) {
			w.step(i, step)
		}
		stays := w.Judge(w.Binlog).Plan(w.Policy, w.Head).Stays
		if got := fmt.Sprint(stays[idOf(2)], stays[idOf(4)], stays[idOf(6)], stays[idOf(8)]); got != tc.want {
			t.Errorf("%s %s: got %s, want %s", tc.servers, tc.steps, got, tc.want)
		}
	}
}

// TestStagingHidesNoTest: a copy of the nightly job also tests the backups of the staging server.
func TestStagingHidesNoTest(t *testing.T) {
	for _, tc := range []struct {
		servers, steps   string
		failed, untested bool
	}{
		{"ssff", "2-4 6=8", true, true},
		{"ssff", "6=8", false, true},
		{"ffff", "6=8", false, false},
		{"ffff", "2=4 6-8", true, true},
	} {
		w := newWeek()
		w.copyFrom(tc.servers)
		for i, step := range strings.Fields(tc.steps) {
			w.step(i, step)
		}
		if s := w.Judge(w.Binlog).Summary(day(9)); s.Failed() != tc.failed || s.Untested != tc.untested {
			t.Errorf("%+v: failed is %v, and untested %v", tc, s.Failed(), s.Untested)
		}
	}
}
