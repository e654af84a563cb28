package orphans

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/port/primaryproxy"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/instancetest"
)

// processList is a source with the session 7. Each look finds it with the next command, and then it is gone.
type processList struct {
	mysqlctl.Client
	commands []string
	looks    int
	executed []string
}

func (p *processList) MariaDB() bool { return false }

func (p *processList) Query(_ context.Context, sql string) (*wire.Result, error) {
	if sql != "SHOW PROCESSLIST" {
		return instancetest.Result([]string{"Variable_name", "Value"}, [][]string{{"Uptime", "3600"}}), nil
	}
	var rows [][]string
	if p.looks < len(p.commands) {
		rows = append(rows, []string{"7", "app", "k2:4000", p.commands[p.looks]})
	}
	p.looks++
	return instancetest.Result([]string{"Id", "User", "Host", "Command"}, rows), nil
}

func (p *processList) Exec(_ context.Context, sql string) (wire.OK, error) {
	p.executed = append(p.executed, sql)
	return wire.OK{}, nil
}

// kills reports whether the leader ends the session 7 of a lost node. Before each look, catchUp gets the number of
// looks so far. It can change the situation, or fail.
func kills(t *testing.T, commands string, catchUp func(looks int, now *Situation) error) bool {
	source := &processList{commands: strings.Fields(commands)}
	bubble.Test(t, func(t *testing.T) {
		now := Situation{Leads: true, Calm: true, Manages: true, Source: "db1"}
		k := &Keeper{cfg: Config{
			Log:       slog.New(slog.DiscardHandler),
			Situation: func() Situation { return now },
			CatchUp:   func(context.Context) error { return catchUp(source.looks, &now) },
		}}
		sessions := []primaryproxy.Session{{ID: 7, Port: 4000}}
		k.book.hear("k2", report{Process: 1, Source: "db1", Recent: sessions}, time.Now())
		for range lostAfter {
			k.book.tick("k1", now, time.Now())
		}
		_, _, _ = k.end(t.Context(), mysqlctl.Conn{Client: source}, now)
	})
	return slices.Contains(source.executed, "KILL 7")
}

// TestTwoLooksBeforeKill: a session that sleeps at one look may only be between two statements.
func TestTwoLooksBeforeKill(t *testing.T) {
	for commands, want := range map[string]bool{"Sleep Sleep": true, "Sleep Query": false, "Sleep Query Sleep": false} {
		if got := kills(t, commands, func(int, *Situation) error { return nil }); got != want {
			t.Errorf("the looks find %s: the session is killed: %t", commands, got)
		}
	}
}

// TestCutOffLeaderKillsNothing: to a leader that is cut off, working nodes look lost. Each change comes between the
// two looks, which is the last moment at which the leader can notice it.
func TestCutOffLeaderKillsNothing(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*Situation)
		err    error
	}{
		"no majority":    {func(*Situation) {}, errors.New("no majority")},
		"another leader": {change: func(s *Situation) { s.Leads = false }},
		"a switchover":   {change: func(s *Situation) { s.Calm = false }},
		"another source": {change: func(s *Situation) { s.Source = "db2" }},
		"an emergency":   {change: func(s *Situation) { s.Emergency = true }},
	} {
		catchUp := func(looks int, now *Situation) error {
			if looks == 0 {
				return nil
			}
			tc.change(now)
			return tc.err
		}
		if kills(t, "Sleep Sleep", catchUp) {
			t.Errorf("the session is killed despite %s", name)
		}
	}
}
