package admin

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/admin/observe"
	"kingbus/internal/health/verdict"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/settings/follow"
)

// TestJudge: the verdict takes its evidence from the whole status and from the events.
func TestJudge(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0).UTC() }
	stopped := map[string]json.RawMessage{"source": meta.Encode(follow.Setting{Stopped: true})}
	stop := observe.Change(t.Context(), meta.Settings{}, stopped, nil)[0]
	stop.Time = at(20)
	events := []journal.Event{
		{Time: at(10), Kind: journal.SourceLost},
		{Time: at(11), Kind: journal.FailoverDone, What: "db2 is the source"},
		{Time: at(12), Kind: journal.SourceBack},
		stop,
	}
	alone := func(refuses bool) func(*api.Status) {
		return func(st *api.Status) {
			st.Cluster.Stale, st.Cluster.StaleSince = true, at(40)
			for i := range st.Cluster.Members[1:] {
				st.Cluster.Members[1+i].Up, st.Cluster.Members[1+i].Refuses = false, refuses
			}
		}
	}
	full := func(seconds ...int64) func(*api.Status) {
		return func(st *api.Status) {
			st.Source.Facts.Linked = false
			for i, second := range seconds {
				st.Cluster.Members[i].Full, st.Cluster.Members[i].FullSince = true, at(second)
			}
		}
	}
	wants := func(replicas int, state semisync.State) func(*api.Status) {
		return func(st *api.Status) {
			st.Source.Connected = true
			st.Source.SemiSync = semisync.Status{Enabled: true, State: state, Wanted: replicas, Clients: 1}
		}
	}
	for name, tc := range map[string]struct {
		change func(*api.Status)
		lost   bool
		want   verdict.WritesCode
		since  time.Time
	}{
		"healthy":         {func(*api.Status) {}, false, verdict.WritesFree, time.Time{}},
		"the others died": {alone(true), false, verdict.WritesBlocked, at(40)},
		"cut off":         {alone(false), false, verdict.WritesUnknown, time.Time{}},
		"lost": {
			func(st *api.Status) { st.Source.Facts.Linked = false }, true, verdict.WritesBlocked, at(30),
		},
		"stopped": {
			func(st *api.Status) { st.Source.Facts.Stopped = true }, false, verdict.WritesBlocked, at(20),
		},
		"one full disk": {
			func(st *api.Status) { st.Cluster.Members[1].Full = true }, false, verdict.WritesFree, time.Time{},
		},
		"two full disks": {
			func(st *api.Status) { st.Cluster.Members[0].Full, st.Cluster.Members[1].Full = true, true },
			false, verdict.WritesBlocked, time.Time{},
		},
		"the second full disk ends the majority": {full(50, 5, 60), true, verdict.WritesBlocked, at(50)},
		"the source wants two replicas": {
			wants(2, semisync.StateWaiting), false, verdict.WritesBlocked, time.Time{},
		},
		"it has given up waiting for them": {
			wants(2, semisync.StateAsync), false, verdict.WritesFree, time.Time{},
		},
	} {
		st, list := sample(), events[:len(events):len(events)]
		st.Cluster.Members = []cluster.MemberStatus{{Self: true, Up: true}, {Up: true}, {Up: true}}
		st.Source.Facts = &verdict.Facts{Linked: true, Managed: true, Guarantee: &verdict.Guarantee{SemiSync: true}}
		if tc.lost {
			list = append(list, journal.Event{Time: at(30), Kind: journal.SourceLost})
		}
		tc.change(&st)
		judge(&st, list)
		v := st.Verdict
		if v.Writes.Code != tc.want || !v.Writes.Since.Equal(tc.since) ||
			!reflect.DeepEqual(*st.Source.Verdict, v.Verdict) {
			t.Errorf("%s: %+v, and of the source: %+v", name, v, st.Source.Verdict)
		}
		if last := v.LastFailover; !last.At.Equal(at(11)) || !strings.HasSuffix(last.Text, "db2 became the source") {
			t.Errorf("%s: the last failover is %+v", name, last)
		}
	}
}
