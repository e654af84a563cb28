package fleet

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/stream"
)

// TestLateMembers: kingbus tries each fit member once, and then stays, so that the operator can begin a new history.
func TestLateMembers(t *testing.T) {
	const group, foreign = "aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa", "bbbbbbbb-aaaa-aaaa-aaaa-aaaaaaaaaaaa"
	member := func(name, cluster string, readOnly bool, newer string) Listed {
		set, err := gtid.ParseAnySet(newer)
		if err != nil {
			t.Fatal(err)
		}
		l := Listed{Server: mysqlctl.Server{Name: name, Host: name}, State: &mysqlctl.State{}, Errant: set}
		l.State.ReadOnly, l.state.Member.Cluster, l.state.Executed = readOnly, cluster, set
		return l
	}
	list := []Listed{
		member("first", group, false, group+":1"), member("outside", foreign, false, group+":1"),
		member("errant", group, true, foreign+":1"), member("stale", group, true, ""),
		member("secondary", group, true, group+":1"), member("last", group, false, group+":1"),
	}
	var p poller
	var now stream.Status
	at := list[0]
	for _, want := range []string{"secondary", "last", ""} {
		stuck := p.markLate(list, Link{Address: at.Address(), Refusal: source.KindLostHistory}, now)
		if at = otherMember(list, *stuck, source.Node{}); at.Name != want {
			t.Fatalf("after %s comes %q, want %q", stuck.Name, at.Name, want)
		}
	}
	now.SourceEnd.Pos, now.Executed = 4, list[0].Errant
	p.markLate(list, Link{}, now)
	if list[0].late {
		t.Error("kingbus avoids a member although it has caught up with it")
	}
}

func TestAlternatives(t *testing.T) {
	replica := Alternatives{Others: true, Replica: "r1"}
	behind := source.Problem{Kind: source.KindBehind, Diverged: true}
	denied := source.Problem{Kind: source.KindLogin, Err: &wire.Error{Code: wire.ErAccessDenied}}
	purged := source.Problem{Kind: source.KindLostHistory, Diverged: true}
	const own, failover = "own step", "kingbus failover r1 --force"
	for _, tc := range []struct {
		Alternatives
		problem source.Problem
		want    []string
	}{
		{replica, behind, []string{failover, own}},
		{replica, denied, []string{failover, own}},
		{replica, source.Problem{Kind: source.KindKey}, []string{own, failover}},
		{replica, purged, []string{own}},
		{replica, source.Problem{Kind: source.KindDiskFull}, []string{own}},
		{Alternatives{}, behind, []string{own}},
		{Alternatives{Others: true, Replica: "r1", Absent: "r1"}, source.Problem{PowerLoss: true}, []string{own}},
		{
			Alternatives{Others: true, Absent: "r1"}, source.Problem{PowerLoss: true},
			[]string{"kingbus restore into DIR --to latest --replica", "kingbus server rejoin r1", own},
		},
		{
			Alternatives{Others: true, Absent: "r1", Unready: "`START REPLICA`"}, source.Problem{PowerLoss: true},
			[]string{"START REPLICA", own},
		},
		{Alternatives{Others: true, Replica: "r1", Automatic: true}, source.Problem{PowerLoss: true}, nil},
		{Alternatives{Others: true, Replica: "r1", Manual: "why"}, source.Problem{PowerLoss: true}, []string{own}},
		{Alternatives{Others: true}, behind, []string{"kingbus server list", own}},
		{Alternatives{Others: true, ByTool: true, Replica: "r1"}, behind, []string{own}},
		{Alternatives{Others: true, Member: "g3"}, purged, []string{"kingbus switchover g3 --promoted", own}},
	} {
		tc.problem.Action = "`" + own + "`"
		next := tc.Advise(tc.problem)
		var got []string
		for i, part := range strings.Split(next, "`") {
			if i%2 == 1 {
				got = append(got, part)
			}
		}
		if strings.Join(got, "|") != strings.Join(tc.want, "|") {
			t.Errorf("%s: got %q, want the commands %q", tc.problem.Kind, next, tc.want)
		}
	}
}

// TestLateAtSamePosition: the secondary that has supplied the missing transaction ends at the position at which the
// primary had ended before.
func TestLateAtSamePosition(t *testing.T) {
	const group = "aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa"
	before, err := gtid.ParseSet(group + ":1-67")
	after, other := gtid.ParseSet(group + ":1-68")
	if err != nil || other != nil {
		t.Fatal(err, other)
	}
	end := binlog.Position{File: "binlog.000001", Pos: 27089}
	late := lateBinlog{end: end, stored: before, had: after, at: time.Now()}
	if !late.applies(stream.Status{SourceEnd: end, Executed: before}) {
		t.Error("kingbus would try the primary again, although nothing has arrived")
	}
	if late.applies(stream.Status{SourceEnd: end, Executed: after}) {
		t.Error("kingbus would never return to the primary")
	}
}
