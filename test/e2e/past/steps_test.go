package past

import (
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"strings"

	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

func (x *site) run() {
	if x.prepare() {
		x.apply(func(tr trait) func(*server) { return tr.later })
		_, err := x.command("config", "set", "failover=auto")
		must(x.t, err)
		x.verify("the later traits")
		o := x.ask("after prepare")
		x.expectWarnings(o)
		x.crash(x.switchOver(o))
		if x.rebuild(x.standby()) {
			x.ask("at the end")
		}
	}
	x.finish()
}

func (x *site) note(outcome string) {
	x.t.Helper()
	x.t.Log(outcome)
	x.outcome = append(x.outcome, outcome)
}

// command runs kingbus. Its error has the last message, but not the plan or the progress before it.
func (x *site) command(args ...string) (string, error) {
	out, err := x.node.Run(args...)
	if err != nil {
		err = fmt.Errorf("%w: %s", err, out[strings.LastIndex(out, "\nkingbus: ")+1:])
	}
	return out, err
}

// justified reports whether a command has ended by itself with an error that names a trait.
func (x *site) justified(err error) bool {
	exit, is := errors.AsType[*exec.ExitError](err)
	if !is || !exit.Exited() {
		return false
	}
	// The paths of the test have the names of the traits.
	return x.past.namedIn(strings.ReplaceAll(err.Error(), x.past.String(), ""))
}

// refused reports whether a step has failed. It must then have named a trait.
func (x *site) refused(step string, err error) bool {
	x.t.Helper()
	if err == nil {
		return false
	}
	if !x.justified(err) {
		x.t.Fatalf("%s has failed, and names no trait: %v", step, err)
	}
	x.t.Log(err)
	x.note(step + " refused")
	return true
}

// prepare follows the production page of the flavour, and reports whether kingbus has taken the servers.
func (x *site) prepare() bool {
	args := []string{"server", "prepare", "--user=dba", "--password-file", x.secret, "--yes", "--confirm-gtids"}
	for _, s := range x.servers {
		args = append(args, s.Name+"="+s.Addr())
	}
	out, err := x.command(args...)
	if err == nil && x.maria {
		x.verify("the first prepare")
		for _, s := range x.servers {
			s.SetArgs(s.options(mariaSettings)...)
			s.restart()
		}
		out, err = x.command(args...)
	}
	if _, left, found := strings.Cut(out, "Left to do"); found {
		x.t.Log("left to do" + left)
	}
	refused := x.refused("prepare", err)
	x.verify("prepare")
	return !refused
}

// switchOver returns the opinion after the attempt.
func (x *site) switchOver(o opinion) opinion {
	to := x.standby()
	_, err := x.command("source", "switch", to.Name, "--timeout=30s")
	if (err == nil) != (o.refusal == nil) {
		x.t.Fatalf("the dry run has ended with %v, but the switchover with %v", o.refusal, err)
	}
	if !x.refused("switchover", err) {
		x.current.Store(to)
		x.note("switched")
		x.logIn(opinion{}, x.standby())
	}
	x.verify("the switchover")
	return x.ask("after the switchover")
}

// crash kills the source, and starts it again after the failover or its refusal.
func (x *site) crash(o opinion) {
	old, next := x.source(), x.standby()
	old.Kill()
	if next.unlock != nil && o.status.Verdict.Failover.Code != verdict.FailoverReady {
		next.unlock() // the operator follows the advice
	}
	if promise := o.status.Verdict.Failover; promise.Code == verdict.FailoverReady {
		must(x.t, wait.That(promise.To == next.Name, "the status has promised a failover to %q", promise.To))
	} else if err := x.failOverByHand(next); x.refused("failover", err) {
		must(x.t, wait.That(o.refusal != nil, "the list had no obstacle for %s", next.Name))
		rig.Restart(x.t, old.Instance)
		x.verify("the start of the source")
		return
	}
	wait.For(x.t, "the failover", rig.Paced(rig.CommandPause, func() error {
		s, err := x.node.Status()
		if err != nil {
			return err
		}
		return wait.That(replacedBy(s, next), "the status says %+v", s.Verdict)
	}))
	x.current.Store(next)
	x.note("failed over")
	old.stalled, next.stalled = true, false

	x.node.Freeze() // the old source must be read-only without its help
	rig.Restart(x.t, old.Instance)
	if !old.isOn("read_only") && o.status.Verdict.Failover.Code == verdict.FailoverReady {
		x.t.Fatalf("%s accepts writes after an automatic failover", old.Name)
	}
	x.node.Thaw()
	x.logIn(o, old)
	x.verify("the failover")
}

// replacedBy does not use LastFailover.Failed, which a command sets that comes after the automatic failover.
func replacedBy(s api.Status, next *server) bool {
	return s.Source.Address == next.Addr() && !s.Verdict.LastFailover.At.IsZero() &&
		s.Verdict.Failover.Code != verdict.FailoverSwitching
}

// failOverByHand returns the refusal of the command. kingbus may be faster although it has promised nothing.
func (x *site) failOverByHand(next *server) (refusal error) {
	wait.For(x.t, "a failover, or a refusal that names a trait", rig.Paced(opinionPause, func() error {
		s, err := x.node.Status()
		if err == nil && replacedBy(s, next) {
			refusal = nil
			return nil
		}
		args := []string{"source", "failover", next.Name}
		if err == nil && s.Verdict.Failover.DespiteLoss { // as the status advises
			args = append(args, "--despite", verdict.LossRefusal)
		}
		if _, refusal = x.command(args...); x.justified(refusal) {
			return nil
		}
		return refusal
	}))
	return refusal
}

// rebuild rejoins a server, and then replaces its data. It reports whether kingbus has done that.
func (x *site) rebuild(s *server) bool {
	_, err := x.command("server", "rejoin", s.Name)
	switch {
	case err == nil:
		s.stalled = false
		x.verify("the rejoin")
		if !s.isOn("log_bin") { // it cannot have errant transactions
			return false
		}
		s.writeErrant()
	case regexp.MustCompile(errant).MatchString(err.Error()): // a crash can leave some, too
	case x.refused("rejoin", err):
		x.verify("the refused rejoin")
		return false
	}
	stop := func() {}
	if x.maria {
		x.cure(s)
		rig.RebuildMaria(x.t, x.source().Instance, s.Instance)
		s.stalled = true
	} else {
		stop = rig.Supervise(x.t, s.Instance)
		defer stop()
	}
	out, err := x.command("server", "rejoin", s.Name, "--rebuild")
	if !x.maria && x.justified(err) && x.cure(s) {
		x.note("cured")
		out, err = x.command("server", "rejoin", s.Name, "--rebuild")
	}
	stop()
	refused := x.refused("rebuild", err)
	if !refused {
		must(x.t, wait.That(x.maria || strings.Contains(out, " a copy of db"), "nothing was copied: %s", out))
		x.note("rebuilt")
		s.stalled = false
	}
	if !refused || x.maria {
		x.forgetReplaced(s)
	}
	x.verify("the rebuild")
	return !refused
}

// cure reports whether a trait had a cure.
func (x *site) cure(s *server) (cured bool) {
	for _, tr := range x.past {
		if tr.cure != nil {
			tr.cure(s)
			cured = true
		}
	}
	return cured
}

// forgetReplaced lets a rebuild remove the rows that were never confirmed, and those of exempt tables.
func (x *site) forgetReplaced(s *server) {
	for table, had := range s.had {
		confirmed := x.book.Confirmed(table)
		maps.DeleteFunc(had, func(id int, _ string) bool { return x.exempt[table] || confirmed[id] == "" })
	}
}
