package operate

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/failover/rejoin"
	"kingbus/internal/failover/roster"
)

// dryRun prints the plan of the rewind or the rebuild that run would begin.
func (r rejoining) dryRun(ctx context.Context) error {
	const unchanged = "\nnothing was changed"
	if r.rewind {
		plan, err := api.OpRewindServer.Call(ctx, r.c.Client, api.RewindServer{DryRun: true}, r.name)
		switch {
		case err == nil && r.copiesInstead(ctx, plan):
		case err == nil:
			return r.out.Result(plan, rewindPlanText(r.name, plan)+unchanged)
		case !r.rebuild || api.ReasonOf(err) != api.ReasonNotRewindable:
			return err
		default:
			fmt.Fprintln(r.out.Process.Stderr, err)
		}
	}
	plan, err := r.planRebuild(ctx)
	if err != nil {
		return err
	}
	printRebuildWarnings(r.out.Process, plan)
	r.out.Process.DoubtIf(plan.From == "" && !r.rewind, r.name+" would not be rebuilt")
	return errors.Join(r.out.Result(plan, rebuildPlanText(r.name, plan)+unchanged),
		r.despite.Refuse(rebuildReasons(plan)...))
}

// copiesInstead reports whether a server with nothing to rewind would be rebuilt, as when it lacks imported rows.
func (r rejoining) copiesInstead(ctx context.Context, rewind roster.Rewind) bool {
	if !r.rebuild || !rewind.GTIDs.IsEmpty() {
		return false
	}
	plan, err := r.planRebuild(ctx)
	if err != nil {
		fmt.Fprintln(r.out.Process.Warnings(), "warning: there is no plan for --rebuild:", err)
	}
	return plan.From != ""
}

// planRebuild asks for a dry run.
func (r rejoining) planRebuild(ctx context.Context) (rejoin.Rebuild, error) {
	return api.OpRebuildServer.Call(ctx, r.c.Client, api.RebuildServer{DryRun: true, ForceCopy: r.force}, r.name)
}

// forceCopy rebuilds a server even if it can replicate.
func (r rejoining) forceCopy(ctx context.Context) error {
	plan, err := r.planRebuild(ctx)
	if err != nil {
		return err
	}
	r.printStep(rebuildPlanText(r.name, plan))
	if err := r.confirm(plan, errors.New("nothing was changed")); err != nil {
		return err
	}
	if !plan.Errant.IsEmpty() { // they can be saved only from a read-only server
		if err := r.rejoin(ctx); err != nil && !api.HasCode(err, api.CodeSurplus) {
			fmt.Fprintln(r.out.Process.Stderr, err) // the copy may cure that, and has its own checks
		}
	}
	ask := api.RebuildServer{ForceCopy: true, Baseline: plan.Baseline}
	return r.copy(ctx, ask)
}

func rebuildPlanText(name string, plan rejoin.Rebuild) string {
	if plan.From == "" {
		return name + " would get no copy, because it needs none to replicate. " +
			"If its rows may be wrong, add --force-copy"
	}
	text := fmt.Sprintf("a rebuild replaces ALL DATA of %s with a copy of %s. It erases:\n  all databases",
		name, cli.Printable(plan.From))
	if len(plan.Databases) > 0 {
		text += ", including " + cli.Printable(strings.Join(plan.Databases, ", "))
	}
	text += "\n  its accounts and its binlog files"
	if !plan.Errant.IsEmpty() {
		text += "\n  its errant transactions, which are saved in a file first: " + plan.Errant.Line()
	}
	return text
}

func printRebuildWarnings(p cli.Process, plan rejoin.Rebuild) {
	for _, warning := range plan.Warnings {
		fmt.Fprintln(p.Stderr, "warning:", cli.Printable(warning))
	}
}

// rebuildReasons returns the doubts of a plan that `kingbus finding accept` has not accepted.
func rebuildReasons(plan rejoin.Rebuild) (reasons []cli.Reason) {
	for _, d := range plan.Doubts {
		if !d.Accepted {
			reasons = append(reasons, cli.Reason{Code: d.Code, Text: d.Text})
		}
	}
	return reasons
}
