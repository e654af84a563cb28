package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/health"
	"kingbus/internal/health/verdict"
	"kingbus/test/kit/ledger"
	"kingbus/test/kit/rig"
	"kingbus/test/kit/wait"
)

// This file is the operator after a power loss.

// catchUpTime is how long the operator waits for equal tables before a rebuild.
const catchUpTime = 15 * time.Second

// errDoubt means that a server has a finding which no waiting ends.
var errDoubt = errors.New("a server has crashed with relaxed syncs")

// survey returns the findings by server. Its error is nil if the cluster is healthy. The verdict alone may be from
// before the power loss.
func (b blackout) survey() (map[string]health.Findings, error) {
	unhealthy := b.health()
	servers, err := api.OpListServers.Call(b.t.Context(), b.leader.node.API())
	found := map[string]health.Findings{}
	for _, s := range servers {
		found[s.Name] = s.Findings
		err = cmp.Or(err, wait.That(s.State != nil, "%s: %s", s.Name, s.Error))
		if s.Findings.Contains(health.CrashedRelaxed) {
			unhealthy = errDoubt
		}
		unhealthy = cmp.Or(unhealthy, wait.That(s.Source || s.Obstacle == "", "%s: %s", s.Name, s.Obstacle))
	}
	return found, cmp.Or(err, unhealthy)
}

// healsAlone starts the machines, and reports whether the cluster becomes healthy without a command.
func (b blackout) healsAlone() bool {
	b.supervise()
	for end := time.Now().Add(wait.Limit()); ; rig.Pause(b.t.Context(), lookPause) {
		if _, err := b.survey(); err == nil || errors.Is(err, errDoubt) || time.Now().After(end) {
			b.note("without a command: %v", err)
			return err == nil
		}
	}
}

// finding returns the text of a server's finding, or "", and records it.
func (b blackout) finding(m *machine, id string) string {
	found, _ := b.survey()
	i := slices.IndexFunc(found[m.name], func(f health.Finding) bool { return f.ID == id })
	if i < 0 {
		return ""
	}
	b.findings = append(b.findings, id+" at "+m.name)
	b.note("%s: %s", m, found[m.name][i].Line())
	return found[m.name][i].Line()
}

// obey runs a command that an advice must name.
func (b blackout) obey(advice, command string, flags ...string) (string, error) {
	return rig.ReadAdvice(b.t, advice).Choose(command).Try(func(args ...string) (string, error) {
		args = append(args, flags...)
		out, err := b.leader.node.Run(args...)
		b.note("kingbus %s: %s", strings.Join(args, " "), out)
		if err != nil {
			return out, fmt.Errorf("%w: %s", err, out)
		}
		b.commands = append(b.commands, strings.Join(args, " "))
		return out, nil
	}, nil)
}

func (b blackout) accept(advice string, m *machine) {
	_, err := b.obey(advice, "finding accept crashed_relaxed "+m.name)
	must(b.t, err)
}

// followAdvice makes the cluster healthy. Only a source with a finding may lack confirmed commits.
func (b blackout) followAdvice() {
	b.findSource()
	if advice := b.finding(b.source, health.CrashedRelaxed); advice != "" {
		must(b.t, wait.That(b.victim == everything, "the source has not crashed, but: %s", advice))
		lost := ledger.Compare(b.shop.All(), b.source.server.query("SELECT id FROM shop.orders"), ledger.Want{}).Lost
		b.lost = len(lost)
		b.shop.Forget(lost)
		b.accept(advice, b.source) // no server is known to be better
	}
	if advice := b.finding(b.replica, health.CrashedRelaxed); advice != "" {
		b.verifyReplica(advice)
	} else if advice := b.finding(b.replica, "replication"); advice != "" {
		_, err := b.obey(advice, "server rejoin "+b.replica.name)
		must(b.t, err)
	}
	must(b.t, wait.That(b.findings != nil, "no finding names a server"))
	b.awaitHealth()
}

// findSource waits until kingbus follows a source. It runs the failover that the status names for a short binlog.
func (b blackout) findSource() {
	wait.For(b.t, "a source", rig.Paced(lookPause, func() error {
		s, err := b.look()
		if err != nil || !s.Node.Leader {
			return cmp.Or(err, errors.New("no leader"))
		}
		if !s.Source.Connected && strings.Contains(s.Source.NextStep, "after a power loss") {
			var out string
			if out, err = b.obey(s.Source.NextStep, forced); strings.Contains(out, "--despite") {
				codes := health.CrashedRelaxed + "," + verdict.LossRefusal // followAdvice counts what is lost
				_, err = b.obey(s.Source.NextStep, forced, b.replica.name, "--despite", codes)
			}
		}
		return cmp.Or(err, wait.That(s.Source.Connected, "the next step is: %s", s.Source.NextStep))
	}))
	_ = b.health() // for the roles
}

// verifyReplica accepts the finding of a replica with the right rows, and rebuilds any other replica.
func (b blackout) verifyReplica(advice string) {
	db, rejoin := b.replica.server, "server rejoin "+b.replica.name
	ctx, cancel := context.WithTimeout(b.t.Context(), catchUpTime)
	defer cancel()
	differs := wait.Until(ctx, rig.Paced(lookPause, func() error {
		found, _ := b.survey()
		return cmp.Or(wait.That(!found[db.Name].Contains("replication"), "it does not replicate"), b.sameRows())
	}))
	b.note("the comparison: %v", differs)
	var err error
	switch {
	case differs == nil:
		b.accept(advice, b.replica)
	case b.flavour.MariaDB():
		rig.RebuildMaria(b.t, b.source.server.Instance, db.Instance)
		b.commands = append(b.commands, "mariadb-dump")
		b.accept(advice, b.replica)
		b.leader.node.Insist(strings.Fields(rejoin)...)
	default:
		stop := rig.Supervise(b.t, db.Instance)
		_, err = b.obey(advice, rejoin+" --rebuild --force-copy")
		stop()
	}
	db.ExpectCrash()
	must(b.t, err)
}
