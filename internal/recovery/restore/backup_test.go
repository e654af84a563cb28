package restore

import (
	"errors"
	"strings"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/test/kit/historytest"
)

// TestConfirm: a replay begins only if something confirms the server's gtid_executed, which is 1-4
// here.
// TestNeverHad: another load does not help against commits that have come with a snapshot.
func TestNeverHad(t *testing.T) {
	r := newRig(t)
	for more, ofSource := range map[string]bool{sourceUUID + ":1-99": true, serverUUID + ":1": false} {
		r.server.executed, r.server.purged, r.server.setBy = sourceUUID+":1-4,"+more, sourceUUID+":1-4", "DYNAMIC"
		to := at(8)
		to.Backup.AsServer = true
		_, err := r.Plan(t.Context(), target, to)
		var why *Refusal
		if !errors.As(err, &why) || strings.Contains(why.Next, "use a replica's snapshot") != ofSource {
			t.Errorf("%s: got %+v", more, err)
		}
	}
}

func TestConfirm(t *testing.T) {
	r := newRig(t)
	well := *r.server
	of := func(numbers string) string { return sourceUUID + ":" + numbers }
	for name, tc := range map[string]struct {
		change func(f *fake)
		backup string
		want   string
	}{
		"only the table":      {nil, "", "nothing confirms"},
		"gtid_purged was set": {func(f *fake) { f.setBy = "DYNAMIC" }, "", ""},
		"a clone":             {func(f *fake) { f.cloned = of("1-4") }, "", ""},
		"an old clone":        {func(f *fake) { f.cloned = of("1-2") }, "", "nothing confirms"},
		"its binlog":          {func(f *fake) { f.purged = of("1-2") }, "", ""},
		"an old binlog":       {func(f *fake) { f.purged = of("3-4") }, "", "nothing confirms"},
		"an empty server":     {func(f *fake) { f.executed, f.purged, f.tables = "", "", "0" }, "", ""},
		"a load without":      {func(f *fake) { f.executed, f.purged, f.setBy = "", "", "DYNAMIC" }, "", "no GTIDs"},
		"the operator":        {nil, AsServer, ""},
		"the backup's file":   {nil, of("1-4"), ""},
		"a stale set":         {nil, of("1-6"), "twice: " + of("5-6")},
		"a wrong gtid_purged": {func(f *fake) { f.setBy = "DYNAMIC" }, of("1-6"), "twice"},
		"an earlier use":      {func(f *fake) { f.purged = of("1-2") }, of("1-2"), "the backup: " + of("3-4")},
		"a foreign backup":    {nil, serverUUID + ":1", "never had"},
	} {
		t.Run(name, func(t *testing.T) {
			f := well
			f.executed, f.purged, f.setBy = of("1-4"), of("1-4"), "COMPILED"
			r.server = &f
			if tc.change != nil {
				tc.change(&f)
			}
			to, err := at(8), error(nil)
			if to.Backup, err = ParseBackup(tc.backup); err != nil {
				t.Fatal(err)
			}
			_, err = r.Plan(t.Context(), target, to)
			if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got %v, want %q", err, tc.want)
			}
		})
	}
}

// TestConfirmAgain: the same command continues a replay. It does not trust a backup that was
// restored again.
func TestConfirmAgain(t *testing.T) { historytest.InBubble(t, testConfirmAgain) }

func testConfirmAgain(t *testing.T) {
	r, to := newRig(t), at(8)
	r.server.setBy, r.server.slow, to.Backup.GTIDs = "COMPILED", true, set(t, r.server.executed)
	p, err := r.Plan(t.Context(), target, to)
	if err == nil {
		_, err = r.Step(t.Context(), target, p.End, to.Options, true)
	}
	if err != nil {
		t.Fatal(err)
	}
	r.server.executed = sourceUUID + ":1-5"
	if p, err := r.Plan(t.Context(), target, to); err != nil || p.Left != 3 {
		t.Errorf("during the replay: %+v, %v", p, err)
	}
	r.server.replica, r.server.executed = nil, sourceUUID+":1"
	if _, err := r.Plan(t.Context(), target, to); err == nil || !strings.Contains(err.Error(), "twice") {
		t.Errorf("with a new copy: %v", err)
	}
}

// TestBinlogOfFormerSource: the server still has binlog files from before a failover. They end with
// the last transaction of the former source, and say nothing about those of the present one.
func TestBinlogOfFormerSource(t *testing.T) { historytest.InBubble(t, testBinlogOfFormerSource) }

func testBinlogOfFormerSource(t *testing.T) {
	known := set(t, formerUUID+":1-9,"+sourceUUID+":1-20")
	st := looked{Replayed: mysqlctl.Replayed{Executed: set(t, formerUUID+":1-9,"+sourceUUID+":1-4")}}
	for purged, confirms := range map[string]bool{sourceUUID + ":1-4": false, formerUUID + ":1-9": true} {
		err := Backup{}.confirm(st, mysqlctl.Origin{Purged: set(t, purged), HasTables: true}, known)
		if (err == nil) != confirms {
			t.Errorf("gtid_purged %s: %v", purged, err)
		}
	}
}

// TestStepWithoutPlan: a client of the HTTP API skips the plan. The first step checks the same.
func TestStepWithoutPlan(t *testing.T) { historytest.InBubble(t, testStepWithoutPlan) }

func testStepWithoutPlan(t *testing.T) {
	r := newRig(t)
	r.server.setBy = "COMPILED"
	for backup, want := range map[string]string{"": "nothing confirms", sourceUUID + ":1-4": "twice"} {
		_, err := r.Step(t.Context(), target, r.stream.End(), Options{Backup: Backup{GTIDs: set(t, backup)}}, true)
		if err == nil || !strings.Contains(err.Error(), want) || len(r.server.said) > 0 {
			t.Fatalf("backup %q: %v, after %v", backup, err, r.server.said)
		}
	}
	// The client may repeat the same request, although the server has more than the backup by then.
	backup := Backup{GTIDs: set(t, r.server.executed)}
	for _, done := range []bool{false, true} {
		far, err := r.Step(t.Context(), target, r.stream.End(), Options{Backup: backup}, true)
		if err != nil || far.Done != done {
			t.Fatalf("%+v, %v", far, err)
		}
	}
}

// TestNoAdviceForgets: the statements that set the GTIDs are only for a server that loses none by them.
func TestNoAdviceForgets(t *testing.T) {
	backup, known := Backup{GTIDs: set(t, sourceUUID+":1-4")}, set(t, sourceUUID+":1-10")
	for executed, resets := range map[string]bool{
		"": true, sourceUUID + ":1-3": true, sourceUUID + ":1-5": false, sourceUUID + ":1-3:5": false,
		serverUUID + ":1": false, sourceUUID + ":1-4," + serverUUID + ":1": false,
	} {
		err := backup.compare(looked{Replayed: mysqlctl.Replayed{Executed: set(t, executed)}}, known)
		if why, refused := errors.AsType[*Refusal](err); !refused || strings.Contains(why.Next, "RESET") != resets {
			t.Errorf("%q: %#v", executed, err)
		}
	}
}
