// Command kingbus-bench measures kingbus beside MySQL, Group Replication and mysqlbinlog. `make bench`
// builds and runs it.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"kingbus/test/bench"
)

// Exit codes.
const (
	exitFailed = 1 // a measurement failed
	exitUsage  = 2 // wrong arguments
)

func main() { os.Exit(run(context.Background(), os.Args[1:], os.Stdout, os.Stderr)) }

// run executes a command line and returns the exit code.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	ran := false
	cfg := bench.Config{Out: stdout}
	cmd := &cobra.Command{
		Use:   "kingbus-bench",
		Short: "Measure kingbus beside MySQL, Group Replication and mysqlbinlog",
		Long: "Measure kingbus beside MySQL, Group Replication and mysqlbinlog. The phases are:\n\n" + phases() + `
It prints the median and the single values of each figure. If a phase fails,
the others still run. docs/performance.md explains the figures.

The first run makes 3.5 GB of binlogs with a real server, which takes some
minutes. They are kept in the user's cache directory ($KINGBUS_CACHE).

Exit codes:
  0  measured
  1  something failed, or it was interrupted
  2  wrong arguments`,
		Args: cobra.NoArgs, SilenceUsage: true, SilenceErrors: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ran = true
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
			defer stop()
			// A second signal kills the process. The kernel and the helper processes clean up then.
			defer context.AfterFunc(ctx, stop)()
			return bench.Run(ctx, cfg)
		},
	}
	cmd.AddCommand(bareCommand(), bareCopyCommand(), bareProxyCommand(), slowSyncsCommand(), answerSyncsCommand())
	cmd.SetArgs(args)
	cmd.SetOut(stdout)
	cmd.SetErr(stderr)
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringSliceVar(&cfg.Only, "only", nil, "measure only these phases")
	flags.IntVar(&cfg.Runs, "runs", 0, "repetitions; the median counts (default: 3, and 1 if a run takes minutes)")
	flags.BoolVar(&cfg.Quick, "quick", false, "a tenth of the data, and fewer rounds")
	flags.StringVar(&cfg.Publish, "publish", "", "root of a clone whose docs/performance.md gets the results")
	flags.IntVar(&cfg.Rounds, "rounds", 0, "rounds of each interruption (default: 2 to 7, by its duration)")
	flags.IntVar(&cfg.BackupMB, "backup-mb", 0, "size of the tables in a backup (default: 5000; restore-table: 295)")
	flags.StringVar(
		&cfg.Baseline,
		"baseline",
		"",
		"binary of 0.10.0 for the phase drain (default: built from the clone); adds it to the pauses and zones",
	)
	flags.BoolVar(&cfg.Fresh, "fresh", false, "make new binlogs")
	flags.StringVar(
		&cfg.Dir,
		"dir",
		"",
		"directory on the disk to measure (default: the system's temporary directory)",
	)
	flags.StringVar(&cfg.Profile, "profile", "", "directory for profiles of kingbus, made with perf(1)")
	flags.StringVar(&cfg.Kingbus, "kingbus", "bin/kingbus", "the kingbus binary")
	err := cmd.ExecuteContext(ctx)
	if err == nil {
		return 0
	}
	fmt.Fprintf(stderr, "kingbus-bench: %v\n", err)
	if !ran {
		return exitUsage
	}
	return exitFailed
}

// phases returns a line for each phase.
func phases() string {
	var b strings.Builder
	for _, p := range bench.Phases() {
		fmt.Fprintf(&b, "  %-16s%s\n", p.Name, p.What)
	}
	return b.String()
}

// bareCommand is a command that only the benchmark itself starts: see bench.RunBare.
func bareCommand() *cobra.Command {
	var tls bool
	cmd := &cobra.Command{
		Use: "bare-replica SOURCE HAVE COPIES FILE", Hidden: true, Args: cobra.ExactArgs(4),
		RunE: func(cmd *cobra.Command, args []string) error {
			copies, err := strconv.Atoi(args[2])
			if err != nil {
				return err
			}
			return bench.RunBare(cmd.Context(), bench.BareConfig{
				Source: args[0], Have: args[1], Copies: copies, File: args[3], TLS: tls, Password: cmd.InOrStdin(),
			})
		},
	}
	cmd.Flags().BoolVar(&tls, "tls", false, "use TLS with the source")
	return cmd
}

// bareCopyCommand is a command that only the benchmark itself starts: see bench.RunBareCopy.
func bareCopyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "bare-copy FILE", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return bench.RunBareCopy(args[0]) },
	}
}

// bareProxyCommand is a command that only the benchmark itself starts: see bench.RunBareProxy.
func bareProxyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "bare-proxy SERVER", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return bench.RunBareProxy(cmd.Context(), args[0]) },
	}
}

// slowSyncsCommand is a command that only the benchmark itself starts: see bench.RunWithSlowSyncs.
func slowSyncsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "slow-syncs VOLUME PROGRAM [ARG...]", Hidden: true, Args: cobra.MinimumNArgs(2), DisableFlagParsing: true,
		RunE: func(_ *cobra.Command, args []string) error { return bench.RunWithSlowSyncs(args[0], args[1:]) },
	}
}

// answerSyncsCommand is a command that only the benchmark itself starts: see bench.AnswerSyncs.
func answerSyncsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "answer-syncs VOLUME", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return bench.AnswerSyncs(args[0]) },
	}
}
