package repair

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kingbus/cmd/kingbus/internal/binlogs"
	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/formats"
	"kingbus/internal/base/input"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/disaster"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/notifying"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/inspect"
)

// fromArchive begins a new cluster in an empty data folder with what an archive has.
func (r *recoverer) fromArchive(ctx context.Context, settings config.Archive) error {
	recovered := r.machine != nil && r.machine.recovered
	if err := disaster.CheckEmpty(r.dir); err != nil && !recovered {
		return err
	}
	from, warning, err := r.p.OpenArchive(ctx, settings, nil)
	if err != nil {
		return cli.WithCode(cli.ExitUsage, err)
	}
	if warning != "" {
		fmt.Fprintln(r.p.Stderr, warning)
	}
	if err := binlogs.CheckArchive(ctx, from); err != nil {
		return err
	}
	shown := cli.NewProgress(r.p.Stderr, "")
	defer shown.End()
	job := disaster.Recovery{
		Archive: from, Dir: r.dir, Progress: func(done, all uint64) { shown.Show("loading the binlog", done, all) },
		Unlogged: r.lost.unlogged, SourceLost: r.lost.host != "", TakeOver: r.lost.takeOver, DataKey: r.key,
		Waiting: func(left time.Duration) {
			fmt.Fprintf(r.p.Stderr, "\nWatching the archive for %s, to be sure that the former cluster has stopped. "+
				"--%s skips that.\n", left.Round(time.Second), takeOverFlag)
		},
	}
	shown.Show("reading the archive", 0, 0)
	found, err := job.Look(ctx)
	shown.End()
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	report := r.describe(ctx, from, found)
	report.Archive = settings.URL
	if r.machine != nil {
		if report.Machine, err = r.machine.plan(settings, found); err != nil {
			return fmt.Errorf("nothing was changed: %w", err)
		}
		job.Claiming = r.machine.install
	}
	if !r.asJSON {
		fmt.Fprint(r.p.Stdout, archivedText(report, found))
	}
	if report.Done = recovered && !r.dry || r.agreed(); report.Done {
		if err := r.begin(ctx, &job, found, &report); err != nil {
			return err
		}
	}
	shown.End()
	if r.asJSON {
		if err := cli.WriteJSON(r.p.Stdout, report); err != nil || !report.Done {
			return errors.Join(err, r.refusal)
		}
		_, err = io.WriteString(r.p.Stderr, archivedSteps(report))
		return err
	}
	if !report.Done {
		return r.refusal
	}
	_, err = io.WriteString(r.p.Stdout, archivedSteps(report))
	return err
}

// describe returns the plan.
func (r *recoverer) describe(ctx context.Context, from *archive.Archive, found disaster.Archived) RecoveredArchive {
	report := RecoveredArchive{
		Dir: r.dir, First: found.Files[0].Name, Oldest: found.Oldest, End: found.End,
		Written: found.Written, Executed: found.Executed, Settings: found.NoSettings == nil,
		LastWrite: found.Activity.Last.UTC(), SourceNames: found.SourceNames, OwnFiles: found.OwnFiles,
		NewSource: r.lost.address(),
	}
	for _, d := range found.Damaged {
		report.Damaged = append(report.Damaged, inspect.Damage{File: d.Name, Error: d.Err.Error()})
	}
	// If the backups cannot be listed, the binlog is recovered without them.
	if l, err := binlogs.ListBackups(ctx, archive.New(from.Config)); err != nil {
		fmt.Fprintln(r.p.Stderr, "warning: cannot list the backups:", cli.Printable(err.Error()))
	} else if l.Summary.Any() {
		report.Backups = &l.Summary
	}
	for _, l := range found.Lacks {
		report.Incomplete = append(report.Incomplete, inspect.Damage{File: l.File, Error: l.Text})
	}
	report.Missing, report.Warning = inspect.Gaps(from.Files(), nil), found.Doubt
	if len(report.Damaged)+len(report.Incomplete)+len(report.Missing) > 0 || report.Warning != "" {
		r.reasons = []cli.Reason{{Code: incompleteCode, Text: "the archive may lack a part of the binlog, which the " +
			"plan names. If this is a copy, look for a better one"}}
	}
	r.p.DoubtIf(!report.Settings, "the archive lacks the settings of the cluster")
	return report
}

// begin creates the new cluster. With --init, it also starts the node, and adds the next steps to the report.
func (r *recoverer) begin(ctx context.Context, job *disaster.Recovery, found disaster.Archived,
	report *RecoveredArchive) error {
	m := r.machine
	report.notifies = found.Settings.Values[formats.NotifyURLsKey] != nil
	if m == nil {
		return r.create(ctx, job, found, report)
	}
	site := disaster.SiteOf(found.Settings, r.lost.host, r.lost.port)
	found.Settings.Values = disaster.KeepPasswords(found.Settings)
	if m.recovered {
		report.NewCluster, report.hasPassword = found.Owner.ClusterID, disaster.HasPassword(found.Settings.Values)
	} else if err := os.MkdirAll(filepath.Dir(r.dir), 0o755); err != nil { // the service must pass through
		return err
	} else if err := r.create(ctx, job, found, report); err != nil {
		return err
	}
	if err := m.start(ctx, report.Machine); err != nil {
		return cli.Again(err)
	}
	report.Machine.Changes = m.changes(site, report.NewSource != "")
	report.Machine.Next = m.steps(*report, site, found.Executed.IsMaria())
	return nil
}

// create completes the settings, creates the new cluster, and adds it to the report.
func (r *recoverer) create(ctx context.Context, job *disaster.Recovery, found disaster.Archived,
	report *RecoveredArchive) (err error) {
	if !report.Settings && !r.confirmed && cli.IsTerminal(r.p.Stdin) {
		if report.given, err = r.askSettings(); err != nil {
			return fmt.Errorf("nothing was changed: %w", err)
		}
		found.Settings.Values = report.given
	}
	found.Settings.Values, err = disaster.ReplaceSource(found.Settings.Values, r.lost.host, r.lost.port)
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	report.hasPassword = disaster.HasPassword(found.Settings.Values)
	begun, err := job.Begin(ctx, found)
	if errors.Is(err, disaster.ErrRunning) {
		return fmt.Errorf("%w. To rehearse, use `kingbus restore into DIR --archive URL`, which changes "+
			"nothing in the archive. To replace that cluster, stop its nodes. If you cannot reach them, give --%s",
			err, takeOverFlag)
	}
	if errors.Is(err, disaster.ErrNodesRun) {
		return fmt.Errorf("%w. They may have more than the archive, so repair that cluster, or recover it from such a "+
			"node: see docs/outage/majority-lost.md. To replace it, stop its nodes. If these are new nodes at the "+
			"former addresses, give --%s", err, takeOverFlag)
	}
	report.NewCluster, report.End, report.Written = begun.ClusterID, begun.End, begun.Written
	return err
}

// RecoveredArchive is what `kingbus recover --from-archive --json` prints.
type RecoveredArchive struct {
	Dir        string `json:"dir"`
	Archive    string `json:"archive"`
	Done       bool   `json:"done"` // false means that this is only the plan
	NewCluster uint64 `json:"new_cluster_id,omitzero,string"`
	// First is the oldest binlog file that the node gets, and Oldest the oldest one in the archive.
	First  string          `json:"first_file"`
	Oldest string          `json:"oldest_archived_file"`
	End    binlog.Position `json:"end"`
	// Written is the time of the newest event before the end, and Executed has the transactions
	// before it.
	Written  time.Time `json:"written,omitzero"`
	Executed gtid.Set  `json:"gtid_executed"`
	// Settings reports whether the archive has the accounts, the source and the other settings.
	Settings bool `json:"settings"`
	// Damaged has the files whose descriptions are damaged.
	Damaged []inspect.Damage `json:"damaged,omitempty"`
	// Backups is missing if the archive has none.
	Backups *backups.Summary `json:"backups,omitempty"`
	// Incomplete has the objects that the archive has lost, and Missing has its gaps.
	Incomplete []inspect.Damage `json:"incomplete,omitempty"`
	Missing    []inspect.Gap    `json:"missing,omitempty"`
	// Warning says why an older archive may lack its end.
	Warning string `json:"warning,omitempty"`
	// LastWrite is when a cluster last showed in the archive that it runs.
	LastWrite time.Time `json:"last_write,omitzero"`
	// SourceNames reports that the cluster continues with the file names and positions of its source.
	// Otherwise, or with another source, it numbers its files from OwnFiles on.
	SourceNames bool   `json:"source_names"`
	OwnFiles    uint32 `json:"own_files"`
	NewSource   string `json:"new_source,omitempty"`
	// Machine is missing without --init.
	Machine *NewMachine `json:"machine,omitempty"`

	given       disaster.Given // settings that the user has given instead
	notifies    bool           // the settings have addresses for notifications
	hasPassword bool           // the settings of the cluster have the password for the source
}

// cli.AskSettings asks for what a cluster needs first if the archive has no settings: the source, and an account for
// replicas. It returns them as settings of the cluster.
func (r *recoverer) askSettings() (disaster.Given, error) {
	fmt.Fprint(r.p.Stderr, "\nThe archive has no settings of the cluster. Give the source and an account for replicas "+
		"here,\nor press Enter to leave one out.\n\n")
	values := disaster.Given{}
	var err error
	address := r.lost.address()
	if address == "" {
		if address, err = r.ask("Source, as HOST:PORT (left out: that in the settings of the nodes): "); err != nil {
			return nil, err
		}
	}
	if address != "" {
		var source follow.Setting
		if source.Host, source.Port, err = input.Server(address, 3306); err != nil {
			return nil, err
		}
		if source.User, err = r.ask("Account at the source: "); err == nil {
			source.Password, err = cli.ReadSecret(r.p, "")
		}
		if err = errors.Join(err, values.SetSource(source)); err != nil {
			return nil, err
		}
	}
	name, err := r.ask("Account with which replicas log in: ")
	if err != nil || name == "" {
		return values, err
	}
	user, host, err := input.Account(name)
	if err != nil {
		return nil, err
	}
	if err := account.CheckName(user, host); err != nil {
		return nil, err
	}
	password, err := cli.ReadSecret(r.p, "")
	if err != nil {
		return nil, err
	}
	return values, values.AddReplicaAccount(user, host, password)
}

// ask asks for a line of text.
func (r *recoverer) ask(what string) (string, error) {
	fmt.Fprint(r.p.Stderr, what)
	line, err := bufio.NewReader(r.p.Stdin).ReadString('\n')
	return strings.TrimSpace(line), err
}

func archivedText(r RecoveredArchive, found disaster.Archived) string {
	var b strings.Builder
	row := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "%-15s%s\n", name, fmt.Sprintf(format, args...))
	}
	size := uint64(0)
	for _, f := range found.Files {
		size += f.Size
	}
	row("data directory", "%s", r.Dir)
	row("cluster", "a new one with this node alone. For replicas, it has the server_uuid of the lost one, %s",
		cli.Printable(found.Owner.ServerUUID))
	row("binlog", "%s to %s, %s", cli.Printable(r.First), cli.Printable(r.End.File), config.FormatSize(size))
	if r.Oldest != r.First {
		row("", "older files, from %s on, stay in the archive", cli.Printable(r.Oldest))
	}
	for _, d := range r.Damaged {
		row("DAMAGED", "%s: %s", cli.Printable(d.File), cli.Printable(d.Error))
		if slices.ContainsFunc(found.Files, func(f archive.File) bool { return f.Name == d.File }) {
			row("", "the node gets the file nevertheless, and archives it again. Then remove this manifest")
		} else {
			row("", "replicas and restores get only what follows this file, until it is repaired")
		}
	}
	r.lackRows(row)
	row("ends", "at %s, with an event from %s", cli.Printable(r.End.String()), cli.TimeText(found.Written))
	row("gtid executed", "%s", cli.SetText(r.Executed))
	if found.NoState != nil {
		row("", "those of a backup or a CLONE from which the source was set up are unknown: %s. If there are any, "+
			"give --%s", cli.Printable(found.NoState.Error()), binlogs.UnloggedFlag)
	}
	if r.SourceNames {
		row("next files", "those of the source; with another source, from number %d on", r.OwnFiles)
	} else {
		row(
			"next files",
			"from number %d on. Clients by position that have read beyond the end get an error",
			r.OwnFiles,
		)
	}
	switch {
	case !r.Settings:
		row("settings", "none: %s", cli.Printable(found.NoSettings.Error()))
	case r.NewSource != "":
		row("settings", "accounts, slots and variables, without the managed servers")
	default:
		row("settings", "accounts, source, managed servers, slots and variables")
	}
	if r.NewSource != "" {
		row("source", "%s, stopped until you run `kingbus source start`", cli.Printable(r.NewSource))
	}
	if r.Machine != nil {
		r.Machine.rows(row)
	}
	cli.PrintBackups(row, "backups", r.Backups)
	if !r.LastWrite.IsZero() {
		row("last write", "%s, by the former cluster", cli.TimeText(r.LastWrite))
	}
	b.WriteString(`
WHAT CAN BE MISSING: everything that the lost nodes received after this end. The new
cluster gets it from the source, if the source still has it. If a node of the lost cluster
still runs, stop it first: it can never write into the archive again.
To rehearse, use "kingbus restore into DIR --archive URL" instead.
`)
	return b.String()
}

func archivedSteps(r RecoveredArchive) string {
	text := fmt.Sprintf("\nDone: the directory belongs to the new cluster %d. Its last event is from %s.\n",
		r.NewCluster, cli.TimeText(r.Written))
	if r.Machine != nil {
		return text + r.Machine.text()
	}
	steps := []string{
		"Start this node with the settings of a lost node: `systemctl enable --now kingbus`, or `kingbus serve`.",
	}
	if r.restores() {
		steps = append(steps, "On the machine of "+cli.Printable(r.NewSource)+
			", restore the data, and start the server: "+
			"`kingbus restore into DIR --to latest"+r.endFlags()+" --archive "+input.Shell(r.Archive)+
			" --archive-identity-file KEY`.")
	}
	steps = append(steps, r.sourceSteps()...)
	if r.NewSource != "" {
		steps = append(steps, "Follow that server: `kingbus source start`.")
	}
	steps = append(steps, r.settingSteps()...)
	steps = append(steps, "Start the other nodes with empty data directories and --join instead of --initial-cluster, "+
		"and add them with `kingbus node add NAME HOST:PORT`.")
	text += "\n"
	for i, step := range steps {
		text += fmt.Sprintf("%d. %s\n", i+1, step)
	}
	return text
}

// endFlags returns the flags with which a restore accepts the end of the archive. That is where the cluster was lost,
// and the plan has shown it.
func (r RecoveredArchive) endFlags() string {
	if r.Warning != "" {
		return " --despite archive"
	}
	return " --" + binlogs.AcceptEndFlag
}

// restores reports whether the new source can get its data from a backup in the archive.
func (r RecoveredArchive) restores() bool {
	return r.NewSource != "" && r.Backups.Any() && r.Backups.Last().Present()
}

// sourceSteps returns what a new source needs before kingbus follows it, other than such a restore.
func (r RecoveredArchive) sourceSteps() (steps []string) {
	if r.NewSource == "" {
		return nil
	}
	if !r.restores() {
		steps = append(steps,
			"Load the newest backup into an empty MySQL server at "+cli.Printable(r.NewSource)+".",
			"Replay the binlog: `kingbus restore replay "+input.Shell(r.NewSource)+
				" --to latest --user USER --backup-gtids BACKUP`.")
	}
	switch {
	case r.hasPassword:
	case r.Machine != nil:
		steps = append(
			steps,
			"Give the login for that server: `kingbus source change --user USER --password-file FILE`.",
		)
	default:
		steps = append(steps, "Unless that server is the --source in the settings of the node, give the "+
			"password for it: `kingbus source change --password-file FILE`.")
	}
	return steps
}

// settingSteps returns what the operator has to set again if the archive has no settings.
func (r RecoveredArchive) settingSteps() []string {
	if r.notifies {
		return []string{"The webhook and the heartbeat are paused. Unless this is a drill, resume them with `kingbus " +
			notifying.ResumeCommand + "`."}
	}
	if r.Settings {
		return nil
	}
	again := "Create the accounts again"
	if len(r.given) > 0 {
		again = "Create the other accounts again"
	}
	steps := []string{again + ", with `kingbus user add`."}
	if !r.given.HasSource() && r.NewSource == "" {
		steps = append(steps, "If the source is not in the settings of the node, set it with `kingbus source change`.")
	}
	return append(steps,
		"Add the managed servers and the slots again, with `kingbus server add` and `kingbus slot create`.")
}

// lackRows adds to the plan what the archive lacks.
func (r RecoveredArchive) lackRows(row func(name, format string, args ...any)) {
	for _, d := range r.Incomplete {
		row("INCOMPLETE", "%s", cli.Printable(d.Error))
	}
	for _, g := range r.Missing {
		row("MISSING", "%s between %s and %s", cli.Count(g.Files, "file"), cli.Printable(g.After),
			cli.Printable(g.Before))
	}
	if r.Warning != "" {
		row("WARNING", "%s", cli.Printable(r.Warning))
	}
	if len(r.Incomplete)+len(r.Missing) > 0 {
		row("", "if this is a copy, copy the archive again before you recover: see docs/archive.md")
	}
}
