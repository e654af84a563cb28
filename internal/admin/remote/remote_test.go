package remote

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/admin/api"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/replication/semisync"
	"kingbus/internal/settings/acking"
	"kingbus/internal/settings/variable"
	"kingbus/test/kit/bubble"
)

// slow is a response that takes two seconds.
type slow struct{ api.Topology }

// scripted returns a client whose node gives these responses in turn, and then repeats the last one.
func scripted(responses ...any) (_ *api.Client, requests *atomic.Int32) {
	requests = new(atomic.Int32)
	dial := func(context.Context, string, string) (net.Conn, error) {
		next, status := responses[min(int(requests.Add(1)), len(responses))-1], http.StatusOK
		if _, failed := next.(api.Failure); failed {
			status = http.StatusConflict
		}
		if _, is := next.(slow); is {
			time.Sleep(2 * time.Second)
		}
		body, err := json.Marshal(next)
		near, far := net.Pipe()
		go func() { // the bubble waits for it
			defer far.Close()
			if r, err := http.ReadRequest(bufio.NewReader(far)); err == nil {
				_, _ = io.Copy(io.Discard, r.Body)
				fmt.Fprintf(far, "HTTP/1.1 %d\r\n\r\n%s", status, body)
			}
		}()
		return near, err
	}
	return api.NewClient(api.Config{URL: "http://localhost", Transport: &http.Transport{DialContext: dial}}), requests
}

// TestViewAfterChange: prepare runs at a follower, just after `kingbus config set semi-sync=on`.
func TestViewAfterChange(t *testing.T) {
	for value, wantOff := range map[string]bool{"ON": false, "OFF": true} {
		bubble.Test(t, func(t *testing.T) {
			var st api.Status
			st.Source.LeaderSemiSync = &semisync.Status{Mode: acking.ModeOff}
			set := []variable.Shown{{Setting: "semi-sync", Value: value, Set: true}}
			client, _ := scripted(st, struct{}{}, []any{}, set)
			view, err := Cluster{Client: client}.View(t.Context())
			if off := view.SemiSync.Mode == acking.ModeOff; err != nil || off != wantOff {
				t.Errorf("with %s, the mode is %q: %v", value, view.SemiSync.Mode, err)
			}
		})
	}
}

// TestClientsOfAllNodes: other nodes report their clients only after a request.
func TestClientsOfAllNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		first := api.Topology{Flags: map[string][]string{"k1": {}}}
		for name, up := range map[string]bool{"k1": true, "k2": true, "k3": false} {
			first.Nodes = append(first.Nodes, cluster.MemberStatus{Member: cluster.Member{Name: name}, Up: up})
		}
		later := first
		later.Flags, later.Readers = map[string][]string{"k1": {}, "k2": {}}, []api.Reader{{Node: "k2", User: "cdc"}}
		client, requests := scripted(first, first, later)
		if got, err := (Cluster{client}).Clients(t.Context()); len(got) != 1 || requests.Load() != 3 || err != nil {
			t.Errorf("got %v after %d requests: %v", got, requests.Load(), err)
		}
		client, _ = scripted(first)
		if _, err := (Cluster{client}).Clients(t.Context()); err != nil {
			t.Errorf("with a node that never reports: %v", err)
		}
	})
}

func TestRebuild(t *testing.T) {
	errant, err := gtid.ParseSet("3e11fa47-71ca-11e1-9e33-c80aa9429562:5-6")
	if err != nil {
		t.Fatal(err)
	}
	list := []fleet.Listed{{Server: mysqlctl.Server{Name: "db1"}, State: &mysqlctl.State{}, Errant: errant}}
	started, done := rejoin.Rebuild{From: "db2", Started: true}, rejoin.Rebuild{Done: true}
	down := api.Failure{Error: "it is down", Code: api.CodeInternal}
	_, reworded := admin.FailureOf(mysqlctl.ErrNotReceiving)
	reworded.Error = "other words"
	// The list is requested after each six seconds without a response.
	recovers := append(slices.Repeat([]any{down}, 6), []fleet.Listed{{Server: list[0].Server}})
	slowly := slices.Concat([]any{started, down}, slices.Repeat(recovers, 120), []any{done})
	for name, tc := range map[string]struct {
		save      error
		responses []any
		says      string
		done      bool
	}{
		"a restart":      {nil, []any{started, down, done}, "gets a copy of db2", true},
		"a slow restart": {nil, slowly, "does not answer", true},
		"no supervisor":  {nil, []any{rejoin.Rebuild{Down: true}, done}, "start it now", true},
		"not saved":      {errors.New("disk full"), []any{done}, "disk full", false},
		"refused":        {nil, []any{down, done}, "it is down", false},
		"broken off":     {nil, []any{started, started, done}, "has failed", false},
		"fails for good": {nil, []any{started, down}, "does not answer", false},
		"more to lose":   {nil, []any{started, api.Failure{Error: "more", Code: api.CodeSurplus}, done}, "more", false},
		"no binlog":      {nil, []any{started, reworded, done}, "other words", false},
	} {
		bubble.Test(t, func(t *testing.T) {
			c, requests := scripted(append([]any{list}, tc.responses...)...)
			said, savedAt := "", int32(0)
			save := func(func(io.Writer) error) error {
				savedAt = requests.Load()
				return tc.save
			}
			err := Server{c, "db1"}.Rebuild(t.Context(), api.RebuildServer{}, save, func(text string) { said += text })
			if (err == nil) != tc.done || savedAt != 1 || !strings.Contains(fmt.Sprint(said, err), tc.says) {
				t.Errorf("%s: saved after %d requests: %s: %v", name, savedAt, said, err)
			}
		})
	}
}

// TestReplayFails: the error says what happened, and whether a replay has begun.
func TestReplayFails(t *testing.T) {
	refusal, running := api.Failure{Error: "no", Code: api.CodeConflict}, restore.Progress{Left: 5}
	for want, responses := range map[string][]any{
		"no; this command has not started a replay on r1:3306": {refusal},
		"no; r1:3306 is not restored completely. The same":     {running, refusal},
		"down; r1:3306 is not restored completely":             {api.Failure{Error: "down", Code: api.CodeNoLeader}},
		"r1:3306 cannot read from kingbus: no route":           {restore.Progress{Left: 5, Waits: "no route"}},
		"interrupted; r1:3306 goes on replaying":               {running},
	} {
		bubble.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute+time.Millisecond)
			defer cancel()
			c, _ := scripted(responses...)
			r := Replay{Step: NodeRestorer{c}.Step, Total: 5, Progress: func(uint64) {}}
			r.Request.Server = api.RestoredServer{Host: "r1", Port: 3306}
			if _, err := r.Run(ctx); err == nil || !strings.HasPrefix(err.Error(), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		})
	}
}

// TestTopologyAfterSlowResponse: a frozen server delays the first response, and with it the reports.
func TestTopologyAfterSlowResponse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		first := api.Topology{Nodes: []cluster.MemberStatus{{Member: cluster.Member{Name: "k2"}, Up: true}}}
		client, _ := scripted(slow{first}, api.Topology{Nodes: first.Nodes, Flags: map[string][]string{"k2": {}}})
		if got, err := (Cluster{Client: client}).Topology(t.Context(), time.Second); err != nil || len(got.Flags) != 1 {
			t.Errorf("got the reports %v, and the error %v", got.Flags, err)
		}
	})
}
