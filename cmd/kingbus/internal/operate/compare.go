package operate

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/compare"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/recovery/search"
)

const serverCompareHelp = `Compare the rows of a replica with those of the source, while applications keep writing. The
command only reads: it locks no InnoDB table, stops no replication, and repairs nothing.

Each table is equal, different or unverified. A table is unverified if there is no evidence
either way, for example because a row never holds still, or because binlog_format is not ROW.
The exit code is 0 if all tables are equal, 4 if any is different, and otherwise 8.

The cluster records the result. A difference becomes the finding rows_differ, so that kingbus
prefers another server when it has to replace the source. With --if-older-than, it also reports
a run that has failed, and runs that have ceased.

Without NAME, the command takes the replica whose last full comparison is the oldest.

Without --max-load, it runs at full speed while both servers are idle. It works for only 8 % of
the time while applications use either server, while the replica is behind, and if the account
lacks PROCESS, which shows the load. With --if-older-than, the default is always 8 %.

It logs in to both servers with the backup's account, or with --user. The account needs SELECT
on all tables, and BINLOG MONITOR on MariaDB. "kingbus server prepare --backups"
grants that.`

// comparing is one run of `kingbus server compare`.
type comparing struct {
	p               cli.Process
	c               *cli.Client
	cfg             compare.Config
	login           mysqlctl.Server
	passwordFile    string
	tables, exclude []string
	olderThan       time.Duration
	// followed is the address of the source before the servers were listed.
	followed string
	// excused means that the run says nothing about the timer, whatever its outcome.
	excused bool
	// spare means that the replica never takes over. It may lag on purpose, so its comparison may stop.
	spare bool
}

// Compared is the JSON of `kingbus server compare`.
type Compared struct {
	compare.Result
	// Recorded means that the cluster has stored the result. Notes then say what follows from it.
	Recorded bool     `json:"recorded"`
	Notes    []string `json:"notes,omitempty"`
}

// notDue is why --if-older-than compares nothing.
type notDue string

func (n notDue) Error() string { return string(n) }

func serverCompareCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "compare [NAME]",
		Short: "Compare the rows of a replica with those of the source",
		Long:  serverCompareHelp,
		Example: `  kingbus server compare r1
  kingbus server compare r1 --user dba --table 'shop.*' --exclude shop.sessions`,
		Args: cobra.MaximumNArgs(1),
	}
	r := &comparing{p: p, cfg: compare.Config{Wait: compare.DefaultWait}}
	flags := cmd.Flags()
	flags.StringVar(&r.login.User, "user", cli.BackupUser, "account at both servers")
	flags.StringVar(&r.passwordFile, "password-file", "",
		"`FILE` with the password of --user, \"-\" for standard input; default: that of the cluster, or ask")
	flags.StringVar(&r.login.CA, "ssl-ca", "", "`FILE` with the CA certificates (PEM) of the servers")
	cli.AcceptKeyFlag(cmd)
	flags.StringArrayVar(&r.tables, "table", nil,
		"compare only these tables: `SCHEMA.TABLE` or TABLE, with * and ? as wildcards; can be repeated")
	flags.StringArrayVar(&r.exclude, "exclude", nil, "leave out these tables: `SCHEMA.TABLE`, as for --table")
	flags.Var((*percent)(&r.cfg.MaxLoad), "max-load",
		"keep one connection to each server busy for at most this `PERCENT` of the time; 100 sets no limit; "+
			"default: 100 at idle servers, else 8")
	flags.Var((*cli.DurationValue)(&r.cfg.Wait), "wait", "how long the replica may take to catch up, each time")
	flags.BoolVar(&r.cfg.Values, "show-values", false, "also print the values that differ")
	flags.Var((*cli.DurationValue)(&r.olderThan), "if-older-than",
		"for timers: compare only a replica whose last full comparison is older, or else the suspect tables, and not "+
			"while another timer compares")
	cli.Repeatable(cmd, "if-older-than", "password-file") // kingbus-compare.service
	out := cli.JSONFlag(cmd, p)
	cli.StrictFlag(cmd, cli.HasWarnings)
	return cli.Asking(p, cmd, serverNames, func(ctx context.Context, c *cli.Client, args []string) error {
		r.c = c
		if err := r.setUp(flags.Changed("max-load")); err != nil {
			return err
		}
		result, err := r.run(ctx, args)
		r.recordRun(ctx, result.Stopped, err)
		if why := notDue(""); errors.As(err, &why) {
			text := "nothing was compared: " + why.Error()
			return out.Result(cli.Changed{Message: text}, text)
		}
		if err != nil {
			return err
		}
		for _, warning := range result.Warnings {
			fmt.Fprintln(p.Warnings(), "warning:", cli.Printable(warning))
		}
		if err := out.Result(result, comparedText(result, r.cfg.Values)); err != nil {
			return err
		}
		switch result.Verdict {
		case compare.Equal:
			return nil
		case compare.Different:
			return cli.WithCode(cli.ExitDamage, cli.ErrLogged)
		}
		return cli.WithCode(cli.ExitUnknown, cli.ErrLogged)
	})
}

// percent is a flag that may end with a percent sign.
type percent int

func (p *percent) Set(text string) error {
	n, err := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(text), "%")))
	if err != nil {
		return errors.New("give a whole number from 1 to 100")
	}
	*p = percent(n)
	return nil
}

func (p *percent) Type() string   { return "int" }
func (p *percent) String() string { return strconv.Itoa(int(*p)) }

// setUp checks the flags, and completes r.cfg. limited means that --max-load was given.
func (r *comparing) setUp(limited bool) error {
	if !limited && r.olderThan > 0 { // nobody waits for a timer
		r.cfg.MaxLoad = compare.GentleLoad
	}
	only, badTable := search.ParseTables(r.tables)
	except, badExclude := search.ParseTables(r.exclude)
	switch {
	case badTable != nil:
		return cli.UsageError("--table: %w", badTable)
	case badExclude != nil:
		return cli.UsageError("--exclude: %w", badExclude)
	case limited && (r.cfg.MaxLoad < 1 || r.cfg.MaxLoad > 100):
		return cli.UsageError("--max-load needs a number from 1 to 100, where 100 sets no limit")
	case r.cfg.Wait <= 0 || r.olderThan < 0:
		return cli.UsageError("--wait and --if-older-than need a positive duration")
	case len(only)+len(except) == 0:
		return nil
	}
	r.cfg.Named = len(only) > 0
	r.cfg.Select = func(all []lexer.TableName) ([]lexer.TableName, error) {
		for i := range only {
			if !slices.ContainsFunc(all, func(n lexer.TableName) bool { return only[i:i+1].Match(n.Schema, n.Table) }) {
				return nil, cli.UsageError("--table %q matches no table that %s can see. Views and the server's own "+
					"schemas are not compared", only[i], r.login.User)
			}
		}
		all = slices.DeleteFunc(all, func(n lexer.TableName) bool {
			return !only.Match(n.Schema, n.Table) || len(except) > 0 && except.Match(n.Schema, n.Table)
		})
		if len(all) == 0 {
			return nil, cli.UsageError("--exclude leaves no table to compare")
		}
		return all, nil
	}
	return nil
}

func (r *comparing) run(ctx context.Context, args []string) (out Compared, err error) {
	followed, err := api.OpGetSource.Call(ctx, r.c.Client)
	if err != nil {
		return out, err
	}
	r.followed = followed.Link.Address
	listed, err := api.OpListServers.Call(ctx, r.c.Client)
	if err != nil {
		return out, err
	}
	source, replicas, err := r.roles(listed, args)
	if err != nil {
		return out, err
	}
	if r.login.Password, err = cli.ReadBackupSecret(ctx, r.p, r.c, r.login.User, r.passwordFile); err != nil {
		return out, err
	}
	d := &dialer.Dialer{}
	if d.Policy, err = r.c.ClusterPolicy(ctx); err != nil {
		return out, err
	}
	defer d.Close()
	toSource, err := r.dial(ctx, d, source)
	if err != nil {
		return out, err
	}
	defer func() { _ = toSource.Close() }() // the connection has only read
	other, err := r.takeTurn(ctx, toSource)
	if err != nil {
		return out, err
	}
	before, unrecorded := api.OpListComparisons.Call(ctx, r.c.Client)
	if unrecorded != nil && r.olderThan > 0 {
		return out, fmt.Errorf("ask for the last comparisons: %w", unrecorded)
	}
	replica, err := r.choose(slices.Clone(replicas), before)
	if errors.As(err, new(notDue)) {
		if suspect, found := r.chooseSuspect(source, replicas, before); found {
			replica, err = suspect, nil
		}
	}
	if err != nil {
		return out, err
	}
	if other != nil {
		err = r.leaveTo(*other, replica, before)
		r.excused = errors.As(err, new(notDue))
		return out, err
	}
	r.spare = replica.Priority == mysqlctl.Never
	toReplica, err := r.dial(ctx, d, replica)
	if err != nil {
		return out, err
	}
	defer func() { _ = toReplica.Close() }()
	r.cfg.Source, r.cfg.Replica = toSource, toReplica
	r.cfg.Watchers = []string{source.User, replica.User}
	result, err := r.compare(ctx, source)
	if err != nil {
		return out, fmt.Errorf("compare %s with %s: %w", replica.Name, source.Name, err)
	}
	return r.record(ctx, result, source.Server, replica.Server, before, unrecorded), nil
}

// roles returns the source, and the replicas that the arguments allow.
func (r *comparing) roles(listed []fleet.Listed, args []string) (
	source fleet.Listed, replicas []fleet.Listed, _ error,
) {
	var names []string
	for _, l := range listed {
		names = append(names, l.Name)
		switch {
		case l.Source:
			source = l
		case len(args) > 0 && l.Name == args[0], len(args) == 0 && l.State != nil && l.State.Replicating:
			replicas = append(replicas, l)
		}
	}
	switch {
	case len(args) > 0 && !slices.Contains(names, args[0]):
		return source, nil, fmt.Errorf("there is no such server: %.80q%s. `kingbus server list` has the names",
			args[0], input.Suggest(args[0], names))
	case !source.Source:
		return source, nil, errors.New("the source does not answer, or is no managed server: see `kingbus server list`")
	case len(replicas) > 0:
		return source, replicas, nil
	case len(args) > 0:
		return source, nil, cli.UsageError("%s is the source: name the replica to compare with it", source.Name)
	case len(listed) == 1 && r.olderThan > 0:
		return source, nil, notDue("there is no replica")
	}
	return source, nil, errors.New("no managed server replicates: see `kingbus server list`")
}

func (r *comparing) dial(ctx context.Context, d *dialer.Dialer, l fleet.Listed) (mysqlctl.Client, error) {
	s := r.login
	s.Name, s.Host, s.Port = l.Name, l.Host, l.Port
	return mysqlctl.Patiently(d)(ctx, s)
}

// runningComparison is that of another timer. idle is how long its connection to the source has been silent, or in
// one statement.
type runningComparison struct {
	connection string
	idle       time.Duration
}

// takeTurn lets only one of the timers of several machines compare. It returns nil if that is this one. The lock ends
// with the connection.
func (r *comparing) takeTurn(ctx context.Context, source instance.Querier) (other *runningComparison, _ error) {
	if r.olderThan == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	const lock = "'kingbus compare'"
	v, err := instance.Row(ctx, source, "SELECT GET_LOCK("+lock+", 0) AS locked, IS_USED_LOCK("+lock+") AS holder")
	if err != nil || v["locked"] != "0" {
		return nil, err
	}
	other = &runningComparison{connection: v["holder"]}
	// Each account sees its own connections. If this one is hidden, only the age of the last result tells.
	v, _ = instance.Row(ctx, source, "SELECT time AS idle FROM information_schema.processlist WHERE id = "+
		instance.Literal(other.connection))
	other.idle, _ = time.ParseDuration(v["idle"] + "s")
	return other, nil
}

// hungAfter is far longer than a step of a comparison, and shorter than the default wait_timeout.
const hungAfter = 6 * time.Hour

// leaveTo ends a run that is due while another comparison runs. That is usual with several timers, unless the other
// one hangs, or the replica has missed a whole turn.
func (r *comparing) leaveTo(other runningComparison, due fleet.Listed, before []roster.Compared) error {
	const running = "another comparison with --if-older-than is running"
	overdue := slices.ContainsFunc(before, func(c roster.Compared) bool {
		return c.Server == due.Name && c.Last != nil && !c.Last.LastFull.IsZero() &&
			time.Since(c.Last.LastFull) > 2*r.olderThan
	})
	if !overdue && other.idle < min(hungAfter, r.olderThan) {
		return notDue(running)
	}
	return cli.WithCode(cli.ExitUnknown, fmt.Errorf("%s was not compared, although that is overdue: %s, and may hang. "+
		"It has the connection %s at the source. End that comparison, and run the command again", due.Name, running,
		other.connection))
}

// choose returns the replica to compare.
func (r *comparing) choose(replicas []fleet.Listed, before []roster.Compared) (fleet.Listed, error) {
	last := map[string]time.Time{}
	for _, c := range before {
		if c.Last != nil {
			last[c.Server] = c.Last.LastFull
		}
	}
	oldest := slices.MinFunc(replicas, func(a, b fleet.Listed) int { return last[a.Name].Compare(last[b.Name]) })
	if r.olderThan == 0 {
		return oldest, nil
	}
	due := slices.DeleteFunc(replicas, func(l fleet.Listed) bool { return time.Since(last[l.Name]) < r.olderThan })
	if len(due) == 0 {
		return oldest, notDue(fmt.Sprintf("the last full comparison of %s was only %s ago", oldest.Name,
			cli.Span(time.Since(last[oldest.Name]))))
	}
	// A replica whose comparison always stops, such as a delayed one, must not keep the others waiting.
	return due[rand.N(len(due))], nil
}

// compare shows the progress. An interrupt ends it with the verdicts so far.
func (r *comparing) compare(ctx context.Context, source fleet.Listed) (compare.Result, error) {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	progress := cli.NewProgress(r.p.Stderr, "rows")
	defer progress.End()
	r.cfg.Progress = func(text string, done, all uint64) { progress.Show(cli.Printable(text), done, all) }
	// After a failover, a source that kingbus cannot reach may still look like one.
	r.cfg.Check = func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		now, err := api.OpGetSource.Call(ctx, r.c.Client)
		if address := now.Link.Address; err == nil && address != "" && address != r.followed {
			r.excused = true
			return fmt.Errorf("the roles have changed: kingbus now follows %s instead of %s", address, source.Name)
		}
		return nil // the restart of a node should not end hours of work
	}
	result, err := compare.Run(ctx, r.cfg)
	r.excused = r.excused || ctx.Err() != nil // as at a reboot. The next run compares again
	return result, err
}

// recordRun tells the cluster how the run of a timer has ended, because nobody reads its output.
func (r *comparing) recordRun(ctx context.Context, stopped string, err error) {
	if r.olderThan == 0 || r.excused {
		return
	}
	run := roster.CompareRun{Every: uint32(min(r.olderThan.Seconds(), math.MaxUint32))}
	run.Machine, _ = os.Hostname() // the node refuses an empty one
	if err != nil && !errors.As(err, new(notDue)) {
		run.Error = roster.Clip(err.Error())
	} else if !r.spare {
		run.Error = roster.Clip(stopped)
	}
	// A cluster in the middle of an upgrade has no such record. That is no reason to warn of a good run.
	if err := api.OpRecordCompareRun.Call(ctx, r.c.Client, run); err != nil && run.Error != "" {
		fmt.Fprintln(r.p.Warnings(), "warning: the cluster has not recorded this failure:", cli.Printable(err.Error()))
	}
}

// record gives a result to the cluster. unrecorded is the error of the request for before.
func (r *comparing) record(
	ctx context.Context, res compare.Result, source, replica mysqlctl.Server, before []roster.Compared,
	unrecorded error,
) Compared {
	out := Compared{Result: res}
	out.Source.Name, out.Replica.Name = source.Name, replica.Name
	if res.Stopped != "" && res.Verdict != compare.Different {
		return out
	}
	if unrecorded == nil {
		var done api.RecordedComparison
		// After a restore, a server shows another UUID than the one by which the cluster knows it.
		result := roster.NewResult(before, roster.TablesOf(res, source.UUID, replica.UUID))
		done, unrecorded = api.OpRecordComparison.Call(ctx, r.c.Client, result)
		out.Notes = done.Notes
	}
	out.Recorded = unrecorded == nil
	if !out.Recorded {
		out.Warnings = append(out.Warnings,
			fmt.Sprintf("the cluster has not recorded this result, so kingbus does not act on it: %v", unrecorded))
	}
	return out
}
