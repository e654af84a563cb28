package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/check"
	"kingbus/internal/base/input"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
	"kingbus/internal/health/severity"
	"kingbus/internal/health/verdict"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/mysql/instance"
)

// goalName has the names of a goal for --goal and for people.
type goalName struct {
	goal        health.Goal
	flag, title string
}

func goalNames() []goalName {
	return []goalName{
		{health.NoLoss, "no-loss", "no lost commits"},
		{health.Failover, "failover", "automatic failover"},
		{health.Recovery, "recovery", "point-in-time recovery"},
		{health.CDC, "cdc", "CDC"},
		{health.Alike, "alike", "alike replicas"},
		{health.Undo, "undo", "undo"},
	}
}

const checkHelp = `Check whether kingbus and your MySQL servers are ready for a failure. The command changes
nothing. There are six goals: no lost commits, automatic failover, point-in-time recovery, change
data capture (CDC), undo, and on request alike replicas. The command prints yes, no or unknown for
each, and says how long a failover would take now.

Then it lists its findings, each with the command or statement that fixes it. Apply the fixes in
that order. If something blocks writes now, it comes first. The numbered findings block a goal, and
warnings do not. Each ends with a code in brackets, which docs/findings.md explains. A healthy
site has none. The last line counts what only --all and --json show: remarks, accepted findings,
and the known exceptions to the goals.

Without arguments, the command asks a kingbus node, which inspects the source (your primary) and
the other servers that it manages. If you have no node yet, give the HOST[:PORT] of your
servers, and the command checks only these.

The exit code is 0 if all goals are reached, 7 if one is not, and otherwise 8 if one is unknown.
Warnings do not change it. Undo counts only with --goal undo. CDC counts with --goal cdc, or if
you seem to use it: that is, if the cluster keeps binlog for a consumer (a slot), or if one of
the accounts in "kingbus user list" may read tables.

End a new setup with --alike. It adds the goal that each replica has the variables and plugins
of the source, and that each database machine has its handover, memory limit, option files and
timer. A gap gives exit code 7 until you close or accept it. Without the flag, that finding has
only the level warning or remark.`

func checkCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check [SOURCE [REPLICA…]]",
		Short: "Check that commits are safe, and that failover, recovery and CDC would work",
		Long:  checkHelp,
		Example: `  kingbus check
  kingbus check --alike
  kingbus check --goal no-loss,failover --json
  kingbus check db1 db2 --user dba     # before there is a node`,
		Args: cobra.ArbitraryArgs,
	}
	flags := cmd.Flags()
	selected := flags.StringSlice(
		"goal",
		nil,
		"only these `GOALS`, separated by commas: no-loss, failover, recovery, cdc, undo, alike",
	)
	alike := flags.Bool("alike", false, "also require replicas like the source, and machines that are fully set up")
	all := flags.Bool("all", false, "also show remarks, accepted findings, and the known exceptions to the goals")
	var login mysqlctl.Server
	flags.StringVar(&login.User, "user", "root", "with SOURCE: account on the servers")
	password := flags.String("password-file", "",
		"with SOURCE: `FILE` with the password of --user, \"-\" for standard input; default: ask")
	flags.StringVar(&login.CA, "ssl-ca", "", "with SOURCE: `FILE` with the CA certificates (PEM) of the servers")
	cli.AcceptKeyFlag(cmd)
	strict := cli.StrictFlag(cmd, "a warning is not accepted, or the cluster has no backup for a recovery")
	out, ask := cli.JSONFlag(cmd, p), cli.AskFlags(cmd, p)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		goals, err := parseGoals(*selected)
		if err != nil {
			return err
		}
		var report check.Report
		switch {
		case len(args) > 0:
			d := &dialer.Dialer{Policy: cli.LocalGuard(cmd.Context(), p, ask).Policy}
			defer d.Close()
			report, err = checkServers(cmd.Context(), p, mysqlctl.Network(nil).Through(d), args, login, *password)
		case slices.ContainsFunc([]string{"user", "password-file", "ssl-ca"}, flags.Changed):
			err = cli.UsageError("--user, --password-file and --ssl-ca need the address of a MySQL server; " +
				"a node has its own accounts")
		case flags.Changed(cli.AcceptKey):
			err = cli.UsageError("--accept-key needs the address of a MySQL server; for the nodes, use " +
				"`kingbus server change NAME --accept-key`")
		default:
			report, err = checkCluster(cmd.Context(), ask)
		}
		if err != nil {
			return cli.WithCode(cli.ExitFailed, err)
		}
		if *alike || slices.Contains(goals, health.Alike) {
			report, goals = report.WithAlike(), append(slices.DeleteFunc(goals, isAlike), health.Alike)
		}
		shown := report.Only(goals)
		if len(*selected) == 0 {
			shown = shown.WithUnused(report.Unused...)
			shown.Undo = report.Undo
		}
		if *strict {
			doubtCheck(cmd.Context(), p, shown, len(args) == 0, ask)
		}
		return printCheck(out, shown, *all)
	}
	return cmd
}

func isAlike(g health.Goal) bool { return g == health.Alike }

// parseGoals returns the goals that --goal names, or all. It also accepts the names in the JSON.
func parseGoals(names []string) (goals []health.Goal, err error) {
	if len(names) == 0 {
		return health.Goals(), nil
	}
	var known []string
	for _, n := range goalNames() {
		known = append(known, n.flag)
	}
	for _, name := range names {
		key := input.Key(name)
		i := slices.IndexFunc(
			goalNames(),
			func(n goalName) bool { return key == n.flag || key == input.Key(string(n.goal)) },
		)
		if i < 0 {
			return nil, cli.UsageError("--goal: %.64q is not one of %s%s", name, strings.Join(known, ", "),
				input.Suggest(name, known))
		}
		if goal := goalNames()[i].goal; !slices.Contains(goals, goal) {
			goals = append(goals, goal)
		}
	}
	return goals, nil
}

func checkCluster(ctx context.Context, ask func() (*cli.Client, error)) (r check.Report, err error) {
	c, err := ask()
	if err == nil {
		r, err = api.OpCheck.Call(ctx, c.Client)
	}
	if err == nil && len(r.Goals) == 0 { // no goal would mean yes
		err = fmt.Errorf("the reply of %s has no goals", c.URL())
	}
	return r, err
}

// checkServers checks MySQL servers without a node. The first one is the source.
func checkServers(
	ctx context.Context, p cli.Process, dial mysqlctl.Dialer, addresses []string, login mysqlctl.Server,
	passwordFile string,
) (r check.Report, err error) {
	var targets []check.Target
	for _, address := range addresses {
		s := login
		if s.Host, s.Port, err = input.Server(address, 3306); err != nil {
			return r, cli.WithCode(cli.ExitUsage, err)
		}
		s.Name = s.Address()
		targets = append(targets, check.Target{
			Server: check.Server{Name: s.Name, Address: s.Name},
			On: func(ctx context.Context, do func(mysqlctl.Conn) error) error {
				s.Password = login.Password
				return dial.On(ctx, s, do)
			},
		})
	}
	if login.Password, err = cli.ReadSecret(p, passwordFile); err != nil {
		return r, err
	}
	if len(targets) > 1 {
		for i := range targets {
			targets[i].More = instance.Users | instance.Installed | instance.Handshake
		}
		targets[0].More |= health.ApplicationParts
	}
	targets[0].More |= instance.Tables
	return check.OfServers(check.Inspect(ctx, targets[0], targets[1:], health.Case{})), nil
}

// printCheck prints a report, and returns an error with its exit code unless all goals are reached.
func printCheck(out cli.Printer, r check.Report, all bool) error {
	err := out.Data(r)
	if !*out.AsJSON {
		shown, hidden := r, ""
		if !all {
			shown, hidden = withoutDetails(r)
		}
		err = cli.PrintTrimmed(out.Process.Stdout, func(w io.Writer) error {
			if err := writeCheck(w, shown); err != nil {
				return err
			}
			_, err := io.WriteString(w, hidden)
			return err
		})
	}
	switch {
	case err != nil || r.Answer == check.Yes:
		return cli.WithCode(cli.ExitFailed, err)
	case r.Answer == check.No:
		return cli.WithCode(cli.ExitNotReached, errors.Join(errors.New("a goal is not reached"), cli.ErrLogged))
	}
	return cli.WithCode(cli.ExitUnknown, errors.Join(errors.New("a goal is unknown"), cli.ErrLogged))
}

// withoutDetails returns a report without what a healthy site has for good, and the line that counts these parts.
func withoutDetails(r check.Report) (_ check.Report, line string) {
	known, warnings := 0, len(r.Warnings)
	r.Goals = slices.Clone(r.Goals)
	for i, g := range r.Goals {
		r.Goals[i].Text, known = cmp.Or(g.Brief, g.Text), known+g.KnownExceptions
	}
	r.Warnings = slices.DeleteFunc(slices.Clone(r.Warnings), func(f health.Finding) bool { return f.Accepted })
	var parts []string
	count := func(what string, n int) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%s: %d", what, n))
		}
	}
	count("remarks", len(r.Condensed().Remarks))
	count("accepted findings", warnings-len(r.Warnings))
	count("known exceptions", known)
	r.Remarks = nil
	if len(parts) == 0 {
		return r, ""
	}
	return r, "\nAdd --all to see " + strings.Join(parts, ", ") + "\n"
}

// blocksWrites reports whether a warning says that applications cannot write now.
func blocksWrites(f health.Finding) bool { return f.ID == "writes_blocked" || f.ID == "port_fails" }

// splitObstacles returns the obstacles that count, and the faults that block only unused goals. A missing set-up
// for CDC is no fault then.
func splitObstacles(r check.Report) (counted, others []health.Finding) {
	for _, f := range r.Obstacles {
		switch {
		case len(f.Goals) != 1 || !r.IsUnused(f.Goals[0]):
			counted = append(counted, f)
		case f.ID != "no_reads" && f.ID != "no_cdc_account":
			others = append(others, f)
		}
	}
	return counted, others
}

func writeCheck(out io.Writer, r check.Report) error {
	var urgent strings.Builder
	for _, f := range r.Warnings {
		if blocksWrites(f) {
			writeFinding(&urgent, "NOW:", f)
		}
	}
	if urgent.Len() > 0 {
		fmt.Fprintln(out, strings.TrimPrefix(urgent.String(), "\n"))
	}
	r = r.Condensed()
	obstacles, uncounted := splitObstacles(r)
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	for _, result := range r.Goals {
		answer, text := string(result.Answer), result.Text
		if r.IsUnused(result.Goal) {
			answer, text = "-", "not set up, so not counted; add --goal cdc to see what it needs"
		} else if result.Answer != check.Yes {
			var numbers []string
			for i, f := range obstacles {
				if f.Concerns(result.Goal) {
					numbers = append(numbers, fmt.Sprint(i+1))
				}
			}
			answer, text = strings.ToUpper(answer), "see "+strings.Join(numbers, ", ")
		}
		i := slices.IndexFunc(goalNames(), func(n goalName) bool { return n.goal == result.Goal })
		fmt.Fprintf(w, "%s\t%s\t%s\n", goalNames()[i].title, answer, cli.Printable(text))
	}
	if u := r.Undo; u != nil && len(u.Obstacles) == 0 {
		fmt.Fprintf(w, "undo\t%s\t%s\n", cli.Printable(string(u.Answer)), cli.Printable(u.Text))
	} else if u != nil {
		fmt.Fprintf(w, "undo\t%s\tnot counted; add --goal undo to see why\n",
			cli.Printable(strings.ToUpper(string(u.Answer))))
	}
	if r.FailoverTime != nil {
		fmt.Fprintf(w, "failover time\t%s\n", cli.Printable(r.FailoverTime.Text))
	}
	for _, c := range r.Compared {
		fmt.Fprintf(w, "last compared\t%s\t%s\n", cli.Printable(c.Server), cli.Printable(c.Text))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	var b strings.Builder
	for i, f := range obstacles {
		writeFinding(&b, fmt.Sprintf("%d.", i+1), f)
	}
	for _, f := range slices.Concat(uncounted, r.Warnings) {
		if f.Accepted {
			writeFinding(&b, "accepted:", health.Finding{ID: f.ID, Server: f.Server, Text: f.Text})
		} else if !blocksWrites(f) {
			writeFinding(&b, "warning:", f)
		}
	}
	for _, f := range r.Remarks {
		writeFinding(&b, "remark:", f)
	}
	_, err := io.WriteString(out, b.String())
	return err
}

// writeFinding writes a finding, and below it each part of its fix.
func writeFinding(b *strings.Builder, label string, f health.Finding) {
	if f.Server != "" {
		label += " " + cli.Printable(f.Server) + ":"
	}
	fmt.Fprintf(b, "\n%s %s [%s]\n", label, cli.Printable(f.Text), cli.Printable(f.ID))
	if f.Level == severity.Critical {
		fmt.Fprintf(b, "   CRITICAL: %s\n", severity.Of(f.ID).Text)
	}
	block := func(heading, end string, lines ...string) {
		if len(lines) > 0 && lines[0] != "" {
			fmt.Fprintf(b, "   %s\n", heading)
			for _, line := range lines {
				fmt.Fprintf(b, "     %s%s\n", cli.Printable(line), end)
			}
		}
	}
	block("run on "+cli.Printable(f.Server)+":", ";", f.SQL...)
	if len(f.SQL) > 0 {
		block("and add to [mysqld] in its configuration:", "", f.Config...)
	} else {
		block("add to [mysqld] in its configuration, and restart it:", "", f.Config...)
	}
	block("run:", "", f.Command)
	if f.Next != "" {
		fmt.Fprintf(b, "   %s\n", cli.Printable(f.Next))
	}
	if f.Acceptable {
		block("or accept it:", "", f.AcceptCommand())
	}
}

// doubtCheck notes what a report's yes leaves open. Without a node, a report says nothing about backups.
func doubtCheck(ctx context.Context, p cli.Process, r check.Report, ofNode bool, ask func() (*cli.Client, error)) {
	if len(r.Unused) > 0 {
		r = r.Only(slices.DeleteFunc(health.Goals(), r.IsUnused))
	}
	p.DoubtIf(slices.ContainsFunc(r.Warnings, func(f health.Finding) bool { return !f.Accepted }), cli.HasWarnings)
	if !ofNode || !slices.ContainsFunc(r.Goals, func(g check.Result) bool { return g.Goal == health.Recovery }) {
		return
	}
	var st api.Status
	c, err := ask()
	if err == nil {
		st, err = api.OpGetStatus.Call(ctx, c.Client)
	}
	p.DoubtIf(err != nil || st.Verdict == nil || st.Verdict.Restorable.Code != verdict.RestorableBackups,
		"kingbus knows of no backup for a recovery: run `kingbus backup create`")
}
