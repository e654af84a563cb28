package past

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/admin/check"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// opinion is what the commands say about the servers.
type opinion struct {
	status struct{ Verdict verdict.Verdict }
	check  check.Report
	list   []struct {
		Name, Obstacle string
		Source         bool
		Findings       []health.Finding
	}
	// dryRun and refusal are the output and the error of a dry run of the switchover to the standby.
	dryRun  string
	refusal error
}

// opinionPause is the time between two rounds of commands. The status follows a change only after seconds.
const opinionPause = 2 * time.Second

// ask waits until the commands agree, and until each of their objections names a trait.
func (x *site) ask(when string) (o opinion) {
	x.t.Helper()
	wait.For(x.t, "the commands agree "+when, rig.Paced(opinionPause, func() error {
		o = opinion{}
		err := errors.Join(x.decode(&o.status, "status"), x.decode(&o.check, "check"),
			x.decode(&o.list, "server", "list"))
		if err != nil {
			return err
		}
		o.dryRun, o.refusal = x.command("source", "switch", x.standby().Name, "--dry-run")
		v := o.status.Verdict
		return errors.Join(
			wait.That(v.Writes.Code == verdict.WritesFree, "applications write, but the status says %q", v.Writes.Text),
			x.agreeOnGoal(o, health.NoLoss, v.Loss.Code == verdict.LossNothing, v.Loss.Text),
			x.agreeOnGoal(o, health.Failover, v.Failover.Code == verdict.FailoverReady, v.Failover.Text),
			x.agreeOnServers(o),
		)
	}))
	loss := o.status.Verdict.Loss
	x.t.Logf("%s: if it fails: %s; failover: %s", when, loss.Text, o.status.Verdict.Failover.Text)
	for _, tr := range x.source().past {
		switch {
		case tr.unlogged == "":
		case loss.Code == verdict.LossPossible && tr.namedIn(loss.Text):
			x.exempt[tr.unlogged] = true
		default:
			x.t.Fatalf("the source does not log %s, but the status says %q", tr.unlogged, loss.Text)
		}
	}
	return o
}

// decode reads the JSON of a command. The exit code of check is part of its answer, and no error.
func (x *site) decode(into any, args ...string) error {
	out, failure := x.command(append(args, "--json")...)
	if err := json.NewDecoder(strings.NewReader(out)).Decode(into); err != nil {
		return errors.Join(err, failure)
	}
	return nil
}

// agreeOnGoal compares check with a line of the status.
func (x *site) agreeOnGoal(o opinion, goal health.Goal, claimed bool, line string) error {
	reached := slices.ContainsFunc(o.check.Goals, func(r check.Result) bool {
		return r.Goal == goal && r.Answer == check.Yes
	})
	var obstacles []string
	for _, f := range o.check.Obstacles {
		if f.Concerns(goal) {
			obstacles = append(obstacles, f.Server+" "+f.ID+": "+f.Text)
		}
	}
	if reached != claimed {
		return fmt.Errorf("%s: the status says %q, but check has the obstacles %q", goal, line, obstacles)
	}
	return wait.That(reached || x.past.namedIn(line) && slices.ContainsFunc(obstacles, x.past.namedIn),
		"%s: both must name a trait: the status says %q, and check %q", goal, line, obstacles)
}

// agreeOnServers compares the list of servers with check, and with the dry run.
func (x *site) agreeOnServers(o opinion) error {
	errs := []error{wait.That(len(o.list) == len(x.servers), "the list has %d servers", len(o.list))}
	found := slices.Concat(o.check.Obstacles, o.check.Warnings, o.check.Remarks)
	for _, l := range o.list {
		errs = append(errs, wait.That(l.Source == (l.Name == x.source().Name),
			"the list has the wrong role of %s", l.Name))
		for _, f := range l.Findings {
			same := func(g health.Finding) bool { return g.ID == f.ID && g.Server == l.Name }
			errs = append(errs, wait.That(slices.ContainsFunc(found, same),
				"check lacks %s of %s: %s", f.ID, l.Name, f.Text))
		}
		if l.Name == x.standby().Name && (l.Obstacle != "" || o.refusal != nil) {
			errs = append(errs, wait.That(x.past.namedIn(l.Obstacle) && x.justified(o.refusal),
				"both or none must name a trait: the list says %q of %s, and the dry run: %v",
				l.Obstacle, l.Name, o.refusal))
		}
	}
	return errors.Join(errs...)
}
