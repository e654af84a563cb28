package cascade

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/recovery/undo"
	"kingbus/internal/recovery/undo/local"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/stream"
)

// restoreCascades is the flag that leads to Undo.Run.
const restoreCascades = "--restore-cascades"

// Undo writes scripts that also bring back the rows of cascades. It reads the binlog from the archive.
type Undo struct {
	// Source says who knows the source: its Server or its Node. Undo adds the archive.
	Source local.Config
	// Open opens the archive as it is now.
	Open func(context.Context) (*archived.Archive, error)
	// Patience is how long the archive may stay behind without progress.
	Patience time.Duration
	// Note tells the operator why the work takes longer.
	Note func(text string)
	// Scratch is the request for the scratch server, without a moment and tables.
	Scratch restorer.Request
}

// Found says what a backup has added to a script.
type Found struct {
	// Backup is the newest one, if several were needed.
	Backup string `json:"backup"`
	// Rows counts the row changes that the binlog lacks. The plan's tables include those that the script undoes.
	Rows uint64 `json:"rows"`
}

// Run is like undo.Undoer.Run, but emit may get two plans, of which the last one counts. The result is nil unless a
// backup was needed.
func (u Undo) Run(ctx context.Context, req undo.Request, emit func(undo.Line) error) (found *Found, err error) {
	u.Source.Known = local.Definitions{} // both runs get the same ones, so that the archive can catch up with them
	var reach undo.Reach
	var plan undo.Plan
	err = u.inArchive(ctx, func(_ *archived.Archive, undoer *undo.Undoer) (err error) {
		reach, err = undoer.Survey(ctx, req, func(l undo.Line) error {
			if l.Plan != nil {
				plan = *l.Plan
			}
			return emit(l)
		})
		return err
	})
	// The rows of cascades resolve no conflict, unless they lead to further later changes.
	conflicts := plan.Changed > 0 && !req.IncludeLater && (!plan.Skips || len(plan.Tables) == 0)
	if err != nil || conflicts || len(plan.Doubts) > 0 {
		return nil, err
	}
	// The archive must also have each DDL that the definitions reflect. So it has to catch up once more.
	err = u.inArchive(ctx, func(from *archived.Archive, undoer *undo.Undoer) error {
		if len(reach.Tables) == 0 {
			return undoer.Run(ctx, req, emit)
		}
		f := newFinder(from, u.Scratch, reach, u.Note)
		err := undoer.WithCascades(f, reach).Run(ctx, req, emit)
		if f.server != nil {
			found = &Found{f.server.Plan.Backup, f.found}
		}
		return errors.Join(err, f.close())
	})
	return found, err
}

// inArchive waits until the archive has all that the source has committed by now, and calls do.
func (u Undo) inArchive(ctx context.Context, do func(*archived.Archive, *undo.Undoer) error) error {
	source, err := u.Source.GTIDs(ctx)
	if err != nil {
		return err
	}
	told := false
	open := func(ctx context.Context) (*archived.Archive, error) {
		a, err := u.Open(ctx)
		if err == nil && !told && a.Covers(source) != nil {
			u.Note("waiting until the archive has caught up with the source")
			told = true
		}
		return a, err
	}
	from, err := archived.AwaitServer(ctx, open, u.Patience, source, func(error) bool { return true })
	if from == nil {
		return err
	}
	defer func() { _ = from.Close() }() // it has only temporary files
	if err != nil {
		return refuse("see in `kingbus status` why the archive is behind, and run the command again. To get back "+
			"only the rows that the binlog has, replace --restore-cascades by --ignore-cascades",
			"the archive stays behind the source, or belongs to another one: %v", err)
	}
	// The script finds the conflicts that arise from now on.
	u.Source.Archive, u.Source.CaughtUp = from.Catalogue(), true
	undoer, err := local.Open(ctx, u.Source)
	if err != nil {
		return err
	}
	return do(from, undoer)
}

// Advise returns the way on after an undo without a backup has refused cascades, of which the oldest are in the
// transaction first. plain has the way on of that refusal. If Run would work, it becomes the first choice. obstacle is
// a reason against Run that only the caller knows, or nil.
func (u Undo) Advise(ctx context.Context, req undo.Request, first string, plain Advice, obstacle error) Advice {
	var plan restorer.Plan
	if obstacle == nil {
		plan, obstacle = u.usableBackup(ctx, req, first)
	}
	if obstacle != nil { // backquotes would make the commands in that error look like a way on
		return Advice{fmt.Sprintf("%s. With a backup in the archive, %s would bring back all rows. That does not work "+
			"here: %s", plain.Next, restoreCascades, strings.ReplaceAll(archived.Explain(obstacle).Error(), "`", "")),
			plain.Flags}
	}
	flags := restoreCascades
	if req.DryRun { // the restore is too much work for a plan alone
		flags += " --out undo.sql"
	}
	return Advice{fmt.Sprintf("to get back all rows, with the help of the backup %s (%s), add %s. The command "+
		"restores that backup in %s, and copies only the missing rows. To get back only the rows that the binlog "+
		"has, give %s instead of %s", plan.Backup, config.FormatSize(plan.Size), flags, u.Scratch.Dir,
		undo.IgnoreCascades, restoreCascades), flags}
}

// Advice has Next and Flags of an undo.Offer.
type Advice struct{ Next, Flags string }

// usableBackup returns the plan for the backup that leads to a transaction on this machine.
func (u Undo) usableBackup(ctx context.Context, req undo.Request, name string) (plan restorer.Plan, err error) {
	request := u.Scratch
	request.Planned, request.Progress = nil, func(string, string, uint64, uint64) {}
	request.Moment.Target.History, request.Moment.Options.History = req.History, req.History
	if request.Moment.GTID, err = gtid.ParseAnyGTID(name); err != nil {
		return plan, errors.New("the transaction has no GTID")
	}
	from, err := u.Open(ctx)
	if err != nil {
		return plan, err
	}
	defer func() { _ = from.Close() }() // it has only temporary files
	if _, err := from.Catalogue().Find(ctx, request.Moment.Target); errors.Is(err, stream.ErrNotYet) {
		// The mistake is not archived yet, so all backups are older.
		source, err := u.Source.GTIDs(ctx)
		if err != nil {
			return plan, err
		}
		if archived := from.Catalogue().Brief().Executed; source.Lacks(archived).Equal(archived) {
			return plan, errors.New("the archive belongs to another source")
		}
		request.Moment = restore.Moment{Latest: true, AnyAge: true}
	}
	if plan, err = restorer.Preview(ctx, from, request); err != nil {
		return plan, err
	}
	return plan, doubt(plan.Doubts, nil)
}
