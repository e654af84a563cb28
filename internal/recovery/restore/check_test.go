package restore

import (
	"slices"
	"strings"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/settings/account"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/historytest"
)

// refusedFor checks that the plan is refused for all these reasons.
func (r *rig) refusedFor(t *testing.T, to Moment, reasons ...string) {
	t.Helper()
	_, err := r.Plan(t.Context(), target, to)
	for _, want := range reasons {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// start plans a restore, and does its first step.
func (r *rig) start(t *testing.T, to Moment) Plan {
	t.Helper()
	p, err := r.Plan(t.Context(), target, to)
	if err == nil {
		_, err = r.Step(t.Context(), target, p.End, to.Options, true)
	}
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// TestAllObstacles: one refusal has all obstacles, each with its next step.
func TestAllObstacles(t *testing.T) { historytest.InBubble(t, testAllObstacles) }

func testAllObstacles(t *testing.T) {
	r := newRig(t)
	r.Followed = target.Address
	r.Managed = func() ([]mysqlctl.Server, error) {
		return []mysqlctl.Server{{Name: "db1", Host: target.Host, Port: target.Port, UUID: sourceUUID}}, nil
	}
	r.server.variables["replica_exec_mode"] = "IDEMPOTENT"
	r.server.replica = map[string]string{"Channel_Name": "", "Source_User": "x", "Source_Host": "db9"}
	server := []string{"kingbus source stop", "kingbus server remove db1", "replica of db9", "replica_exec_mode"}
	to := at(5)
	to.Backup.GTIDs = set(t, sourceUUID+":1-7")
	r.refusedFor(t, to, append(server, "6 obstacles", "applied twice", "newer than this moment")...)
	r.refusedFor(t, at(1<<30), append(server, "5 obstacles", "in the future")...)

	r.server.uuid = sourceUUID
	if _, err := r.Plan(t.Context(), target, to); err == nil || strings.Contains(err.Error(), "RESET") {
		t.Errorf("the advice for the source itself: %v", err)
	}
}

// TestKeepsEnd: an age names a later moment when the command is repeated. The replay does not follow.
func TestKeepsEnd(t *testing.T) { historytest.InBubble(t, testKeepsEnd) }

func testKeepsEnd(t *testing.T) {
	r := newRig(t)
	age := func(seconds int64) Moment {
		to := at(seconds)
		to.Relative = true
		return to
	}
	r.server.slow = true
	first := r.start(t, age(5))
	for _, tc := range []struct {
		to   Moment
		kept bool
	}{{age(8), true}, {age(4), false}, {at(8), false}} {
		p, err := r.Plan(t.Context(), target, tc.to)
		if err != nil || p.Kept != tc.kept || (p.End == first.End) != tc.kept || tc.kept && *p.Next != *first.Next {
			t.Errorf("%+v: %+v, %v", tc.to, p, err)
		}
	}
	replica := r.server.replica
	r = newRig(t) // without the account
	r.server.replica = replica
	r.refusedFor(t, age(8), "unfinished restore is unknown")
}

// TestLeftovers: a dump was loaded into a server that was not empty.
func TestLeftovers(t *testing.T) { historytest.InBubble(t, testLeftovers) }

func testLeftovers(t *testing.T) {
	r, to := newRig(t), at(5)
	r.server.old, r.server.newest = "payments", "1"
	r.refusedFor(t, to, "`d`.`payments`")
	for newest, warnings := range map[string]int{"0": 1, "-1": 0} {
		r.server.newest = newest
		if p, err := r.Plan(t.Context(), target, to); err != nil || len(p.Warnings) != warnings {
			t.Errorf("the newest table is %s: %q, %v", newest, p.Warnings, err)
		}
	}
	r.server.newest, to.Backup.AsServer = "1", true
	r.start(t, to)
}

// TestSkip: a replay leaves out exactly the named transactions, also after an interruption.
func TestSkip(t *testing.T) { historytest.InBubble(t, testSkip) }

func testSkip(t *testing.T) {
	r := newRig(t)
	without := func(numbers string) Moment {
		to := at(8)
		to.Skip = set(t, sourceUUID+":"+numbers)
		return to
	}
	r.refusedFor(t, without("2"), "too late to skip")
	r.refusedFor(t, without("9"), "not before this moment")
	r.server.slow = true
	if p := r.start(t, without("5")); p.Left != 5 || len(p.Warnings) != 1 {
		t.Errorf("the plan is %+v", p)
	}
	r.server.executed += "," + sourceUUID + ":3"
	r.refusedFor(t, at(8), "has skipped "+sourceUUID+":5")
	r.refusedFor(t, without("3:5"), "too late to skip "+sourceUUID+":3:")
	to := without("5:7")
	p := r.start(t, to)
	if got := set(t, r.server.executed).Line(); got != sourceUUID+":1-3:5:7" {
		t.Errorf("the server has %s before it continues", got)
	}
	r.server.slow = false
	r.server.start()
	far, err := r.Step(t.Context(), target, p.End, to.Options, false)
	if err != nil || !far.Done || len(far.Doubts) != 1 || !strings.Contains(far.Doubts[0].Text, "parent in d.p: 2.") {
		t.Errorf("%+v, %v", far, err)
	}
}

// TestSkipWithoutAccount: a restore from the archive loses its account when the command ends. The
// next attempt still knows what was skipped.
func TestSkipWithoutAccount(t *testing.T) {
	const own, mistake = "DO 1", sourceUUID + ":5"
	stopped := func(t *testing.T, killed bool) (*rig, Moment) {
		r, to := newRig(t), at(8)
		to.Skip, to.Backup.GTIDs = set(t, mistake), set(t, r.server.executed)
		r.server.variables["init_replica"], r.server.broken = own, "Duplicate entry"
		r.start(t, to)
		r.server.executed, r.server.broken = sourceUUID+":1-6", ""
		var err error
		if killed {
			err = r.Users.Change(t.Context(), func(all *account.Table) ([]account.Change, error) {
				return []account.Change{{Account: all.All()[0], Drop: true}}, nil
			})
		} else {
			err = r.Abandon(t.Context(), target)
		}
		if err != nil {
			t.Fatal(err)
		}
		return r, to
	}
	finishes := func(t *testing.T, r *rig, to Moment, warns bool) {
		t.Helper()
		far, err := r.Step(t.Context(), target, r.start(t, to).End, to.Options, false)
		if err != nil || !far.Done || strings.Contains(strings.Join(far.Warnings, " "), "--skipped "+mistake) != warns {
			t.Errorf("%+v, %v", far, err)
		}
		if _, kept := r.server.persisted["init_replica"]; kept || r.server.variables["init_replica"] != own {
			t.Errorf("the note is left: %v, %v", r.server.variables, r.server.persisted)
		}
	}
	forgetful := at(8)
	forgetful.Backup.AsServer = true
	for name, killed := range map[string]bool{"detached": false, "killed": true} {
		historytest.RunBubble(t, name, func(t *testing.T) {
			r, to := stopped(t, killed)
			r.refusedFor(t, at(8), "has skipped "+mistake)
			r.refusedFor(t, forgetful, "has skipped "+mistake)
			finishes(t, r, to, true)
		})
	}
	historytest.RunBubble(t, "a transaction by hand", func(t *testing.T) {
		r, to := stopped(t, false)
		r.server.executed = sourceUUID + ":1-7"
		r.refusedFor(t, forgetful, "have changed since")
		to.Backup = forgetful.Backup
		finishes(t, r, to, true)
	})
	historytest.RunBubble(t, "a backup with the mistake", func(t *testing.T) {
		r, to := stopped(t, false)
		r.server.executed, to.Backup = sourceUUID+":1-7", Backup{}
		r.refusedFor(t, to, "have changed since")
		to.Backup.GTIDs = set(t, r.server.executed)
		r.refusedFor(t, to, "too late to skip")
		to.Skip = gtid.Set{}
		finishes(t, r, to, false)
	})
}

// TestAddress: the server gets an address at which it reaches kingbus.
func TestAddress(t *testing.T) { historytest.InBubble(t, testAddress) }

func testAddress(t *testing.T) {
	r, to := newRig(t), at(5)
	check := func(host string) {
		t.Helper()
		r.server.said = nil
		r.start(t, to)
		if !slices.ContainsFunc(r.server.said, func(sql string) bool {
			return strings.Contains(sql, "SOURCE_HOST = '"+host+"'")
		}) {
			t.Errorf("the server does not replicate from %s: %q", host, r.server.said)
		}
	}
	r.server.slow, r.server.seen = true, "2001:db8::1:41234"
	check("2001:db8::1")
	r.server.replica["Replica_IO_Running"], r.server.replica["Last_IO_Error"] = "Connecting", "no route"
	to.From = mysqlctl.Node{Host: "gateway", Port: 13307}
	check("gateway")
}

// TestProviderFilter: a filter may leave out the tables of a managed service, and nothing else.
func TestProviderFilter(t *testing.T) { historytest.InBubble(t, testProviderFilter) }

func testProviderFilter(t *testing.T) {
	r := newRig(t)
	r.server.slow = true
	r.start(t, at(5))
	for filter, allowed := range map[string]bool{
		`Replicate_Wild_Ignore_Table mysql.rds%,mysql.\_\_%`: true,
		"Replicate_Ignore_Table mysql.rds_heartbeat2":        true,
		"Replicate_Wild_Ignore_Table mysql.rds%,d.%":         false,
		"Replicate_Wild_Ignore_Table mysql.__%":              false,
		"Replicate_Wild_Do_Table mysql.rds%":                 false,
	} {
		name, rules, _ := strings.Cut(filter, " ")
		r.server.replica[name] = rules
		if _, err := r.Plan(t.Context(), target, at(5)); (err == nil) != allowed {
			t.Errorf("%s: %v", filter, err)
		}
		delete(r.server.replica, name)
	}
}

func TestBefore(t *testing.T) {
	files := stream.Files{{Name: "b.000001", Size: 100}, {Name: "b.000002", Size: 50}, {Name: "b.000003", Size: 70}}
	for distance, want := range map[uint64]string{
		10: "b.000003:50", 60: "b.000003:4", 70: "b.000002:40", 120: "b.000001:90", 999: "b.000001:4",
	} {
		if got := before(files, binlog.Position{File: "b.000003", Pos: 60}, distance); got.String() != want {
			t.Errorf("%d bytes: got %v, want %s", distance, got, want)
		}
	}
}
