package binlogs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/recovery/restore/standalone"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive/inspect"
)

const backupTestHelp = `Restore a backup on a scratch server, replay the binlog up to the newest backup, and compare
each table with the checksum that this backup has recorded. Then read the newest backup from the
archive. That proves the archive's key, both backups and each transaction between them. The command
also verifies the pages of both backups.

A test begins where the last completed one has ended, and the first test at the oldest backup. A
range that has failed, or was skipped, stays untested. To test it again, name its first backup
with --from-backup, and its last one with --backup.

If the tables of a replica's backup differ, its later backups keep a doubt, because they would
only agree with each other. Their tests begin at the last good backup, or at a later one of the
source, until such a test passes or you accept the finding backup_test_failed.

A test does not open the backups between its two, so they stay untested, although a restore may
use them. --catch-up first tests each of them, which takes one restore for each.

If no earlier backup fits, as after an upgrade, a new history or IMPORT TABLESPACE, the command
restores the newest one, compares its tables with the recorded checksums, and replays the rest of
the binlog if it can.

The result is stored in the archive, where "kingbus check" finds it. The exit code is 4 if the
test has failed, and 8 if it could not compare a table, or replay from --from-backup. It is 9 if
the backup has passed, but keeps a doubt, which "--despite backup" accepts. It is 1 if
the command could not test, as without the key or with a full disk. No result is stored then.
After such attempts at two different backups, later tests begin at the second one, so that a
lasting obstacle does not stop all tests. The binlog before that backup stays untested.`

func backupTestCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "test",
		Short:   "Restore a backup, replay the binlog, and compare each table",
		Long:    backupTestHelp,
		Example: "  kingbus backup test\n  kingbus backup test --catch-up",
		Args:    cobra.NoArgs,
	}
	p.Patience = cli.StoreWaitFlag(cmd, p)
	id := cmd.Flags().String("backup", "", "test the backup with this `ID` (default: the newest one)")
	since := cmd.Flags().String("from-backup", "",
		"replay from the backup with this `ID` (default: where the last test has ended)")
	ignored := cmd.Flags().StringArray("ignore-table", nil,
		"do not compare the tables of this `PATTERN`, like shop.cache or 'tmp.*'; the stored result has it unencrypted")
	catchUp := cmd.Flags().Bool("catch-up", false, "first test each earlier backup that the tests have skipped")
	var server scratchFlags
	server.add(cmd.Flags())
	out, load := cli.JSONFlag(cmd, p), backupArchiveFlags(cmd, p)
	despite := cli.DespiteFlag(cmd, p, backupCode)
	cli.StrictFlag(cmd, "the test has warnings, or replays no binlog")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		ignore := strings.Join(*ignored, ",")
		if _, err := restorer.ParseIgnored(ignore); err != nil {
			return cli.UsageError("--ignore-table: %w", err)
		}
		if *catchUp && *id+*since != "" {
			return cli.UsageError("--catch-up chooses the backups itself, so leave out --backup and --from-backup")
		}
		settings, err := load()
		if err != nil {
			return err
		}
		ctx, stop := untilSignal(cmd.Context())
		defer stop()
		r := restorer.Request{
			Backup: *id, Since: *since, Dir: server.workDir, Mysqld: server.mysqld, RunAs: server.runAs,
			Room: roomOf(cmd, p),
		}
		run := backupTests{p: p, out: out.Steps(), settings: settings, ignore: ignore, failedFrom: map[string]string{}}
		var result TestedBackups
		if *catchUp {
			result.CaughtUp = run.catchUp(ctx, r)
		}
		if result.Tested, err = run.test(ctx, r); err == nil {
			err = out.Data(result)
		}
		return run.exit(despite, err)
	}
	return cmd
}

// TestedBackups is what `kingbus backup test --json` prints.
type TestedBackups struct {
	restorer.Tested
	CaughtUp []restorer.Tested `json:"caught_up,omitempty"`
}

// backupTests is one run of `kingbus backup test`.
type backupTests struct {
	p        cli.Process
	out      io.Writer
	settings config.Archive
	ignore   string
	// failed has the verdicts of the failed tests, and trouble the other errors after which the run has gone on.
	failed, trouble error
	// unchecked says what the tests have left out. doubts are those of the backup that was asked for.
	unchecked error
	doubts    []cli.Reason
	// failedFrom has the backup at which each failed test has begun, by the backup that has failed.
	failedFrom map[string]string
}

// exit returns the error of the command. err is why the last test has no result.
func (b *backupTests) exit(despite *cli.Despite, err error) error {
	// The first exit code counts, and a failed test matters most.
	if err = errors.Join(b.failed, err, b.trouble); err != nil {
		return cli.WithCode(cli.ExitFailed, err)
	}
	return errors.Join(cli.Unfinished(despite.Open(b.doubts...), "the test has passed",
		"`kingbus check` says how to get a backup without a doubt"), b.unchecked)
}

// record stores the result of a test. It reads the doubts of the backup afterwards, because the result can end one.
func (b *backupTests) record(ctx context.Context, from *archived.Archive, t restorer.Tested, skipped bool) {
	b.trouble = errors.Join(b.trouble, restorer.RecordTest(ctx, from, t))
	if t.Passed() && !skipped {
		doubts, err := restorer.DoubtsOf(ctx, from, t.Backup)
		b.doubts, b.trouble = backupReasons(doubts...), errors.Join(b.trouble, err)
	}
}

// catchUp tests the skipped backups, oldest first, so that each test can begin where the previous one has ended.
func (b *backupTests) catchUp(ctx context.Context, r restorer.Request) (done []restorer.Tested) {
	var l inspect.BackupList
	a, _, err := b.p.OpenArchive(ctx, b.settings, nil)
	if err == nil {
		l, err = ListBackups(ctx, a)
	}
	if err != nil {
		b.trouble = fmt.Errorf("find the skipped backups: %w", err)
	}
	for _, id := range l.Skipped() {
		r.Backup, r.CatchUp = id, true
		switch t, err := b.test(ctx, r); {
		case ctx.Err() != nil:
			return done
		case err != nil:
			b.trouble = errors.Join(b.trouble, fmt.Errorf("backup %s: %w", id, err))
		default:
			done = append(done, t)
			fmt.Fprintln(b.out)
		}
	}
	return done
}

// test runs, records and prints one test. It returns an error if there is no result.
func (b *backupTests) test(ctx context.Context, r restorer.Request) (t restorer.Tested, _ error) {
	p := b.p
	guarded, tempDir, release := guardRoom(ctx, r.Room, r.Dir)
	defer release()
	from, err := readArchive(guarded, p, b.settings, standalone.Config{TempDir: tempDir}, archived.OpenArchive)
	if err != nil {
		return t, fmt.Errorf("could not test: %w", cmp.Or(cli.WithCode(cli.ExitFailed, noRoom(guarded)), err))
	}
	defer func() { b.trouble = errors.Join(b.trouble, from.Close()) }()
	show, end := backupProgress(p)
	r.Progress = show
	since := r.Since
	t, err = restorer.Test(guarded, from, r, b.ignore)
	// The fault may be in the backup that has just failed. A test from before it shows whether this one is sound.
	if r.Since = b.failedFrom[t.Restored]; err == nil && !t.Passed() && r.Since != "" {
		again, err := restorer.Test(guarded, from, r, b.ignore)
		if err == nil {
			t = again
		}
		b.trouble = errors.Join(b.trouble, err)
	}
	end()
	if err != nil {
		return t, fmt.Errorf("could not test: %w", cmp.Or(noRoom(guarded), archived.Explain(err)))
	}
	p.DoubtIf(len(t.Warnings) > 0, cli.HasWarnings)
	p.DoubtIf(t.Alone != "" && !r.CatchUp, "the backup was tested without the binlog")
	b.unchecked = errors.Join(b.unchecked, uncheckedBy(t, since))
	b.record(ctx, from, t, r.CatchUp)
	if !t.Passed() && t.Alone == "" {
		b.failedFrom[t.Backup] = t.Restored
	}
	verdict := testVerdict(t)
	if verdict != nil && r.CatchUp {
		verdict = cli.WithCode(cli.ExitDamage,
			fmt.Errorf("the skipped backup %s has failed its test: %s. To restore a "+
				"moment shortly after it, name an earlier backup with --backup", t.Backup,
				cli.Printable(cmp.Or(t.Cause, t.Failure))))
	}
	b.failed = errors.Join(b.failed, verdict)
	b.trouble = errors.Join(b.trouble, printTested(b.out, t))
	return t, nil
}

// uncheckedBy returns the error for what a test has left out, although it was asked to check it. since is the value of
// --from-backup.
func uncheckedBy(t restorer.Tested, since string) error {
	switch {
	case slices.ContainsFunc(t.NotCompared, func(d restorer.Difference) bool { return d.How != restorer.Ignored }):
		return cli.WithCode(cli.ExitUnknown, fmt.Errorf(`the test of %s is incomplete: see the lines with "not `+
			`compared". Make a new backup, or leave these tables out with --ignore-table`, t.Backup))
	case since != "" && t.Alone != "":
		return cli.WithCode(cli.ExitUnknown, fmt.Errorf("the binlog from the backup %s on was not tested: %s", since,
			cli.Printable(t.Alone)))
	}
	return nil
}

func printTested(out io.Writer, t restorer.Tested) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintf(w, "backup\t%s\n", t.Backup)
	if t.Alone != "" {
		fmt.Fprintf(w, "tested alone\t%s\n", cli.Printable(t.Alone))
	}
	if t.Cause == "" {
		took := time.Duration(t.RestoreSeconds * float64(time.Second)).Round(time.Second)
		fmt.Fprintf(w, "restored\t%s and %s, in %s\n", t.Restored, cli.Count(t.Replayed, "transaction"), took)
		fmt.Fprintf(w, "tables\t%d of %d equal\n", t.Equal, t.Tables)
	}
	if !t.Proven.From.IsZero() {
		fmt.Fprintf(w, "tested\tthe binlog of %s\n", inspect.RangeText(t.Proven))
	} else if t.Passed() {
		fmt.Fprintln(w, "tested\tonly the data of this backup")
	}
	for _, r := range t.Unproven {
		fmt.Fprintf(w, "untested\tthe binlog of %s\n", inspect.RangeText(r))
	}
	if len(t.Untested) > 0 {
		fmt.Fprintf(w, "untested\t%s in between: %s\n", cli.Count(len(t.Untested), "backup"), cli.CatchUpAdvice)
	}
	for _, d := range t.Differences {
		fmt.Fprintf(w, "DIFFERS\t%s: %s\n", cli.Printable(d.Table), d.How)
	}
	for _, d := range t.NotCompared {
		fmt.Fprintf(w, "not compared\t%s: %s\n", cli.Printable(d.Table), d.How)
	}
	for _, warning := range t.Warnings {
		fmt.Fprintf(w, "WARNING\t%s\n", cli.Printable(warning))
	}
	if t.Passed() {
		fmt.Fprintln(w, "result\tpassed")
	}
	return w.Flush()
}

// testVerdict returns the error for a test that has failed.
func testVerdict(t restorer.Tested) error {
	switch {
	case t.Passed():
		return nil
	case len(t.Differences) > 0 && t.Drifted != "":
		return cli.WithCode(cli.ExitDamage, fmt.Errorf("the test has failed: tables differ. They were changed without "+
			"the binlog, as with sql_log_bin = 0, or the backed-up servers differ. Further backups of %s would have "+
			"the same rows, so they keep a doubt. `kingbus check` says how to end it. --ignore-table leaves out a "+
			"table that is meant to differ", cli.Printable(t.Drifted)))
	case len(t.Differences) > 0:
		return cli.WithCode(cli.ExitDamage, errors.New("the test has failed: tables differ. They were changed "+
			"without the binlog, as with sql_log_bin = 0, or the backed-up servers differ. Compare the servers "+
			"with `kingbus server compare`, and make a new backup. "+
			"--ignore-table leaves out a table that is meant to differ"))
	}
	return cli.WithCode(cli.ExitDamage, fmt.Errorf("the test has failed: %s: %s. Make a new backup, and test it",
		t.Failure,
		cli.Printable(t.Cause)))
}
