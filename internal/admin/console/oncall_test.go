package console

import (
	"context"
	"errors"
	"fmt"
	"html"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/failover/roster"
	"kingbus/internal/port/primaryproxy"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/inspect"
	"kingbus/internal/storage/archive/upload"
)

// tagged is a text from outside. textOf finds it only if a page has escaped it.
const tagged = "<i>x</i>"

// look checks the texts and the size of a page, with the read-only token.
func look(t *testing.T, s rig, path string, texts ...string) string {
	t.Helper()
	page := browse(s, "/console/"+path, enter(t, s, readToken)).Body.String()
	wantTexts(t, page, texts...)
	if len(page) > 100<<10 || strings.Contains(page, tagged) {
		t.Errorf("%s has %d bytes, or markup from outside", path, len(page))
	}
	return page
}

// TestEventsPages: the pages have each event once, also if several have the same time.
func TestEventsPages(t *testing.T) {
	st, all := sample(), make([]journal.Event, 1000)
	for i := range all {
		all[i] = journal.Event{
			Time: time.Unix(int64(i/7), 5e6), Kind: journal.SettingChanged, What: fmt.Sprintf("number %d.", i),
		}
	}
	e := &all[999]
	e.Time, e.Kind, e.By, e.Loss, e.Next = time.Unix(1990, 0), journal.FailoverDone, "`"+tagged, "nothing", "rejoin"
	s := newServerWith(t, func(cfg *admin.Config) {
		cfg.Status, cfg.Events = func() api.Status { return st }, func() []journal.Event { return all }
	})
	var pages strings.Builder
	older := regexp.MustCompile(`href="([^"]*)">Older`)
	for link := []string{"", ""}; link != nil; {
		page := look(t, s, "events"+html.UnescapeString(link[1]), "of 1000", "-no leader")
		pages.WriteString(page)
		link = older.FindStringSubmatch(page)
	}
	shown := regexp.MustCompile(`number \d+\.`).FindAllString(pages.String(), -1)
	for i, e := range newest(all, len(all)) {
		if len(shown) != len(all) || shown[i] != e.What {
			t.Fatalf("the pages have %q", shown)
		}
	}
	look(t, s, "events?kind=failover", "1 of 1", "Loss: nothing Advice at that time: rejoin `"+tagged,
		"events --kind failover")
	look(t, s, "events?kind=Failover", "1 of 1")
	look(t, s, "events?since=1m", "1 of 1", "kingbus events --since 1m")
	for _, name := range []string{"kind", "since", "before"} {
		look(t, s, "events?"+name+"="+tagged, name+": ", "-No events")
	}
	st.Cluster.Stale = true
	look(t, s, "events", "knows no leader")
	look(t, s, "rewinds", "knows no leader")
}

func TestRewindsPage(t *testing.T) {
	s := newServerWith(t, func(cfg *admin.Config) {
		cfg.Servers = listed{rewinds: []roster.Rewind{
			{ID: 1, Server: "db1", Step: roster.RewindDone, Rows: 3, Automatic: true, Archived: tagged},
			{ID: 2, Server: tagged, Step: roster.RewindFailed, Error: "`a`.`b` differs"},
		}}
	})
	look(t, s, "rewinds", "Rewind 1 of db1 ✓ done", "by kingbus · 3 rows", "kingbus server rewinds 1",
		"Rewind 2 of "+tagged+" ! FAILED: `a`.`b` differs", "kingbus server list")
}

func TestApplicationsPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st, all, asked := sample(), make([]primaryproxy.Connection, 5000), 0
		st.Port = &primaryproxy.Status{Refused: map[string]uint64{"full": 4}, Holding: 2, HoldingSeconds: 3}
		for i := range all {
			all[i] = primaryproxy.Connection{Client: fmt.Sprintf("10.0.0.%d:%d", i%200, i), SeenAs: tagged}
		}
		s := newServerWith(t, func(cfg *admin.Config) {
			cfg.Status = func() api.Status { return st }
			cfg.Connections = func(_ context.Context, f api.ConnectionFilter) []api.NodeConnections {
				asked++
				time.Sleep(readWait + time.Second)
				own := f.Apply(all)
				own.Node, own.Listens = "n1", true
				return []api.NodeConnections{own, {Node: "n2", Error: tagged}}
			}
		})
		look(t, s, "applications", "Not all nodes have answered", "-No connections", "-No node")
		time.Sleep(2 * time.Second)
		look(t, s, "applications", "Hosts: 200 the 50", "10.0.0.1 25", "Connections: 5000 the oldest 100",
			"n2 ! its connections are unknown: "+tagged, "forwards nothing now", "4 full", "delayed now: 2", "-Not all")
		look(t, s, "applications?address=:4999", "10.0.0.199:4999", "Connections: 1 ", "connections --address :4999")
		look(t, s, "applications?address=other", "lacks connections of some nodes", "-No connections")
		if w := get(s, "/console/applications?address=a/b"); w.Code != http.StatusBadRequest || asked != 1 {
			t.Errorf("a wrong address has the status %d, and the nodes were asked %d times", w.Code, asked)
		}
	})
}

// slowArchive answers when the test sends a result. Like a mount, it ignores the context.
type slowArchive struct {
	admin.Archive
	asked   atomic.Int32
	results chan cached[inspect.BackupList]
}

func (a *slowArchive) Backups(context.Context) (inspect.BackupList, error) {
	a.asked.Add(1)
	r := <-a.results
	return r.value, r.err
}

func someBackups() inspect.BackupList {
	l := inspect.BackupList{URL: "dir", Unfinished: []inspect.ListedBackup{{ID: "begun"}}}
	for i := range 150 {
		id := fmt.Sprint("b", i)
		l.Backups = append(l.Backups, inspect.ListedBackup{
			ID: id, Manifest: backups.Manifest{ID: id}, Restores: backups.Range{From: time.Unix(1, 0)},
		})
	}
	l.Backups[147] = inspect.ListedBackup{ID: "corrupt", Limit: tagged}
	l.Backups[148].Tests = []backups.Result{{}, {Failure: tagged}}
	l.Backups[149].Tests = []backups.Result{{Tables: 2, Equal: 2}}
	l.Summary.Count = len(l.Backups)
	return l
}

func TestBackupsPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st, a := sample(), &slowArchive{results: make(chan cached[inspect.BackupList], 1)}
		st.Archive = &upload.Status{URL: "dir", Backups: &backups.Summary{Count: 7}}
		s := newServerWith(t, func(cfg *admin.Config) {
			cfg.Status, cfg.Archive = func() api.Status { return st }, a
			cfg.Flags = []string{"--config", "/k.yaml", "--admin-listen", ":1"}
		})
		browse(s, "/console/backups", nil)
		if a.asked.Load() > 0 {
			t.Error("a page without a login has read the archive")
		}
		look(t, s, "backups", "has not answered", "last report", "Backups 7,", "-no backups yet")
		time.Sleep(time.Hour)
		began := time.Now()
		if w := get(s, "/console/backups"); w.Header().Get("Refresh") == "" || time.Since(began) > 0 {
			t.Error("a later page waits for the store, or does not reload")
		}
		shows := func(list inspect.BackupList, err error, texts ...string) {
			t.Helper()
			a.results <- cached[inspect.BackupList]{value: list, err: err}
			synctest.Wait()
			for range 2 {
				look(t, s, "backups", append(texts, "-has not answered")...)
			}
			time.Sleep(backupsAge)
		}
		shows(inspect.BackupList{}, errors.New(tagged), "could not be listed", "check the store", "-no backups yet")
		shows(inspect.BackupList{URL: "dir"}, nil, "no backups yet", "create --from db:3306 --config /k.yaml Copy")
		shows(someBackups(), inspect.ErrUncertain, "may be wrong", "b149 ✓ tested", "2 of 2 tables equal",
			"b148 ! FAILED", "corrupt ! untested · restores NOTHING "+tagged, "b146 untested",
			"begun unfinished", "has 50 more", "-b49 ")
		if n := a.asked.Load(); n != 3 {
			t.Errorf("the archive was read %d times", n)
		}
	})
}
