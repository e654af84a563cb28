package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/switchover"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/wait"
)

// Goals for a change of the source, in ms.
const (
	mostSwitch   = 1000
	mostFailover = 2000 // this includes the grace period of 0.5 s
)

// restAfterLoss is the time between two losses of a source. A node checks a source only once in 3 s,
// so an earlier loss would measure the rest of that time.
const restAfterLoss = 3 * time.Second

const switchPath = "/api/v1/source/switch"

// successors are three MySQL servers that are the source of a cluster in turn.
type successors struct {
	b       *bench
	c       cluster
	servers []*mysqltest.Instance
	source  int
}

// newSource measures how long no commit is possible when another server becomes the source. It does
// this for a planned switch, and for automatic failover after kill -9 of the source. Commits wait
// for a majority of three nodes.
func (b *bench) newSource(ctx context.Context) (err error) {
	s := &successors{b: b}
	defer func() {
		err = errors.Join(err, s.c.discard())
		for _, inst := range s.servers {
			err = errors.Join(err, inst.Close())
		}
	}()
	b.memory.enter(phaseNewSource)
	if err := s.start(ctx); err != nil {
		return err
	}
	rounds := b.cfg.Rounds
	if b.cfg.Quick {
		rounds = min(rounds, quickRounds)
	}
	for _, m := range []struct {
		what    string
		most    float64
		measure func(context.Context) (time.Duration, error)
	}{
		{"planned switch: no commit is possible", mostSwitch, s.planned},
		{"kill -9 of the source until the first commit", mostFailover, s.lost},
	} {
		var all series
		for round := range rounds {
			took, err := m.measure(ctx)
			if err != nil {
				return fmt.Errorf("%s, round %d: %w", m.what, round+1, err)
			}
			all.add(float64(took) / 1e6)
		}
		b.say("  %s: median %.0f ms, worst %.0f ms of %.0f", m.what, all.median(), all.max(), all)
		b.report.limit(phaseNewSource, "", fmt.Sprintf("%s, median of %d", m.what, rounds), "ms", all, nil, m.most)
		b.report.limit(phaseNewSource, "", m.what+", worst", "ms", all.worst(), nil, m.most)
	}
	return nil
}

func (s *successors) start(ctx context.Context) error {
	b := s.b
	b.say("\n%s: three nodes, three MySQL servers", phaseNewSource)
	for i := range 3 {
		inst, err := mysqltest.Launch(ctx, mysqltest.Options{
			Name: fmt.Sprintf("db%d", i+1), Persist: true, Args: sourceArgs(
				fmt.Sprintf("--server-id=%d", i+1), "--plugin-load-add=semisync_source.so", "--sync-binlog=1",
				"--innodb-flush-log-at-trx-commit=1",
			),
		})
		if err != nil {
			return err
		}
		s.servers = append(s.servers, inst)
		user := mysqltest.User{Name: account, Password: b.password, Grants: mysqlctl.Grants}
		if err := inst.CreateUser(ctx, user); err != nil {
			return err
		}
	}
	first := s.servers[0]
	err := first.Exec(ctx, writerSchema+"; SET PERSIST rpl_semi_sync_source_timeout = 4294967295, "+
		"PERSIST rpl_semi_sync_source_enabled = ON")
	if err != nil {
		return err
	}
	if s.c, err = b.newCluster(3, "--failover=auto"); err != nil {
		return err
	}
	if err := s.c.start(ctx, first.Addr()); err != nil {
		return err
	}
	for i, inst := range s.servers {
		if i > 0 {
			if err := s.replicate(ctx, inst); err != nil {
				return err
			}
		}
		server := mysqlctl.Server{
			Name: inst.Name, Host: "127.0.0.1", Port: uint16(inst.Port), User: account, Password: b.password,
		}
		if err := s.c[0].change(ctx, http.MethodPost, "/api/v1/servers", server); err != nil {
			return err
		}
	}
	return s.settle(ctx)
}

// replicate makes a server a replica of the first node.
func (s *successors) replicate(ctx context.Context, inst *mysqltest.Instance) error {
	_, port, err := net.SplitHostPort(s.c[0].mysql)
	if err != nil {
		return err
	}
	return inst.Exec(ctx, fmt.Sprintf("CHANGE REPLICATION SOURCE TO SOURCE_HOST='127.0.0.1', SOURCE_PORT=%s, "+
		"SOURCE_USER='%s', SOURCE_PASSWORD='%s', SOURCE_AUTO_POSITION=1, SOURCE_SSL=1; START REPLICA; "+
		"SET PERSIST super_read_only = ON", port, account, s.b.password))
}

// settle waits until all servers have the same transactions.
func (s *successors) settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	all, err := s.servers[s.source].GTIDExecuted(ctx)
	if err != nil {
		return err
	}
	ready := "SELECT GTID_SUBSET('" + strings.ReplaceAll(all, "\n", "") + "', @@GLOBAL.gtid_executed)"
	for _, inst := range s.servers {
		if _, err := inst.Await(ctx, ready, func(rows [][]string) bool { return rows[0][0] == "1" }); err != nil {
			return fmt.Errorf("timeout while %s catches up: %w", inst.Name, err)
		}
	}
	return nil
}

// planned switches to the next server while a client commits without a pause. It returns the
// longest time without a commit.
func (s *successors) planned(ctx context.Context) (time.Duration, error) {
	old, next := s.source, (s.source+1)%len(s.servers)
	writing, stop := context.WithCancel(ctx)
	longest := make(chan time.Duration, 1)
	go func() {
		var most time.Duration
		for last := time.Now(); writing.Err() == nil; {
			for _, i := range []int{old, next} {
				if s.commit(ctx, i) {
					most = max(most, time.Since(last))
					last = time.Now()
				}
			}
		}
		longest <- most
	}()
	err := s.change(ctx, admin.SwitchSource{To: s.servers[next].Name}, "")
	stop()
	took := <-longest
	if err != nil {
		return 0, err
	}
	s.source = next
	return took, s.settle(ctx)
}

// lost kills the source, and returns when another server has committed. Then the old source becomes
// a replica. No client writes at the moment of the kill, so the old source has no transactions that
// the others lack.
func (s *successors) lost(ctx context.Context) (time.Duration, error) {
	if err := sleep(ctx, restAfterLoss); err != nil {
		return 0, err
	}
	old := s.source
	began := time.Now()
	s.servers[old].Kill()
	for late := began.Add(startWait); s.source == old; {
		for i := range s.servers {
			if i != old && s.commit(ctx, i) {
				s.source = i
				break
			}
		}
		if ctx.Err() != nil || time.Now().After(late) {
			return 0, errors.Join(ctx.Err(), fmt.Errorf("no server accepts writes; the logs say:\n%s", s.c.logTails()))
		}
	}
	took := time.Since(began)
	if err := s.servers[old].Start(ctx); err != nil {
		return 0, err
	}
	// A switch by an operator allows the next automatic failover at once. This switch changes
	// nothing.
	err := s.change(ctx, admin.SwitchSource{To: s.servers[s.source].Name}, "is the source already")
	if err != nil {
		return 0, err
	}
	if err := s.c[0].change(ctx, http.MethodPost, "/api/v1/servers/"+s.servers[old].Name+"/rejoin", nil); err != nil {
		return 0, err
	}
	return took, s.settle(ctx)
}

func (s *successors) commit(ctx context.Context, server int) bool {
	ctx, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	return s.servers[server].Exec(ctx, "INSERT INTO steady.t (a) VALUES ("+strconv.Itoa(server)+")") == nil
}

// change starts a switch, and waits until it has ended. Its error must contain want.
func (s *successors) change(ctx context.Context, ask admin.SwitchSource, want string) error {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	begun := false
	err := wait.Until(ctx, func() error {
		if !begun {
			if err := s.c[0].change(ctx, http.MethodPost, switchPath, ask); err != nil {
				return err // another switch may still run
			}
			begun = true
		}
		body, code, err := s.c[0].get(ctx, switchPath)
		if err != nil {
			return err
		}
		if code != http.StatusOK {
			return fmt.Errorf("HTTP %d: %s", code, body)
		}
		var sw switchover.Switch
		if err := json.Unmarshal(body, &sw); err != nil {
			return wait.Abort(err)
		}
		if sw.To != ask.To || !sw.Ended() {
			return fmt.Errorf("the switch to %s is at the step %s", sw.To, sw.Step)
		}
		if (want == "") != (sw.Error == "") || !strings.Contains(sw.Error, want) {
			return wait.Abort(fmt.Errorf("it has ended as %s: %q", sw.Step, sw.Error))
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("switch to %s: %w", ask.To, err)
	}
	return nil
}
