package source

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/stream"
)

// Filters shares the source's binlog filter between the nodes. The query for the filter waits behind a commit that
// hangs, so a leader that takes over during a stall cannot ask for it. But a filter changes only at a restart, so what
// any node has read from the same server process is still true. A nil Filters knows nothing.
type Filters struct {
	mu    sync.Mutex
	nodes map[string]*filterReport // the last report of each node, however old; this node has the name ""
}

// filterReport is the binlog filter of one process of a server.
type filterReport struct {
	// Server is the result of serverOf, and Started that of startOf.
	Server  string          `json:"server"`
	Started int64           `json:"started"`
	Filter  instance.Filter `json:"filter,omitempty"`
}

// NewFilters returns a Filters, and begins the exchange of its reports.
func NewFilters(reports *meta.Reports) *Filters {
	f := &Filters{nodes: map[string]*filterReport{}}
	section := meta.NewSection[*filterReport](reports, "binlog-filter")
	section.Watch(f.note)
	section.Report(func() *filterReport {
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.nodes[""]
	})
	return f
}

func (f *Filters) note(node string, r *filterReport) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r != nil {
		f.nodes[node] = r
	}
}

// Add adds the binlog filter to a state that has the server's variables. It asks for the filter only if no node has
// reported it for this process. If isSource is set, this node reports the result from now on.
func (f *Filters) Add(ctx context.Context, c instance.Conn, s *instance.State, isSource bool) error {
	if f == nil {
		return s.Add(ctx, c, instance.BinlogFilter)
	}
	started, err := startOf(ctx, c)
	if err != nil && !wire.Alive(err) {
		s.Hide(instance.BinlogFilter, "")
		return err
	}
	f.mu.Lock()
	all := slices.Collect(maps.Values(f.nodes))
	f.mu.Unlock()
	same := func(r *filterReport) bool { return r.Server == serverOf(s) && r.Started == started }
	if i := slices.IndexFunc(all, same); i >= 0 {
		s.SetFilter(all[i].Filter)
	} else if err := s.Add(ctx, c, instance.BinlogFilter); err != nil {
		return err
	}
	if isSource && started != 0 && s.Knows(instance.BinlogFilter) {
		f.note("", &filterReport{serverOf(s), started, s.Filter})
	}
	return nil
}

// Of returns the filter that the nodes have last read from a source, or "".
func (f *Filters) Of(source stream.Source) instance.Filter {
	f.mu.Lock()
	defer f.mu.Unlock()
	var newest filterReport
	for _, r := range f.nodes {
		if strings.HasPrefix(r.Server, fmt.Sprint(source.ServerID, "/")) && r.Started > newest.Started {
			newest = *r
		}
	}
	return newest.Filter
}

// serverOf identifies a server. MariaDB has no server_uuid.
func serverOf(s *instance.State) string {
	return s.Variables["server_id"] + "/" + s.Variables["server_uuid"]
}

// startOf returns when a server has started, in seconds of its own clock, or 0 if that is unknown. It uses only
// statements that each version has. So the clock must show the same second before and after the uptime is read.
func startOf(ctx context.Context, c instance.Conn) (int64, error) {
	var before int64
	var s instance.State
	readUptime := func() (first bool, err error) {
		err = s.Add(ctx, c, instance.Uptime)
		return s.Knows(instance.Uptime) && s.Uptime < time.Second, err
	}
	for range 4 {
		row, err := instance.Row(ctx, c, "SELECT UNIX_TIMESTAMP() AS clock")
		now, unreadable := strconv.ParseInt(row["clock"], 10, 64)
		if err != nil || unreadable != nil {
			return 0, err
		}
		if now == before && s.Knows(instance.Uptime) {
			return now - int64(s.Uptime.Seconds()), nil
		}
		if err := instance.AfterFirstSecond(ctx, readUptime); err != nil {
			return 0, err
		}
		before = now
	}
	return 0, nil
}
