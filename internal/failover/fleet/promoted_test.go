package fleet

import (
	"strings"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/stream"
)

func TestChooseWritable(t *testing.T) {
	node := func(host, cluster, gtidMode string) source.Node {
		return source.NodeOf(map[string]string{
			"hostname": host, "wsrep_local_state_uuid": cluster, "wsrep_gtid_mode": gtidMode, "log_slave_updates": "ON",
		})
	}
	in := func(cluster, name string, changes ...func(*Listed)) Listed {
		l := Listed{Server: mysqlctl.Server{Name: name}, State: &mysqlctl.State{}}
		l.state.Known = roleParts
		l.node = node(name, cluster, "ON")
		l.state.Member.Cluster = cluster
		for _, change := range changes {
			change(&l)
		}
		return l
	}
	missing, err := gtid.ParseAnySet("1-11-5")
	if err != nil {
		t.Fatal(err)
	}
	isSource := func(l *Listed) { l.Source = true }
	cutOff := func(l *Listed) { l.state.Member.CutOff = true }
	donor := func(l *Listed) { l.state.Member.Unsynced = "it is a donor" }
	behind := func(l *Listed) { l.Lacks = missing }
	noMode := func(l *Listed) { l.node = node(l.Name, "c", "OFF") }
	galera, g2, g3 := node("g1", "c", "ON"), in("c", "g2"), in("c", "g3")
	for name, tc := range map[string]struct {
		list      []Listed
		followed  source.Node
		linked    bool
		want, why string
	}{
		"the source works":        {list: []Listed{g2, in("c", "g1", isSource), g3}},
		"the source is lost":      {list: []Listed{{}, g2, g3}, followed: galera, want: "g2"},
		"a group":                 {list: []Listed{{}, g2, g3}, want: "g2"},
		"the binlog still comes":  {list: []Listed{{}, g2, g3}, linked: true},
		"the source is cut off":   {list: []Listed{in("c", "g1", isSource, cutOff), g2, g3}, linked: true, want: "g2"},
		"one is a donor":          {list: []Listed{in("c", "g2", donor), g3}, want: "g3"},
		"the only one is a donor": {list: []Listed{in("c", "g2", donor)}, want: "g2"},
		"one is behind":           {list: []Listed{in("c", "g2", behind), g3}, want: "g3"},
		"one has other GTIDs":     {list: []Listed{in("c", "g2", noMode), g3}, followed: galera, want: "g3"},
		"all have other GTIDs":    {list: []Listed{in("c", "g2", noMode)}, followed: galera, why: "wsrep_gtid_mode=ON"},
		"all are behind":          {list: []Listed{in("c", "g2", behind)}, why: "g2: it lacks transactions"},
		"none is synced":          {list: []Listed{in("c", "g2", donor), in("c", "g3", donor)}, why: "g3 --promoted"},
		"no majority":             {list: []Listed{in("c", "g2", cutOff)}, why: "g2: it is cut off"},
		"no cluster":              {list: []Listed{in("", "a"), in("", "b")}, why: "a, b accept writes"},
		"two clusters":            {list: []Listed{g2, in("d", "h1")}, why: "switchover NAME --promoted"},
		"another cluster": {
			list: []Listed{in("d", "h1"), in("d", "h2")}, followed: galera, why: "h1 --promoted",
		},
		"it has restarted without syncs": {
			list: []Listed{in("", "r1", func(l *Listed) { l.seen.Crash = "id" })}, why: "accept crashed_unsynced r1",
		},
	} {
		got, why := chooseWritable(tc.list, tc.followed, tc.linked)
		if got != tc.want || !strings.Contains(why, tc.why) || (why == "") != (tc.why == "") {
			t.Errorf("%s: got %q, %q, want %q, %q", name, got, why, tc.want, tc.why)
		}
	}
}

// TestSharedServerID: if several managed servers have the server_id of the source, its address decides.
func TestSharedServerID(t *testing.T) {
	servers := []mysqlctl.Server{{Host: "g1", UUID: "server-id-11"}, {Host: "g2", UUID: "server-id-11"}}
	last := stream.Source{UUID: "server-id-11@0123456789ab", ServerID: 11, Version: "11.8.9-MariaDB"}
	for host, want := range map[string]int{"g1": 0, "g2": 1, "proxy": -1} {
		last.Host = host
		if got := indexOf(servers, last); got != want {
			t.Errorf("%s: got %d, want %d", host, got, want)
		}
		if got := indexOf(servers[:1], last); got != 0 {
			t.Errorf("%s: got %d for a single server", host, got)
		}
	}
}
