package switchover

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/source"
)

// DryRun returns why a switch could not begin now. Otherwise it returns the switch with its new server
// and its warnings. A failover can be rehearsed while the source answers.
func (m *Commands) DryRun(ctx context.Context, want roster.Switch) (roster.Switch, error) {
	sw := roster.Switch{
		To:       want.To,
		Failover: want.Failover,
		Force:    want.Force,
		Despite:  want.Despite,
		Step:     roster.StepCheck,
	}
	now := m.fleet.Now()
	_, err := now.Servers()
	if err == nil && (sw.To != "" || !sw.Failover) {
		_, err = now.Server(sw.To)
	}
	if err = cmp.Or(err, now.Maintenance().Admits(want)); err != nil {
		return roster.Switch{}, err
	}
	from, known := m.fleet.LastSource()
	if !known {
		return roster.Switch{}, m.fleet.UnmanagedError()
	}
	judge := m.fleet
	_, probe := m.fleet.Dial.Probe(ctx, from)
	switch err := fitsSource(want.Failover, from, probe); {
	case err == nil || want.Promoted:
	case !want.Failover:
		return roster.Switch{}, err
	default:
		judge = m.fleet.Rehearsal()
		if !want.Force {
			sw.Warnings = []string{"a failover would not begin now: " + err.Error()}
		}
	}
	sw.Warnings = slices.Concat(sw.Warnings, m.forceWarnings(want), want.Costs())
	if sw.To == "" {
		if sw.To, err = judge.Choose(ctx, want, from, nil); err != nil {
			return sw, err
		}
	}
	to, _ := now.Server(sw.To) // it was found above
	l, err := judge.Admit(ctx, want, from, to)
	var values []health.Assignment
	if err == nil && want.Failover {
		values, err = assignable(ctx, judge, &want, l)
	}
	if l.Source {
		err = fmt.Errorf("%s is the source already", sw.To)
	}
	if err != nil {
		return roster.Switch{}, err
	}
	subject := ""
	if len(sw.Warnings) > 0 { // these may be about the source
		subject = sw.To + ": "
	}
	for _, warning := range l.Warnings {
		sw.Warnings = append(sw.Warnings, subject+warning)
	}
	for _, a := range values {
		sw.Warnings = append(sw.Warnings, subject+"the failover sets its "+a.Name+" to "+instance.Literal(a.Value))
	}
	if !want.Failover && !want.Promoted {
		missing := m.fleet.MissingTables(ctx, from, l).Open().Without(health.Remark)
		if missing.Contains(health.MissingTables) { // it is on record now, so the switchover would refuse
			if _, err := judge.Admit(ctx, want, from, to); err != nil {
				return roster.Switch{}, err
			}
			if want.Overrules(health.MissingTables) {
				missing = nil
			}
		}
		for _, f := range missing {
			sw.Warnings = append(sw.Warnings, subject+f.Line())
		}
		sw.Warnings = append(sw.Warnings, m.writeWarnings(ctx, from)...)
		sw.Warnings = append(sw.Warnings, m.migrationWarnings(ctx, want)...)
	}
	return sw, nil
}

// Warnings returns what may not work after a switchover to a server. It returns nothing if that server or
// the source does not answer: the switchover then fails with the reason.
func (m *Commands) Warnings(ctx context.Context, name string) []string {
	to, err := m.fleet.Store.Server(name)
	from, known := m.fleet.LastSource()
	if err != nil || !known {
		return nil
	}
	l, _ := m.fleet.Admit(ctx, roster.Switch{}, from, to)
	return l.Warnings
}

// fitsSource returns an error if the source needs the other kind of switch. probe is the result of a
// login to the source.
func fitsSource(failover bool, from mysqlctl.Server, probe error) error {
	switch {
	case source.IsFull(probe): // the error has the next step
		return fmt.Errorf("the source runs, but has no free connection: %w", probe)
	case failover && probe == nil:
		return fmt.Errorf("the source, %s, answers: use `kingbus switchover NAME`, which loses no writes. %s",
			from.Name, fleet.ForceAdvice)
	case failover && wire.Alive(probe):
		return fmt.Errorf("the source is not lost, but it refuses kingbus: %w; fix this, or add --force", probe)
	case !failover && wire.Alive(probe):
		return fmt.Errorf("the source refuses kingbus: %w; fix this first", probe)
	case !failover && probe != nil:
		return fmt.Errorf("the source does not answer: %w; if it is lost, use `kingbus failover`", probe)
	}
	return nil
}
