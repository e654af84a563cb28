package source

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/raftlog/meta"
	"kingbus/test/kit/formattest"
	"kingbus/test/kit/instancetest"
)

func TestFilterRecord(t *testing.T) {
	formattest.Check[*filterReport](t, formats.Report, "binlog-filter")
}

// tickingServer is a server at which each statement takes 0.3 s.
type tickingServer struct {
	*instancetest.Server
	started int64
}

func (s *tickingServer) Query(ctx context.Context, sql string) (*wire.Result, error) {
	s.Uptime += 300 * time.Millisecond
	if strings.Contains(sql, "UNIX_TIMESTAMP") {
		now := s.started + int64(s.Uptime.Seconds())
		return instancetest.Result([]string{"clock"}, [][]string{{fmt.Sprint(now)}}), nil
	}
	return s.Server.Query(ctx, sql)
}

// TestFilterInherited: while a commit hangs, a new leader knows the filter if the server is the same process.
func TestFilterInherited(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*tickingServer)
		known  bool
	}{
		"the same process": {func(*tickingServer) {}, true},
		"a second begins":  {func(s *tickingServer) { s.Uptime = 2000*time.Hour + 200*time.Millisecond }, true},
		"a restart":        {func(s *tickingServer) { s.started++ }, false},
		"another server":   {func(s *tickingServer) { s.Set("server_uuid=other") }, false},
		"an unknown start": {func(s *tickingServer) { s.Refuse["Uptime"] = &wire.Error{Code: 1227} }, false},
	} {
		server := &tickingServer{instancetest.MySQL(fakeUUID), 1e9}
		server.DoDB = "shop"
		var former, next meta.Reports
		first, second := NewFilters(&former), NewFilters(&next)
		if err := first.Add(t.Context(), server, new(instance.Of(server.Variables, false)), true); err != nil {
			t.Fatal(err)
		}
		if err := next.Receive("former", former.Own()); err != nil {
			t.Fatal(err)
		}
		server.Refuse = map[string]error{"SHOW BINARY LOG STATUS": context.DeadlineExceeded}
		tc.change(server)
		st := instance.Of(server.Variables, false)
		err := second.Add(t.Context(), server, &st, true)
		if st.Knows(instance.BinlogFilter) != tc.known || tc.known && st.Filter != "binlog_do_db = shop" {
			t.Errorf("%s: got %q, %v; the filter should be known: %t", name, st.Filter, err, tc.known)
		}
	}
}

// TestStartInFirstSecond: the next process could start in the same second, and would then inherit the filter.
func TestStartInFirstSecond(t *testing.T) {
	server := &tickingServer{instancetest.MySQL(fakeUUID), 1e9}
	server.Uptime = 0
	if started, err := startOf(t.Context(), server); err != nil || started != 1e9 || server.Uptime < time.Second {
		t.Errorf("got %d at an uptime of %s: %v", started, server.Uptime, err)
	}
}
