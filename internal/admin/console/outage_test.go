package console

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/replication/server"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/archive/upload"
)

// scene is a healthy cluster with a managed source and a managed replica.
type scene struct {
	listed
	st      api.Status
	sw      *roster.Switch
	events  []journal.Event
	reports map[string]admin.NodeReport
}

func (s *scene) Switch() (*roster.Switch, error) { return s.sw, nil }

func newScene() *scene {
	s := &scene{listed: twoServers(), st: sample()}
	s.st.Slots, s.st.Replicas = nil, s.st.Replicas[:1]
	s.st.Replicas[0].UUID = "two"
	s.st.Cluster.Members[2].Learner, s.st.Cluster.Members[2].Up = false, true
	s.st.Source.Facts = &verdict.Facts{
		Linked: true, Managed: true, Candidate: "db2", Guarantee: &verdict.Guarantee{SemiSync: true},
	}
	s.list[1].State = &mysqlctl.State{
		Version: "8.4.1", ReadOnly: true, Replicating: true,
		Threads: &instance.Threads{Receiving: true, Applying: true, LagSeconds: new(uint64(3))},
	}
	return s
}

func (s *scene) unlink(state source.State) {
	s.st.Source.Connection, s.st.Source.Facts.Linked = source.Connection{State: state}, false
}

// notReplicating gives the replica the finding of that rule.
func (s *scene) notReplicating(f health.Finding) {
	f.ID, f.Effects = "replication", health.BlocksFailover
	s.list[1].Findings = health.Findings{f}
}

// check looks for texts on the overview, as wantTexts does.
func (s *scene) check(t *testing.T, banner level, texts ...string) {
	t.Helper()
	r := newServerWith(t, func(cfg *admin.Config) {
		cfg.Status, cfg.Servers, cfg.Others = func() api.Status { return s.st }, s, reported{all: s.reports}
		cfg.Events, cfg.Flags = func() []journal.Event { return s.events }, []string{"--instance", "shop"}
	})
	page := get(r, "/console/").Body.String()
	if !strings.Contains(page, `id="verdict" class="banner `+string(banner)+`"`) {
		t.Errorf("the banner is not %q", banner)
	}
	wantTexts(t, page, append(texts, "-`", "-dial ")...)
}

// wantTexts looks for texts on a page. A text with a leading minus must not be there.
func wantTexts(t *testing.T, page string, texts ...string) {
	t.Helper()
	shown := textOf(page)
	for _, text := range texts {
		text, absent := strings.CutPrefix(text, "-")
		if strings.Contains(shown, text) == absent {
			t.Errorf("%q is there: %v, in: %s", text, absent, shown)
		}
	}
}

func TestRestorableIsGreenOnlyWithBackup(t *testing.T) {
	for code, green := range map[verdict.RestorableCode]bool{
		verdict.RestorableBackups: true, verdict.RestorableArchive: false, verdict.RestorableNodes: false,
	} {
		var view topology
		view.Verdict = verdict.Summary{Restorable: verdict.Restorable{Code: code}}
		all := view.answers()
		if got := all[len(all)-1]; (got.Level == good) != green {
			t.Errorf("%s: got %+v", code, got)
		}
	}
}

func TestHealthy(t *testing.T) {
	newScene().check(t, good, "Applications can write", "manual, to db2", "No problems", "Replicas and clients: 1",
		"db2 ✓ can take over apply lag 3 s · reads from n1 · 8.4.1", "-✓ reads from")
}

func TestNoMajority(t *testing.T) {
	s := newScene()
	s.unlink(source.StateWaiting)
	c := &s.st.Cluster
	c.Stale, c.StaleSince, c.Leader, c.Members[0].Leader = true, time.Unix(1880, 0), "", false
	for i := 1; i < 3; i++ {
		c.Members[i].Refuses = true
		c.Members[i].Up, c.Members[i].Error = false, "dial peer b:1: dial tcp 1.1.1.1:1: connect: connection refused"
	}
	s.st.Reasons = []string{"no leader is known since then: it serves"}
	s.st.Archive = &upload.Status{Error: "no leader is known, and only the leader archives"}
	s.check(t, bad, "Applications cannot write since 1970-01-01 00:31:20 UTC, for 2 min", "without n2 and n3",
		"systemctl start kingbus Copy 5 related problems", "No other problems", "n1 ! voter, no leader is known",
		"Archive not known without a leader", "-up to date", "-kingbus failover")
}

func TestDeadSource(t *testing.T) {
	s := newScene()
	s.unlink(source.StateRetrying)
	s.st.Source.Error, s.st.Source.Facts.Ending = "dial tcp db:3306: connect: connection refused", verdict.EndCrash
	s.events = []journal.Event{{Time: time.Unix(1990, 0), Kind: journal.SourceLost, Cause: s.st.Source.Error}}
	s.check(t, bad, "for 10 s The source has crashed", "kingbus failover --instance shop Copy",
		"No other problems", "Cause: db:3306 refuses connections")
}

// TestDuringFailover: the failover has stopped the link, and starts it again itself.
func TestDuringFailover(t *testing.T) {
	s := newScene()
	s.unlink(api.SourceStopped)
	f := s.st.Source.Facts
	f.Stopped, f.Switching, f.Promoting = true, true, true
	s.sw = &roster.Switch{Failover: true, To: "db2", Step: roster.StepFollow}
	s.check(t, bad, "kingbus ends the switch by itself", "step: follow", "-source start", "-kingbus failover")
}

func TestFormerSource(t *testing.T) {
	s := newScene()
	s.events = []journal.Event{{Time: time.Unix(1700, 0), Kind: journal.FailoverDone, What: "db1 is the source"}}
	s.st.Replicas, s.list[1].State, s.list[1].Obstacle = nil, &mysqlctl.State{ReadOnly: true}, "it does not replicate"
	s.notReplicating(health.Finding{Text: "it does not replicate", Command: "kingbus server rejoin db2"})
	s.check(t, good, "db1 became the source (5 min ago)", "db2 ! is not a replica", "run kingbus server rejoin db2")
}

func TestReadOnlySource(t *testing.T) {
	s := newScene()
	s.st.Source.Facts.ClosedBy = "read_only"
	s.check(t, bad, "The source is read-only")
}

func TestStoppedApplier(t *testing.T) {
	s := newScene()
	state := s.list[1].State
	state.Replicating, state.Threads = false, &instance.Threads{Receiving: true, ApplierError: "error 1062"}
	s.notReplicating(health.Finding{Text: "its applier has stopped with error 1062"})
	s.check(
		t,
		good,
		"1 problem",
		"db2 ! applier stopped error 1062",
		"-manual, to db2",
		"Replicas and clients: 1",
		"-✓ reads from",
	)
}

// TestRefusedEverywhere: a replica that has tried all nodes is one problem.
func TestRefusedEverywhere(t *testing.T) {
	s := newScene()
	state := s.list[1].State
	state.Replicating, state.Threads = false, &instance.Threads{Applying: true, ReceiverError: "got 1236"}
	s.notReplicating(health.Finding{Text: "its receiver has stopped: got 1236"})
	s.st.TurnedAway = []server.TurnedAway{{UUID: "two", Final: true, Reason: "purged"}}
	s.reports = map[string]admin.NodeReport{"n2": {TurnedAway: s.st.TurnedAway}, "n3": {TurnedAway: s.st.TurnedAway}}
	s.check(t, good, "1 problem server db2 : its receiver has stopped: got 1236",
		"1 related problem replica db2 : it was stopped by n1, n2, n3")
}

// TestServerWithoutSession: only the reports of all nodes show that a server reads from none.
func TestServerWithoutSession(t *testing.T) {
	s := newScene()
	s.st.Replicas = nil
	s.check(t, good, "not known yet from which node it reads", "-reads from no node")
	s.reports = map[string]admin.NodeReport{}
	for _, m := range s.st.Cluster.Members {
		s.reports[m.Name] = admin.NodeReport{}
	}
	s.check(t, good, "reads from no node ·")
	s.st.Cluster.Members[2].Up = false
	s.check(t, good, "reads from no node that is up")
}

// TestStoredAdvice: the overview gives the advice of a failover only while it holds.
func TestStoredAdvice(t *testing.T) {
	const advice = "The old source is not a replica yet. If db2 still runs, kill it (kill -9)"
	s := newScene()
	s.sw = &roster.Switch{Failover: true, From: "db2", To: "db1", Step: roster.StepDone, Error: advice}
	s.events = []journal.Event{{Time: time.Unix(1700, 0), Kind: journal.FailoverDone, Next: advice}}
	s.check(t, good, "Last switch, to db1", "Advice at that time", "-not a replica", "-kill -9")
	s.list[1].State, s.list[1].Error = nil, "connect to db2:1: dial tcp 1.1.1.1:1: connect: connection refused"
	s.check(t, good, "its state cannot be read: db2:1 refuses connections", "-former source", "-kill -9")
	s.list[1].Unfenced = true
	s.check(t, good, "kingbus server rejoin db2", "kill -9")
}

func TestSentenceKeepsNames(t *testing.T) {
	for text, want := range map[string]string{"the end": "The end", "db1 is": "db1 is", "östra": "östra", "": ""} {
		if got := sentence(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
