package compare

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
)

func TestGauge(t *testing.T) {
	// step is a reading that comes readEvery after the last one. commits are those in between.
	type step struct {
		commits                  int64
		running, behind, unknown bool
	}
	times := func(n int, s ...step) []step { return slices.Repeat(s, n) }
	idle := func(n int) []step { return times(n, step{}) }
	then := slices.Concat[[]step]
	for name, c := range map[string]struct {
		steps []step
		want  int
	}{
		"no reading":                 {nil, GentleLoad},
		"one reading":                {idle(1), GentleLoad},
		"idle":                       {idle(2), 100},
		"a heartbeat and the nodes":  {times(1000, step{commits: 8}, step{}, step{}, step{}), 100},
		"a check now and then":       {times(10, then(idle(30), times(1, step{commits: 50}))...), 100},
		"a load begins":              {then(idle(1000), times(1, step{commits: 100})), GentleLoad},
		"a light load lasts":         {times(100, step{commits: 4}), GentleLoad},
		"a long statement":           {then(idle(5), times(1, step{running: true})), GentleLoad},
		"one at the first reading":   {then(times(1, step{running: true}), idle(1)), GentleLoad},
		"rare long statements":       {times(5, then(times(1, step{running: true}), idle(15))...), GentleLoad},
		"the replica is behind":      {then(idle(5), times(100, step{behind: true})), GentleLoad},
		"it has just caught up":      {then(times(5, step{behind: true}), idle(calmReadings-1)), GentleLoad},
		"it has caught up":           {then(times(5, step{behind: true}), idle(calmReadings)), 100},
		"a heavy load has ended":     {then(times(1000, step{commits: 1e6}), idle(calmReadings)), 100},
		"the counter was reset":      {then(idle(5), times(1, step{commits: -1})), GentleLoad},
		"unknown":                    {then(idle(5), times(1, step{unknown: true})), GentleLoad},
		"the last one was unknown":   {then(times(1, step{unknown: true}), idle(1)), GentleLoad},
		"known again, and then idle": {then(idle(5), times(1, step{unknown: true}), idle(2)), 100},
	} {
		for side, role := range roles {
			var g gauge
			now := reading{servers: [2]activity{{known: true, commits: 1e9}, {known: true, commits: 1e9}}}
			for _, s := range c.steps {
				commits := uint64(int64(now.servers[side].commits) + s.commits)
				now.servers[side], now.behind = activity{!s.unknown, commits, s.running}, s.behind
				g.observe(now, readEvery)
			}
			if got := g.maxLoad(); got != c.want {
				t.Errorf("%s, at the %s: %d, want %d", name, role, got, c.want)
			}
		}
	}
}

// loadedServer answers the statements of a reading. Its counters rise with each one.
type loadedServer struct {
	// process is another row of the process list: user, command and state.
	process string
	// own and others are the commits between two readings.
	own, others, readings int
	lacks, noProcess      bool
	statusError           error
}

func (*loadedServer) MariaDB() bool { return false }

func (l *loadedServer) Query(_ context.Context, sql string) (*wire.Result, error) {
	var lines []string // the first one has the columns
	switch {
	case sql == "SHOW PROCESSLIST":
		l.readings++
		lines = []string{"Host,Info,User,Command,State", "k1:1,SHOW PROCESSLIST,me,Query,init", "k1:2,," + l.process}
	case strings.Contains(sql, "STATUS") && l.statusError != nil:
		return nil, l.statusError
	case strings.Contains(sql, "GLOBAL STATUS"):
		lines = []string{"name,value", fmt.Sprint("Handler_commit,", l.readings*(l.own+l.others))}
	case strings.Contains(sql, "SESSION STATUS"):
		lines = []string{"name,value", fmt.Sprint("Handler_commit,", l.readings*l.own)}
	case l.lacks:
		lines = []string{"executed", "3e11fa47-71ca-11e1-9e33-c80aa9429562:1-8"}
	default:
		lines = []string{"executed", "3e11fa47-71ca-11e1-9e33-c80aa9429562:1-9"}
	}
	res := &wire.Result{}
	for name := range strings.SplitSeq(lines[0], ",") {
		res.Columns = append(res.Columns, wire.Column{Name: name})
	}
	for _, line := range lines[1:] {
		var row [][]byte
		for value := range strings.SplitSeq(line, ",") {
			row = append(row, []byte(value))
		}
		res.Rows = append(res.Rows, row)
	}
	return res, nil
}

// TestRest checks the pause after 80 ms of work, in virtual time.
func TestRest(t *testing.T) {
	const gentle = 920 * time.Millisecond
	for name, c := range map[string]struct {
		replica loadedServer
		maxLoad int
		want    time.Duration
		err     error
	}{
		"an idle client":     {replica: loadedServer{process: "app,Sleep,"}},
		"its own statements": {replica: loadedServer{process: "app,Sleep,", own: 1000}},
		"a node":             {replica: loadedServer{process: "watcher,Query,executing"}},
		"a dump thread":      {replica: loadedServer{process: "cdc,Binlog Dump GTID,Source has sent all binlog"}},
		"an idle applier":    {replica: loadedServer{process: "system user,Query,Replica has read all relay log"}},
		"a wait in GET_LOCK": {replica: loadedServer{process: "app,Query,User lock"}},
		"a statement":        {replica: loadedServer{process: "app,Execute,executing"}, want: gentle},
		"commits":            {replica: loadedServer{process: "app,Sleep,", others: 1000}, want: gentle},
		"behind":             {replica: loadedServer{process: "app,Sleep,", lacks: true}, want: gentle},
		"without PROCESS":    {replica: loadedServer{process: "app,Sleep,", noProcess: true}, want: gentle},
		"a refusal":          {replica: loadedServer{statusError: wire.Errorf(1142, "denied")}, want: gentle},
		"a lost connection":  {replica: loadedServer{statusError: io.EOF}, err: io.EOF},
		"a limit when idle":  {replica: loadedServer{process: "app,Sleep,"}, maxLoad: 50, want: 80 * time.Millisecond},
		"no limit when busy": {replica: loadedServer{process: "app,Query,executing"}, maxLoad: 100},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &run{Config: Config{MaxLoad: c.maxLoad, Watchers: []string{"watcher"}}, checked: time.Now()}
			for side, server := range []*loadedServer{{process: "app,Sleep,"}, &c.replica} {
				r.servers[side] = &session{plain: server, side: side, busy: 80 * time.Millisecond}
				if !server.noProcess {
					r.servers[side].state.Grants = instance.Grants{{Privileges: []string{"PROCESS"}}}
				}
			}
			began := time.Now()
			err := errors.Join(r.followLoad(t.Context()), r.rest(t.Context()))
			if got := time.Since(began); !errors.Is(err, c.err) || got != c.want {
				t.Errorf("%s: %s and %v, want %s and %v", name, got, err, c.want, c.err)
			}
		})
	}
}
