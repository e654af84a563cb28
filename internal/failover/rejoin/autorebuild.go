package rejoin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/settings/variable"
)

// With kingbus_rejoin = rebuild, the leader replaces a rewind by a copy. The record is that of a rewind, at the step
// roster.RewindCopy. So the server is barred in the same way, and no failover waits for it.

// maxCopies limits how often the leader starts the copy.
const maxCopies = 3

func (a *Automatic) rebuilds(s mysqlctl.Server) bool {
	return a.fleet.Host.Variables().Rejoin == variable.RejoinRebuild && !s.Maria()
}

// preferCopy turns a draft into a copy, if only a copy can work and that is safe. drafted is the error of the draft.
func (a *Automatic) preferCopy(
	ctx context.Context, s mysqlctl.Server, d *draft, contents mysqlctl.Contents, drafted error,
) error {
	var refusal *mysqlctl.RewindRefusal
	needed := errors.As(drafted, &refusal) && refusal.Rebuildable ||
		drafted == nil && d.Plan.Scanned > health.LargeKeyless
	if !needed || !a.rebuilds(s) {
		return drafted
	}
	err := a.draftCopy(ctx, s, d, contents)
	var left *leftError
	switch {
	case drafted == nil: // after an error, the rewind may still end in time
		return nil
	case errors.As(err, &left):
		left.why = health.NeedsRebuild + ", which is not automatic, because " + left.why +
			". No rewind works: " + refusal.Why
	}
	return err
}

// draftCopy turns a draft into a copy. It returns a *leftError if that is not safe.
func (a *Automatic) draftCopy(ctx context.Context, s mysqlctl.Server, d *draft, contents mysqlctl.Contents) error {
	p, err := a.rejoiner.planCopy(ctx, s.Name, copyTerms{})
	switch {
	case contents.Statement != nil: // a refusal for the size has not looked at them
		err = &leftError{fmt.Sprintf("its errant transactions have %v", contents.Statement), true}
	case errors.Is(err, fleet.ErrNoDonor): // its text can change all the time, and each new reason is an event
		err = &leftError{why: "no other server can be copied now"}
	case errors.As(err, new(*health.Refused)):
		err = &leftError{why: err.Error()}
	case err == nil:
		err = a.archiveReady()
		if err == nil {
			err = a.mayDestroy(ctx, p)
		}
	}
	if err != nil {
		return err
	}
	errant := p.state.Errant(a.fleet.Stream.Status().WithImported())
	d.Step, d.saved = roster.RewindCopy, nil
	d.Plan = mysqlctl.RewindPlan{Errant: errant, Keep: p.state.Executed.Subtract(errant)}
	return nil
}

// mayDestroy returns a *leftError unless all data that a copy would replace also exist elsewhere. No accepted
// finding counts here.
func (a *Automatic) mayDestroy(ctx context.Context, p copyPlan) error {
	warnings := p.Warnings
	for _, f := range p.donorFindings.With(health.Avoid) {
		warnings = append(warnings, p.From+" has the finding "+f.ID)
	}
	switch {
	case p.Done:
		return roster.ErrChanged
	case a.fleet.Now().HasDiffered(p.to.UUID):
		return &leftError{why: "its rows have differed from those of another server, so it may have the only right " +
			"ones: see docs/findings.md#" + health.RowsDiffer}
	case !p.state.Knows(instance.BinlogFilter) || p.state.Filter != "" || p.donorFindings.Contains(health.BinlogFilter):
		return &leftError{why: "it or " + p.From + " may have a binlog filter, so some rows may exist only here"}
	case len(warnings) > 0:
		return &leftError{why: "there are warnings: " + strings.Join(warnings, "; ")}
	case !p.copied.ContainsSet(p.state.Executed.Intersect(a.fleet.Stream.Status().WithImported())): // see replacedBy
		return &leftError{why: p.From + " has not applied all transactions from before the failover"}
	}
	if err := a.keepsRightRows(p.to); err != nil {
		return err
	}
	if err := a.checkRedundancy(ctx, p.to); err != nil {
		return err
	}
	own, err := a.objects(ctx, p.to, true)
	if err != nil {
		return err
	}
	donor, err := a.objects(ctx, p.donor, false)
	if err != nil {
		return err
	}
	missing := slices.DeleteFunc(slices.Sorted(maps.Keys(own)), func(name string) bool { return donor[name] })
	name, err := a.unexplained(ctx, p.state, missing)
	if name != "" {
		return &leftError{why: p.From + " lacks its " + name}
	}
	return err
}

// checkRedundancy returns a *leftError if the source would have the only data during a copy.
func (a *Automatic) checkRedundancy(ctx context.Context, to mysqlctl.Server) error {
	if a.rejoiner.archive.HasTestedBackup() {
		return nil
	}
	list, err := a.fleet.Poll(ctx)
	if err == nil && fleet.WholeServers(list, to.Name) < 2 {
		err = &leftError{why: fleet.NoRedundancy}
	}
	return err
}

// objects returns the names of all that a server has. It returns a *leftError if a copy could lose some of that.
func (a *Automatic) objects(ctx context.Context, s mysqlctl.Server, recipient bool) (map[string]bool, error) {
	names := map[string]bool{}
	return names, a.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) error {
		st, err := instance.Need(ctx, c, instance.Role|instance.Privileges)
		if err != nil {
			return err
		}
		missing := st.MissingForRewind()
		if len(st.Grants.Missing("EVENT"))+len(st.Grants.Revoked("EVENT")) > 0 {
			missing = append(missing, "EVENT")
		}
		if len(missing) > 0 { // the lists would be incomplete, without an error
			return &leftError{why: "the account at " + s.Name + " lacks " + strings.Join(missing, ", ")}
		}
		if recipient {
			if prepared, _, err := c.PreparedXA(ctx); err != nil || len(prepared) > 0 {
				return cmp.Or[error](err, &leftError{"it has a prepared XA transaction", true})
			}
		}
		all, err := c.Objects(ctx)
		for _, o := range all {
			if !slices.Contains([]string{"", "InnoDB", "BLACKHOLE"}, o.Engine) {
				return &leftError{why: fmt.Sprintf("CLONE copies no rows of the %s %s at %s", o.Engine, o.Name, s.Name)}
			}
			names[o.Name] = true
		}
		return err
	})
}

// errCopying means that the copy goes on.
var errCopying = errors.New("the copy is in progress")

// copyStep is Rejoiner.rewindStep for roster.RewindCopy.
func (a *Automatic) copyStep(ctx context.Context, s mysqlctl.Server, w roster.RewindRecord, last bool) error {
	err := a.advanceCopy(ctx, s, &w)
	waits := err == nil || errors.Is(err, errCopying) || errors.Is(err, roster.ErrBusy)
	var left *leftError
	final := last || errors.As(err, &left) && left.final
	if waits || !final || a.rejoiner.stillAt(ctx, w)(ctx) != nil {
		return err
	}
	return a.fleet.Store.MoveRewind(ctx, w, w.Step, err.Error())
}

// advanceCopy starts the copy, or makes the server a replica after it. It keeps w equal to the stored record.
func (a *Automatic) advanceCopy(ctx context.Context, s mysqlctl.Server, w *roster.RewindRecord) error {
	j, runs := a.rejoiner, false
	allowed := func(inner context.Context) error {
		if _, err := a.fleet.IdleReplica(inner, s.Name); err != nil {
			return err
		}
		return j.stillAt(ctx, *w)(inner)
	}
	err := a.fleet.Dial.On(ctx, s, func(c mysqlctl.Conn) (err error) {
		runs, err = c.Cloning(ctx)
		return err
	})
	if err != nil || runs {
		return cmp.Or(err, errCopying)
	}
	if err := allowed(ctx); err != nil {
		return err
	}
	p, err := j.planCopy(ctx, s.Name, copyTerms{lose: &w.Plan.Errant, own: w.ID})
	switch {
	case err != nil:
		return err
	case p.Done:
		if err := j.AttachServer(ctx, s, false, allowed); err != nil {
			return err
		}
		return j.finishRewind(ctx, *w, roster.RewindRebuilt)
	case p.state.UUID != w.UUID:
		return &leftError{"another server answers at its address", true}
	case !a.rebuilds(s):
		return &leftError{"the setting rejoin is no longer rebuild", true}
	case w.Copies >= maxCopies:
		return &leftError{
			why: fmt.Sprintf("%d copies have failed: see performance_schema.clone_status there", w.Copies), final: true,
		}
	}
	if err := a.mayDestroy(ctx, p); err != nil { // the server may have been down since the leader decided
		return err
	}
	next := *w
	next.Copies++
	if err := a.fleet.Store.SwapRewind(ctx, *w, next); err != nil {
		return err
	}
	*w = next
	a.log.Info("rebuilding a former source", "server", s.Name, "from", p.From, "attempt", w.Copies)
	copied, err := j.startCopy(ctx, p, allowed)
	if errors.Is(err, mysqlctl.ErrLeftovers) { // each further copy would fail alike
		return &leftError{"its copies have failed: " + err.Error(), true}
	}
	if copied.Down {
		a.log.Warn("a rebuilt server has stopped after its copy", "server", s.Name,
			"next_step", "start it, unless a supervisor does")
	}
	return cmp.Or(err, errCopying)
}
