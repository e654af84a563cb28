package backups

import (
	"testing"
	"time"

	"kingbus/internal/health/distrust"
)

// twoNights returns two backups of a server. The test of the second one has found that d.t differs.
func twoNights(uuid string, role Role) Listing {
	var l Listing
	for day := range 2 {
		began := time.Date(2027, 1, 1+day, 0, 0, 0, 0, time.UTC)
		l.Backups = append(l.Backups, Backup{Manifest: Manifest{
			ID: newID(began), Began: began, Ended: began.Add(time.Minute), Server: Server{UUID: uuid, Role: role},
		}})
	}
	first, second := l.Backups[0], &l.Backups[1]
	second.Tests = []Result{{
		Backup: second.ID, Restored: first.ID, Ended: second.Began.Add(time.Hour), Tables: 2, Equal: 1,
		Different: []string{"d.t"}, Failure: "tables differ",
	}}
	return l
}

// TestSourceBackupsDiffer: the tables become suspect at the replicas, once, and only the older backup has a doubt.
func TestSourceBackupsDiffer(t *testing.T) {
	l, servers := twoNights("s", RoleSource), map[string]string{"s": "db1", "r": "db2", "compared": "db3"}
	now := l.Backups[1].Began.Add(2 * time.Hour)
	drifts, table := Binlog{Wrong: distrust.Table{}.Check("compared", now)}.Learn(l, servers, now)
	open := table.Open("r")
	if len(drifts)+len(table.Open("s"))+len(table.Open("compared")) > 0 || len(open) != 1 || open[0].Names() != "d.t" {
		t.Fatalf("got %+v and %+v", drifts, table)
	}
	table = table.End(func(distrust.Record) bool { return true }, now)
	if _, again := (Binlog{Wrong: table}).Learn(l, servers, now); len(again.Records) != len(table.Records) {
		t.Errorf("the same test counts twice: %+v", again)
	}
	marked, _ := Binlog{}.Mark(l.Backups) // the leader may have been down
	older, newer := marked[0], marked[1]
	if len(older.DoubtsAt(older.Began, "it")) > 0 || len(older.Doubts()) != 1 || len(newer.Doubts()) > 0 {
		t.Errorf("got %q and %q", older.Doubts(), newer.Doubts())
	}
}

// TestRepairExplainsTest: the backup after a repair differs from the one before it, which blames no server.
func TestRepairExplainsTest(t *testing.T) {
	l := twoNights("r", RoleReplica)
	found := l.Backups[0].Began.Add(time.Hour)
	for table, blames := range map[string]bool{"d.t": false, "d.other": true} {
		in := Binlog{Wrong: distrust.Table{}.Add(distrust.Record{
			Reason: distrust.Compared, UUID: "r", Scope: distrust.Scope{Tables: []string{table}}, Until: found,
		}, found)}
		drifts, wrong := in.Learn(l, nil, found.Add(48*time.Hour))
		open := wrong.Open("r")
		if len(drifts) > 0 != blames || blames && (len(open) != 1 || open[0].Names() != "d.t") {
			t.Errorf("%s: got %+v and %+v", table, drifts, wrong)
		}
	}
}

// TestDriftDisputesSource: a replica differs from a backup of the source, so a later backup of the source has a doubt.
// After a switch to the replica and a rebuild of the source, a test from that backup blames nobody.
func TestDriftDisputesSource(t *testing.T) {
	l := twoNights("r", RoleReplica)
	l.Backups[0].Server = Server{UUID: "s", Role: RoleSource}
	now := l.Backups[1].Began.Add(2 * time.Hour)
	backup := func(role Role, hours time.Duration) Backup {
		began := now.Add(hours * time.Hour)
		return Backup{Manifest: Manifest{ID: newID(began), Began: began, Server: Server{UUID: "s", Role: role}}}
	}
	during, rebuilt := backup(RoleSource, 1), backup(RoleReplica, 3)
	var in Binlog
	for _, servers := range []map[string]string{nil, {"s": "db1", "r": "db2"}} {
		in.Drifts, in.Wrong = Binlog{}.Learn(l, servers, now)
		marked, _ := in.Mark(append(l.Backups, during))
		if got := marked[2].Doubts(); len(got) > 0 != (servers != nil) {
			t.Fatalf("with the managed servers %v: got %q", servers, got)
		}
	}
	in.Drifts, _ = in.Drifts.End(func(Drift) bool { return true }, DriftAccepted, now.Add(2*time.Hour))
	rebuilt.Tests = []Result{{
		Backup: rebuilt.ID, Restored: during.ID, Ended: now.Add(4 * time.Hour), Tables: 1, Different: []string{"d.t"},
		Failure: "tables differ",
	}}
	in.Wrong = in.Wrong.End(func(distrust.Record) bool { return true }, now.Add(2*time.Hour))
	marked, drifts := in.Mark(append(l.Backups, during, rebuilt))
	if len(marked[2].Doubts()) == 0 || len(drifts) != 1 {
		t.Errorf("got %q and %+v", marked[2].Doubts(), drifts)
	}
}
