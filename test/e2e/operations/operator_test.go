package operations

import (
	"context"
	"net"
	"slices"
	"strings"

	"kingbus/internal/admin/api"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/dialer"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

const (
	forced      = "failover --force"
	despiteLoss = " --despite loss"
)

// command runs a command of kingbus until it succeeds, or until its output has one of the expected
// refusals. It can fail while leadership moves. The summary counts the failures.
func (r *round) command(line string, refusals ...string) (out string, refused bool) {
	r.t.Helper()
	wait.For(r.t, "`kingbus "+line+"` to succeed", rig.Paced(rig.CommandPause, func() error {
		if _, err := r.status(); err != nil {
			return err
		}
		var err error
		out, err = r.lastLeader.Run(strings.Fields(line)...)
		r.note("kingbus %s: %s", line, strings.ReplaceAll(out, "\n", "\n\t"))
		refused = err != nil && slices.ContainsFunc(refusals, func(s string) bool { return strings.Contains(out, s) })
		if err == nil || refused {
			return nil
		}
		r.total.repeated++
		r.t.Logf("round %d: `kingbus %s` is repeated: %s", r.plan.number, line, out)
		return wait.That(false, "%v: %s", err, out)
	}))
	return out, refused
}

// follow makes kingbus follow the source at another address.
func (r *round) follow(address string) {
	r.t.Helper()
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		r.t.Fatal(err)
	}
	r.command("source stop")
	r.command("source change --host " + host + " --port " + port + " --password-file " + r.secret)
	r.command("source start")
}

// names reports whether the status names a command as the next step.
func names(s api.Status, command string) bool {
	next := strings.ReplaceAll(s.Source.NextStep+s.Source.Verdict.Failover.Next, despiteLoss, "")
	return strings.Contains(next, "`kingbus "+command+"`")
}

// needsOperator reports whether the status says that kingbus does not replace the source by itself.
func needsOperator(s api.Status) bool {
	blocked := s.Source.Verdict.Failover.Code == verdict.FailoverBlocked
	return blocked && !s.Source.Connected || s.Source.NeedsFailover || names(s, "source change") ||
		names(s, forced)
}

// act runs the command that the status names, if there is one. Writes must then resume before the repair.
func (r *round) act(s api.Status) {
	var line string
	switch {
	case names(s, "source change") && !r.plan.has(source, sigterm, sigkill, sigstop, fullDisk):
		line = "source change"
		r.follow(r.source.Addr())
	case s.Source.NeedsFailover && names(s, "failover") && r.hasCandidate():
		line = "failover"
		r.keepDown()
		r.failOver(line)
	case names(s, forced) && r.hasCandidate():
		line = forced
		if out, _ := r.command(line + despiteLoss + " --dry-run"); strings.Contains(out, "kill the old source") {
			line = "failover"
			r.keepDown()
		}
		r.failOver(line)
	default:
		return
	}
	r.total.commands[line]++
	r.result("`%s`", line)
	r.awaitWrites("after `kingbus " + line + "`")
}

// failOver runs a failover after its dry run. kingbus may be faster, if the operator has killed the source.
func (r *round) failOver(line string) {
	const replaced = "answers: use `kingbus switchover NAME`"
	out, refused := r.command(line+despiteLoss+" --dry-run", replaced)
	r.warned = strings.Contains(out, "CAN BE LOST")
	if refused {
		return
	}
	out, refused = r.command(line, replaced, despiteLoss)
	if refused && !strings.Contains(out, replaced) {
		r.warned = true
		r.command(line+despiteLoss, replaced)
	}
}

// keepDown makes sure that the source stays down, as the status asks.
func (r *round) keepDown() {
	r.note("the operator kills %s", r.source.Name)
	r.source.Kill()
	r.killed = true
	r.later(startServers, func() { r.boot(r.source) })
}

// rejoinAll makes each former source a replica.
func (r *round) rejoinAll() {
	var list []fleet.Listed
	r.await("the list of servers", func(api.Status) (err error) {
		if list, err = api.OpListServers.Call(context.Background(), r.lastLeader.API()); err != nil {
			return err
		}
		for _, l := range list {
			if l.State == nil {
				r.freeIfAdvised(r.named(l.Name), l.Error)
				return wait.That(false, "%s: %s", l.Name, l.Error)
			}
		}
		return nil
	})
	for _, l := range list {
		// A source that answered at the end of its failover is a replica already. The rejoin ends the hour.
		if s := r.named(l.Name); s != r.current && (s == r.source || !l.State.Replicating) {
			r.rejoin(s)
		}
	}
}

// rejoin makes a server a replica. It rewinds or rebuilds the server if kingbus asks for that.
func (r *round) rejoin(s *server) {
	line := "server rejoin " + s.Name
	r.total.commands["server rejoin"]++
	refusals := []string{"errant transactions", "has lost transactions of its own", "has failed at the step"}
	out, refused := r.command(line, append(refusals, dialer.HangAdvice)...)
	if refused && strings.Contains(out, dialer.HangAdvice) {
		r.freeIfAdvised(s, out)
		_, refused = r.command(line, refusals...)
	}
	if refused && r.rewinds {
		r.total.commands["server rejoin --rewind"]++
		_, refused = r.command(line+" --rewind", "cannot be rewound", refusals[1], refusals[2])
	}
	if !refused {
		return
	}
	r.total.rebuilds++
	r.result("rebuild")
	if r.mariaDB() {
		rig.RebuildMaria(r.t, r.current.Instance, s.Instance)
		r.command(line)
		return
	}
	defer rig.Supervise(r.t, s.Instance)()
	r.command(line + " --rebuild")
}
