package monitor

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/health/verdict"
	"kingbus/internal/port/primaryproxy"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/replication/readproxy"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/archive/upload"
	"kingbus/test/kit/clitest"
	"kingbus/test/kit/need"
)

// healthySite returns the status of a MariaDB site with all parts.
func healthySite() (api.Status, api.Topology) {
	v := verdict.Summarize(verdict.Facts{
		Auto: true, Linked: true, Managed: true, Witnessed: true, MariaDB: true, Candidate: "r1",
		Guarantee: &verdict.Guarantee{SemiSync: true},
	}, verdict.Situation{})
	return api.Status{
		Ready: true, Verdict: &v, Archive: &upload.Status{BehindBytes: 1, Settings: upload.SettingsArchived},
		Port: &primaryproxy.Status{Held: 1}, Reads: &readproxy.Status{},
		Source:  api.Source{Address: "db1:3306", LeaderSemiSync: &semisync.Status{}},
		Cluster: api.Cluster{Members: []cluster.MemberStatus{{Up: true}, {Up: true}, {Up: true}}},
	}, api.Topology{Verdict: v}
}

func TestShortStatusFits(t *testing.T) {
	need.NoRace(t)
	st, topology := healthySite()
	text := shortStatus(st, topology, 100)
	complains := strings.Contains(text, "PROBLEM") || strings.Contains(text, "CRITICAL")
	if strings.Count(text, "\n") > 22 || complains || strings.Count(text, "except ") != 1 {
		t.Error(text)
	}
	for line := range strings.SplitSeq(text, "\n") {
		if len(line) > 100 {
			t.Errorf("too long: %s", line)
		}
	}
}

// TestProblemsStayOnScreen: the summary of the parts gives way to the problems.
func TestProblemsStayOnScreen(t *testing.T) {
	need.NoRace(t)
	st, topology := healthySite()
	for n := 1; n <= 12; n++ {
		topology.Problems = append(topology.Problems, api.Problem{About: "server", Text: "it lags"})
		text := shortStatus(st, topology, 100)
		if strings.Count(text, "\n") > 23 || strings.Count(text, "it lags") != n {
			t.Errorf("with %d problems:\n%s", n, text)
		}
		if n == 1 && !strings.Contains(text, "db1:3306") {
			t.Errorf("the summary is missing, although it fits:\n%s", text)
		}
	}
}

// TestShortStatusProblems: each problem stands above the summary, with its whole text.
func TestShortStatusProblems(t *testing.T) {
	need.NoRace(t)
	const command = "`kingbus server rejoin db1 --rebuild --password-file FILE`"
	long := strings.Repeat("many words ", 50) + "and the end"
	st, topology := healthySite()
	topology.Problems = []api.Problem{{About: "server", Name: "r\x1b1", Text: long, Next: "run " + command}}
	topology.ServersLate, st.Upgrade = true, &api.Upgrade{Held: true}
	loss := &topology.Verdict.Loss
	loss.Exceptions = append(loss.Exceptions, verdict.Exception{ID: verdict.ExceptAccepted, Text: "except billing"})
	st.Cluster.Members[1].Error, st.Source.Upstream = "one way", &source.Upstream{Unknown: "no grant"}
	st.Reads.Writes, st.Port.HoldingSeconds, st.Archive.Locked = []string{"DROP"}, 7, &upload.Locked{}
	text := shortStatus(st, topology, 60)
	top, rest, _ := strings.Cut(strings.Join(strings.Fields(text), " "), "if it fails")
	for _, want := range []string{long, "r?1", "outdated", "one way", "no grant", "DROP", "7.0 s", "has the key"} {
		if !strings.Contains(top, want) {
			t.Errorf("no %q at the top of\n%s", want, text)
		}
	}
	if !strings.Contains(text, command) || !strings.Contains(rest, "except billing") ||
		!strings.Contains(text, "HELD") {
		t.Error(text)
	}
}

// TestStatusAtTerminal: only a terminal gets the short form, and only if the node lists its problems.
func TestStatusAtTerminal(t *testing.T) {
	need.NoRace(t)
	for _, tc := range []struct {
		flag         string
		lists, short bool
	}{{"--all=false", true, true}, {"--all", true, false}, {"--all=false", false, false}} {
		st, topology := healthySite()
		mux := http.NewServeMux()
		mux.HandleFunc("/api/v1/status", func(w http.ResponseWriter, _ *http.Request) { _ = cli.WriteJSON(w, st) })
		if tc.lists {
			mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { _ = cli.WriteJSON(w, topology) })
		}
		node := httptest.NewServer(mux)
		defer node.Close()
		status := func(out io.Writer) error {
			cmd := statusCommand(cli.Process{Stdout: out, Stderr: out})
			cmd.SetArgs([]string{"--admin", node.URL, tc.flag})
			return cmd.ExecuteContext(t.Context())
		}
		var piped strings.Builder
		if err := status(&piped); err != nil {
			t.Fatal(err)
		}
		screen, terminal := clitest.OpenTerminal(t)
		failed := make(chan error, 1)
		go func() {
			defer terminal.Close()
			failed <- status(terminal)
		}()
		shown, _ := io.ReadAll(screen) // it ends with EIO
		asPiped := strings.ReplaceAll(string(shown), "\r", "") == piped.String()
		if err := <-failed; err != nil || asPiped == tc.short {
			t.Errorf("%+v: %v\n%s", tc, err, shown)
		}
	}
}

// TestCriticalProblem: the status and the check mark what the table of severities calls critical.
func TestCriticalProblem(t *testing.T) {
	need.NoRace(t)
	st, topology := healthySite()
	topology.Problems = []api.Problem{api.ProblemOf(check.CorruptLog("k2"))}
	var report strings.Builder
	if err := writeCheck(&report, check.OfCluster(check.Cluster{Corrupt: true})); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{shortStatus(st, topology, 100), report.String()} {
		if strings.Count(text, "CRITICAL") != 1 || !strings.Contains(text, "[log_corrupt]") {
			t.Error(text)
		}
	}
}
