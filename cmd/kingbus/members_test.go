package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/node"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/replication/source"
	"kingbus/internal/settings/acking"
)

// status returns the state of a member in a sample cluster.
func memberStatus(name string, change func(*cluster.MemberStatus)) cluster.MemberStatus {
	m := cluster.MemberStatus{
		Member: cluster.Member{ID: uint64(len(name) + int(name[len(name)-1])), Name: name, Address: name + ":8407"},
		Up:     true,
		Last:   100,
	}
	if change != nil {
		change(&m)
	}
	return m
}

func TestMembersTable(t *testing.T) {
	c := api.Cluster{Name: "n1", Role: api.RoleLeader, Leader: "n1", LeaderID: 1, Members: []cluster.MemberStatus{
		memberStatus(
			"n1",
			func(m *cluster.MemberStatus) { m.Self, m.Leader, m.Match, m.State = true, true, 100, "replicate" },
		),
		memberStatus("n2", func(m *cluster.MemberStatus) { m.Match, m.Last, m.State = 90, 93, "replicate" }),
		memberStatus("n3", func(m *cluster.MemberStatus) {
			m.Up, m.Match, m.Last, m.Error, m.State = false, 40, 41, "dial: \x1b[31mrefused", "probe"
		}),
		memberStatus("n4", func(m *cluster.MemberStatus) {
			m.Learner, m.Installing, m.Last = true, &cluster.Progress{Done: 3 << 30, Total: 10 << 30}, 0
		}),
		memberStatus("n5", func(m *cluster.MemberStatus) { m.Up, m.Last = false, 0 }),
		memberStatus("n6", func(m *cluster.MemberStatus) { m.Full, m.Last = true, 120 }),
		memberStatus("n7", func(m *cluster.MemberStatus) { m.Hangs, m.Last, m.Match = true, 0, 7 }),
	}}
	var b bytes.Buffer
	if err := writeMembers(&b, c); err != nil {
		t.Fatal(err)
	}
	want := `  NAME  ADDRESS  ROLE     UP   LAG  STATE
  n1    n1:8407  leader   yes  0    -
  n2    n2:8407  voter    yes  7    replicates
  n3    n3:8407  voter    NO   60   down: dial: ?[31mrefused
  n4    n4:8407  learner  yes  100  fetches the log, 3.0 GiB of 10.0 GiB
  n5    n5:8407  voter    NO   -    not heard from
  n6    n6:8407  voter    yes  0    DISK FULL
  n7    n7:8407  voter    yes  93   DISK HANGS
`
	if b.String() != want {
		t.Errorf("got\n%s\nwant\n%s", b.String(), want)
	}
	now := time.Unix(1000, 0)
	for _, tc := range []struct {
		change func(*api.Cluster)
		want   string
	}{
		{func(*api.Cluster) {}, "7 nodes, 6 of which vote; this node, n1, leads"},
		{func(c *api.Cluster) { c.Role, c.Leader = api.RoleFollower, "n2" },
			"7 nodes, 6 of which vote; n2 leads, this node, n1, is a follower"},
		{func(c *api.Cluster) {
			c.Role, c.Stale, c.StaleSince = api.RoleFollower, true, now.Add(-90*time.Second)
		}, "7 nodes, 6 of which vote; NO LEADER is known to this node, n1, for 2m"},
		{func(c *api.Cluster) {
			*c = api.Cluster{Name: "n1", Role: api.RoleWaiting, Address: "h:1", Stale: true}
		}, "this node, n1, waits to be added to a cluster; its address is h:1"},
		{func(c *api.Cluster) { *c = api.Cluster{Name: "n1", Role: api.RoleLearner, ID: 7, LeaderID: 2} },
			"this node, n1, is joining cluster 7"},
	} {
		c := c
		tc.change(&c)
		if got := clusterText(c, now); got != tc.want {
			t.Errorf("got %q, want %q", got, tc.want)
		}
	}
}

// A follower's state of the source is not shown as an error. The status of a single node shows no
// cluster.
func TestStatusText(t *testing.T) {
	st := api.Status{
		Ready: true,
		Now:   time.Unix(5000, 0),
		Node:  api.Node{Term: 3},
		Cluster: api.Cluster{
			Name:     "n1",
			Role:     api.RoleFollower,
			Leader:   "n2",
			LeaderID: 2,
			Members:  []cluster.MemberStatus{memberStatus("n1", nil), memberStatus("n2", nil)},
		},
		Source: api.Source{
			Address: "db:3306",
			Connection: source.Connection{
				State: api.SourceFollowed, Error: "this is old", ErrorAt: time.Unix(4000, 0),
			},
			LeaderSemiSync: &semisync.Status{
				Mode:         acking.ModeAuto,
				State:        semisync.StateWaiting,
				Since:        time.Unix(4990, 0),
				Acknowledged: 7,
			},
		},
	}
	var b bytes.Buffer
	if err := printStatus(&b, st); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"follower in term 3", "followed by the leader, n2, at db:3306",
		"  last error   this is old", "  semi-sync    the source waits for kingbus, since 10s ago; 7 acknowledgements",
		"2 nodes, 2 of which vote", "NAME  ADDRESS"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
	if strings.Contains(b.String(), "ERROR") {
		t.Errorf("unexpected error in\n%s", b.String())
	}
	st.Cluster.Members, st.Cluster.Role, st.Source.State = st.Cluster.Members[:1], api.RoleLeader,
		"waiting to connect again"
	b.Reset()
	if err := printStatus(&b, st); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(b.String(), "cluster") || strings.Contains(b.String(), "NAME") ||
		!strings.Contains(b.String(), "leader in term 3") ||
		!strings.Contains(b.String(), "  ERROR") {
		t.Errorf("the status of a single node:\n%s", b.String())
	}
}

// A node only counts the acknowledgements of its replicas. Its status must not suggest that commits wait.
func TestStatusOfLateReplicas(t *testing.T) {
	st := api.Status{Replicas: []api.Replica{{}}}
	st.SemiSync.Enabled, st.SemiSync.Clients = true, 1
	var b bytes.Buffer
	if err := printStatus(&b, st); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"FALLEN BACK", "commits wait for replicas only with acknowledge=quorum+N"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
}

func TestNodeExit(t *testing.T) {
	for kind, want := range map[error]int{
		node.ErrSettings: exitUsage, node.ErrRefused: exitRefused, node.ErrStore: exitStore,
		node.ErrStopTimeout: exitKilled, errors.New("another one"): exitFailed,
	} {
		if got := nodeExit(fmt.Errorf("x: %w", kind)); got != want {
			t.Errorf("%v: exit code %d, want %d", kind, got, want)
		}
	}
}

func TestVotersText(t *testing.T) {
	for n, want := range map[int]string{
		1: "has one voter.", 2: "2 voters and needs all of them", 3: "3 voters and can lose 1 of them.",
		4: "can lose 1 of them, no more than with 3.", 5: "5 voters and can lose 2 of them.",
	} {
		if got := votersText(n); !strings.Contains(got, want) {
			t.Errorf("%d: got %q", n, got)
		}
	}
}

func TestVerdict(t *testing.T) {
	different := cluster.Difference{Node: "n2", From: 3, To: 5, Error: "its entries differ"}
	missing := cluster.Difference{Node: "n3", Error: "it is down"}
	for _, tc := range []struct {
		v    cluster.Verified
		code int
		want []string
	}{
		{cluster.Verified{From: 2, To: 9, Nodes: []string{"n2", "n3"}}, 0,
			[]string{"compared this node with n2, n3: 8 entries, 2 to 9", "no difference"}},
		{cluster.Verified{From: 2, To: 9}, 0, []string{"no other node was compared; read 8 entries, 2 to 9",
			"no difference"}},
		{cluster.Verified{From: 9, To: 3, Nodes: []string{"n2"}}, 0, []string{"no entries"}},
		{cluster.Verified{From: 2, To: 9, Differences: []cluster.Difference{missing}}, exitFailed,
			[]string{"not compared: n3: it is down"}},
		{cluster.Verified{From: 2, To: 9, Differences: []cluster.Difference{missing, different}}, exitDamage,
			[]string{"DIFFERENT: n2, entries 3 to 5: its entries"}},
	} {
		var b bytes.Buffer
		if err := printVerified(&b, tc.v); err != nil {
			t.Fatal(err)
		}
		for _, want := range tc.want {
			if !strings.Contains(b.String(), want) {
				t.Errorf("no %q in\n%s", want, b.String())
			}
		}
		code := 0
		var e *exitError
		if errors.As(verifyError(tc.v), &e) {
			code = e.code
		}
		if code != tc.code || (code == 0) != strings.Contains(b.String(), "no difference") {
			t.Errorf("exit code %d, want %d, of\n%s", code, tc.code, b.String())
		}
	}
}

func TestProgress(t *testing.T) {
	var b bytes.Buffer
	p := newProgress(&b, "")
	for done := range uint64(100) {
		p.show("n4 fetches the log", done<<20, 100<<20)
	}
	p.end()
	if got := b.String(); got != "n4 fetches the log: 0 B of 100.0 MiB, 0%\n" {
		t.Errorf("not on a terminal: got %q", got)
	}
	b.Reset()
	p = &progress{out: &b, live: true}
	p.show("waiting for n4", 0, 0)
	p.show("waiting for n4", 0, 0)
	for done := range uint64(101) {
		p.show("n4 fetches the log", done<<20, 200<<20)
	}
	p.show("n4 fetches the log", 300<<20, 400<<20) // the total is larger than expected
	p.show("n4 is 5 entries behind", 0, 0)
	p.end()
	got := b.String()
	if strings.Count(got, "waiting for n4") != 1 || strings.Contains(got, "\n") ||
		!strings.HasSuffix(got, "n4 is 5 entries behind\r\x1b[K") {
		t.Errorf("on a terminal: got %q", got)
	}
	for _, want := range []string{"n4 fetches the log", "200 MiB", "%"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q on a terminal: %q", want, got)
		}
	}
}

// TestWatched: an export and an inspection show their progress.
func TestWatched(t *testing.T) {
	dir, files := makeFolder(t)
	var b, out bytes.Buffer
	shown := &progress{out: &b, live: true}
	if err := exportFolder(t.Context(), dir, nil, currentFile, &out, shown); err != nil ||
		out.Len() != len(files["binlog.000002"]) {
		t.Errorf("%d bytes, %v", out.Len(), err)
	}
	shown.end()
	size := fmt.Sprintf("/%.0f KiB", float64(out.Len())/1024) // in the format of the progress bar
	if got := b.String(); !strings.Contains(got, "binlog.000002") || !strings.Contains(got, size) {
		t.Errorf("an export of %s shows %q", size, got)
	}
	b.Reset()
	in := inspection{out: &out, dir: dir, shown: &progress{out: &b, live: true}}
	if err := in.run(vfs.OS{}); err != nil {
		t.Fatal(err)
	}
	if got := b.String(); !strings.Contains(got, "reading the log") || !strings.Contains(got, " KiB") ||
		strings.Contains(got, "\n") {
		t.Errorf("an inspection shows %q", got)
	}
}

// fakeNode answers like a node whose cluster advances by one step with each request.
type fakeNode struct {
	mu       sync.Mutex
	steps    []func(c *api.Cluster)
	at       int
	promotes []api.Code // results of the requests to promote, in this order; after them 204
	asked    []string
}

func (f *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	code, body := http.StatusNoContent, ""
	switch {
	case r.Method == http.MethodGet:
		c := api.Cluster{
			Leader: "n1",
			Members: []cluster.MemberStatus{
				memberStatus("n1", func(m *cluster.MemberStatus) { m.Leader, m.Last = true, 5000 }),
			},
		}
		f.steps[min(f.at, len(f.steps)-1)](&c)
		f.at++
		b, err := json.Marshal(c)
		if err != nil {
			panic(err)
		}
		code, body = http.StatusOK, string(b)
	case strings.HasSuffix(r.URL.Path, "/promote") && len(f.promotes) > 0:
		code, body = http.StatusTeapot, fmt.Sprintf(`{"error": "not yet", "code": %q}`, f.promotes[0])
		f.promotes = f.promotes[1:]
	}
	if r.Method != http.MethodGet {
		f.asked = append(f.asked, r.Method+" "+r.URL.Path+" "+r.Header.Get("Content-Type"))
	}
	w.WriteHeader(code)
	_, _ = w.Write([]byte(body))
}

func TestAddWaits(t *testing.T) {
	t.Parallel()
	n4 := func(change func(*cluster.MemberStatus)) func(*api.Cluster) {
		return func(c *api.Cluster) {
			c.Members = append(
				c.Members,
				memberStatus("n4", func(m *cluster.MemberStatus) { m.Learner = true; change(m) }),
			)
		}
	}
	nothing := func(*api.Cluster) {}
	down := n4(func(m *cluster.MemberStatus) { m.Up, m.Error = false, "refused" })
	fetches := n4(func(m *cluster.MemberStatus) { m.Installing = &cluster.Progress{Done: 1 << 20, Total: 4 << 20} })
	behind := n4(func(m *cluster.MemberStatus) { m.Last = 3999 })
	close := n4(func(m *cluster.MemberStatus) { m.Last = 4000 })
	voter := n4(func(m *cluster.MemberStatus) { m.Learner = false })
	for _, tc := range []struct {
		name     string
		steps    []func(*api.Cluster)
		promotes []api.Code
		learner  bool
		out      string // expected text at the end
		err      string
		asked    int // expected requests to promote
	}{
		{"all the way", []func(*api.Cluster){nothing, down, fetches, behind, close, close, close, voter},
			[]api.Code{api.CodeConflict, api.CodeNoLeader}, false, "n4 is a voter now. The cluster has 2 voters",
			"", 3},
		{"as a learner", []func(*api.Cluster){behind, close}, nil, true, "stays a learner", "", 0},
		{"the node is already a voter", []func(*api.Cluster){voter}, nil, false, "n4 is a voter now", "", 0},
		{"the node is removed", []func(*api.Cluster){fetches, nothing}, nil, false, "", "it was removed", 0},
		{"refused for good", []func(*api.Cluster){close}, []api.Code{api.CodeInternal}, false, "", "not yet", 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f := &fakeNode{steps: tc.steps, promotes: tc.promotes}
			server := httptest.NewServer(f)
			defer server.Close()
			var out, errs bytes.Buffer
			a := addition{
				c:     newClient(server.URL, "", nil),
				name:  "n4",
				out:   textTo(&out),
				shown: newProgress(&errs, ""),
			}
			err := a.wait(t.Context(), !tc.learner)
			if tc.err == "" && err != nil || tc.err != "" && (err == nil || !strings.Contains(err.Error(), tc.err)) {
				t.Errorf("got %v, want %q", err, tc.err)
			}
			if !strings.Contains(out.String(), tc.out) || len(f.asked) != tc.asked {
				t.Errorf("said %q, asked %q", out.String(), f.asked)
			}
			for _, asked := range f.asked {
				if asked != "POST /api/v1/cluster/nodes/n4/promote application/json" {
					t.Errorf("asked %q", asked)
				}
			}
		})
	}
}
