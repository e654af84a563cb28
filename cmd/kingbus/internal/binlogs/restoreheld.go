package binlogs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/textfile"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/recovery/backup/table"
	"kingbus/internal/recovery/restore"
)

// heldRestore is the file of `kingbus restore table --resume`. It has what the scratch server can no longer tell.
type heldRestore struct {
	Held   *table.Held
	Doubts restore.Doubts
	// Open are the doubts that the first command had not accepted.
	Open   []cli.Reason
	Script string
}

// saveFile writes a new file in the work directory that only this user can read.
func (t *tableRestore) saveFile(pattern string, data []byte) (name string, err error) {
	file, err := os.CreateTemp(cmp.Or(t.scratch.workDir, scratch.DefaultParent), pattern)
	if err != nil {
		return "", err
	}
	_, err = file.Write(data)
	return file.Name(), errors.Join(err, file.Close())
}

// reportHeld ends a restore whose copies have kept their temporary names.
func (t *tableRestore) reportHeld(plan *table.Plan) error {
	t.saveScript()
	t.result.Doubts = append(t.result.Doubts, plan.Doubts...)
	open := t.despite.Open(reasonsOf(t.result.Doubts)...)
	data, err := json.Marshal(heldRestore{plan.Held, t.result.Doubts, open, t.result.Script})
	if err == nil {
		t.result.Resume, err = t.saveFile("kingbus-resume-*.json", data)
	}
	next := "To accept that, and to finish the restore without another copy, run:\n  " +
		t.despite.Command(open, "--resume", t.result.Resume)
	if err != nil {
		next = fmt.Sprintf("The restore cannot be resumed: %v. To accept the doubts, and to repeat it, run:\n  %s", err,
			t.despite.Command(open))
	}
	for _, held := range plan.Held.Tables {
		fmt.Fprintln(t.out.Steps(), cli.Printable(fmt.Sprintf("the rows of %s are in %s", held.To, held.Copy)))
	}
	for i := range open {
		open[i].Text = plan.OfCopies(open[i].Text)
	}
	return errors.Join(t.out.Data(t.result), cli.Unfinished(open, "the rows are copied under temporary names",
		"Otherwise, drop these copies, as the next restore into this database does. "+next))
}

// finishHeld is the run with --resume.
func (t *tableRestore) finishHeld(ctx context.Context) error {
	var saved heldRestore
	text, err := textfile.Read(t.resume, maxListFile)
	if err != nil {
		return cli.UsageError("--resume: %w", err)
	}
	if json.Unmarshal([]byte(text), &saved) != nil || saved.Held == nil {
		return cli.UsageError("--resume: %s is not a file that `kingbus restore table` has written", t.resume)
	}
	if t.into.DryRun {
		return cli.UsageError("--resume cannot be combined with --dry-run")
	}
	if err := t.despite.Refuse(saved.Open...); err != nil {
		return err
	}
	for _, d := range saved.Doubts { // the first command may have got them from a terminal
		t.despite.Accept(d.Kind)
	}
	show, end := backupProgress(t.out.Process)
	err = t.onSource(ctx, func(c mysqlctl.Conn) (err error) {
		t.result.Result, err = saved.Held.Finish(ctx, c, func(step string, done, all uint64) {
			show(cli.Printable(step), "rows", done, all)
		})
		return err
	})
	end()
	if err != nil {
		return err
	}
	_ = os.Remove(t.resume) // a second use would only be refused
	t.result.Doubts, t.result.Script = saved.Doubts, saved.Script
	return t.report(t.result.Result)
}
