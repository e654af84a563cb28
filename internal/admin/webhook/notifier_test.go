package webhook

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/base/formats"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/notifying"
	"kingbus/internal/storage/archive/backups"
	"kingbus/test/kit/formattest"
	"kingbus/test/kit/need"
)

// long is enough time for a condition to begin or end.
const long = 10 * time.Minute

var update = flag.Bool("update", false, "write the golden file")

func TestRecords(t *testing.T) {
	formattest.Check[record](t, formats.Setting, formats.NotifiedKey)
	formattest.Check[*report](t, formats.Report, "notify")
}

// TestGolden: the format stays, and names stay text.
func TestGolden(t *testing.T) {
	at, v := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), View{ID: 42}
	v.Node, v.Source = "k3", "db2"
	got, err := json.MarshalIndent(newMessage(v, []Item{
		{event, warning, "failover_done", []string{"db2", "db1"}, nil, at},
		{began, critical, "slot_lost", []string{"`@all <!here>\n[a](http://b) ~c *d* &"}, nil, at},
		{ended, critical, "writes_blocked", nil, nil, at},
	}, 1), "", "  ")
	got = append(got, '\n')
	if *update {
		err = os.WriteFile("testdata/message.json", got, 0o644)
	}
	if want, _ := os.ReadFile("testdata/message.json"); err != nil || string(got) != string(want) {
		t.Errorf("got %s, %v", got, err)
	}
}

// TestLostMachine: the leader dies with the source, before it has sent anything.
func TestLostMachine(t *testing.T) {
	run(t, func(w *world) {
		w.record(journal.FailoverBegun, "from a:1")
		w.nodes[0], w.leader = nil, ""
		w.expect(10 * time.Second)
		w.leader = "n1"
		w.record(journal.FailoverDone, "db2 in place of db1")
		w.expect(4*time.Minute, "event failover_begun db1", "event failover_done db2 db1")
		w.leader = "n2"
		w.expect(2*time.Minute, "began node_down n0")
		w.start(1, 2)
		w.leader = "n1"
		if calls := w.expect(long); len(calls) > 0 {
			t.Errorf("got %v during a fault", calls)
		}
		w.start(0, 1)
		w.expect(time.Minute)
		w.start(2)
		w.expect(70*time.Second, "ended node_down n0")
		w.leader = "n2"
		if calls := w.expect(long); calls["/beat"] != 10 {
			t.Errorf("got %v in ten minutes", calls)
		}
	})
}

func TestPlannedReboot(t *testing.T) {
	run(t, func(w *world) {
		s := &w.view.Summary
		w.record(journal.SwitchoverBegun, "")
		s.Writes.Code = verdict.WritesBlocked
		w.expect(10 * time.Second)
		for _, kind := range []journal.Kind{
			journal.SwitchoverDone, journal.LeaderChanged, journal.SourceLost, journal.SourceBack,
		} {
			w.record(kind, "")
		}
		w.nodes[0], w.leader, s.Writes.Code, s.Failover.Code = nil, "n1", verdict.WritesFree, verdict.FailoverBlocked
		if calls := w.expect(4*time.Minute, "event switchover_done"); calls["/beat"] != 4 {
			t.Errorf("got %v", calls)
		}
		w.start(0)
		s.Failover.Code = verdict.FailoverReady
		w.expect(long)
	})
}

func TestLostMajority(t *testing.T) {
	run(t, func(w *world) {
		w.nodes[0], w.nodes[1], w.leader = nil, nil, ""
		if calls := w.expect(time.Minute, "began no_leader n2"); calls["/beat"] > 0 {
			t.Errorf("got %v", calls)
		}
		w.start(2)
		w.expect(long)
		w.start(0, 1, 2)
		w.leader = "n0"
		w.expect(long, "ended no_leader n2")
		w.start(2)
		w.expect(long)
	})
}

func TestFlapping(t *testing.T) {
	need.RaceInSoak(t)
	once := []string{"began writes_blocked", "ended writes_blocked"}
	for blocked, want := range map[time.Duration][]string{lookEvery: once, time.Minute: slices.Repeat(once, 2)} {
		run(t, func(w *world) {
			for range 10 {
				w.view.Summary.Writes.Code = verdict.WritesBlocked
				w.pass(blocked)
				w.view.Summary.Writes.Code = verdict.WritesFree
				w.pass(4 * blocked)
			}
			w.expect(flappingEndAfter+lookEvery, want...)
		})
	}
}

// TestUnseen: a finding does not end because its server or its node is down.
func TestUnseen(t *testing.T) {
	run(t, func(w *world) {
		w.notReady = "n2"
		w.view.Facts.Findings = []health.Finding{{ID: "password_expires", Server: "db2", Text: secret}}
		w.expect(6*time.Minute, "began password_expires db2", "began not_ready n2")
		w.nodes[2], w.view.Facts.Findings = nil, []health.Finding{health.Unreachable("db2", secret)}
		w.expect(long, "began node_down n2", "began not_inspected db2")
	})
}

// TestRunningOut: the leader sends the disk and the certificate of a follower, before they stop that node.
func TestRunningOut(t *testing.T) {
	need.RaceInSoak(t)
	run(t, func(w *world) {
		disk := api.Disk{Free: 60 << 30, Total: 1000 << 30, Reserve: 64 << 20}
		end := time.Now().Add(certificateNotice + long)
		w.nodes[2].cfg.View = func() View {
			v := w.viewOf(2)
			v.Disk, v.Certificates = disk, []api.Certificate{{NotAfter: end}}
			return v
		}
		w.expect(long)
		if calls := w.expect(long, "began node_certificate_expires n2"); calls["/beat"] != 10 {
			t.Errorf("got %v in ten minutes", calls)
		}
		disk.Free, end = 40<<30, end.AddDate(1, 0, 0)
		w.expect(long, "ended node_certificate_expires n2", "began node_disk_low n2")
		disk.Total = 100 << 30
		w.expect(long, "ended node_disk_low n2")
	})
}

func TestBackups(t *testing.T) {
	run(t, func(w *world) {
		w.view.Archive.Backups = &backups.Summary{}
		w.expect(6*time.Minute, "began no_backup")
		w.view.Archive.Backups = &backups.Summary{Count: 1, Old: true, Limit: secret}
		w.expect(6*time.Minute, "ended no_backup", "began backup_unusable", "began backup_old")
		w.view.Archive.Backups = nil
		w.expect(long)
	})
}

// TestFailedBackup: a failure is sent at the next look, also if the archive has no backup yet.
func TestFailedBackup(t *testing.T) {
	run(t, func(w *world) {
		w.view.Archive.Backups = &backups.Summary{Failures: []backups.Failure{{Cause: secret}}}
		w.expect(2*lookEvery, "began backup_failed")
		w.view.Archive.Backups = &backups.Summary{}
		w.expect(3*time.Minute, "ended backup_failed")
	})
}

// TestFailingReceiver: it hangs, redirects or refuses. Each node shows that, and the newest events arrive later.
func TestFailingReceiver(t *testing.T) {
	for status, cause := range map[int]string{0: "no response", 307: "redirects", 429: "status 429"} {
		run(t, func(w *world) {
			w.respond(status)
			for range 100 {
				w.record(journal.FailoverDone, "")
			}
			if calls := w.expect(long); calls["/hook"] > 10 || calls["/beat"] > 6 || calls["/other"] > 0 {
				t.Errorf("%s: got %v", cause, calls)
			}
			_, err := w.nodes[1].Test(w.t.Context())
			for _, text := range []string{fmt.Sprint(w.viewOf(2).Notifying), fmt.Sprint(err), w.log.String()} {
				if !strings.Contains(text, cause) || strings.Contains(text, secret) {
					t.Errorf("got %q, want %q", text, cause)
				}
			}
			w.respond(http.StatusOK)
			events := slices.Repeat([]string{"event failover_done"}, maxItems)
			w.expect(long, append(events, "began notify_fails n0", "ended notify_fails n0")...)
		})
	}
}

// TestNothingStored: a cluster with full disks does not repeat its message.
func TestNothingStored(t *testing.T) {
	run(t, func(w *world) {
		w.refusal, w.view.Summary.Writes.Code = meta.ErrUncertain, verdict.WritesBlocked
		w.expect(long, "began writes_blocked")
	})
}

func TestNodeWithoutAddresses(t *testing.T) {
	run(t, func(w *world) {
		w.nodes[1].cfg.Address = new(config.Config).ReadURL
		for i, want := range []int{2, 0} {
			if got, err := w.nodes[i].Test(w.t.Context()); len(got) != want || (err == nil) != (want > 0) {
				t.Errorf("node %d: got %v, %v", i, got, err)
			}
		}
		w.expect(long, "event test", "began heartbeat_fails n1", "began notify_fails n1")
	})
}

func TestOwnAddressWins(t *testing.T) {
	run(t, func(w *world) {
		w.nodes[1].cfg.Address = func(key string) (config.Secret, error) { return notifying.Address(w.settings, key) }
		for i, want := range [][]string{{config.NotifyURL}, nil} {
			own, err := w.nodes[i].Set(w.t.Context(), notifying.Change{Webhook: new("http://127.0.0.1/new")})
			if err != nil || !slices.Equal(own, want) {
				t.Errorf("node %d keeps %v: %v", i, own, err)
			}
		}
	})
}

func TestUntrustedReceiver(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	address, _ := addresses(t, server.URL)(config.NotifyURL)
	err := new(Notifier).request(t.Context(), address, nil)
	if text := fmt.Sprint(err); !strings.Contains(text, "not trusted") || strings.Contains(text, "127.0.0.1") {
		t.Errorf("got %v", err)
	}
}
