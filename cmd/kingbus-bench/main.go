// Command kingbus-bench compares kingbus with a MySQL server and with mysqlbinlog, on the same
// binlogs. `make bench` builds and runs it.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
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
		Short: "Measure kingbus against a real MySQL source and mysqlbinlog",
		Long: `Compare kingbus with a MySQL server and with mysqlbinlog, on the same binlogs:

  ingest          store a binlog, compared with mysqlbinlog --raw
  serve           send a binlog, compared with the MySQL server
  first           time until a reader gets its first event
  compression     send a binlog over compressed connections
  mariadb         the first two with a MariaDB, and mariadb-binlog
  huge            one transaction of 2 GB
  restart         start with a large log
  cluster-ingest  store a binlog on three nodes
  leader          pause of a client's commits when the leader changes
  switchover      the same during a planned change of the source
  failover        the same when the source is killed or frozen
  applications    cost of --primary-listen, compared with HAProxy
  reads           read a table of 1 GB through kingbus, and with slow clients
  semi-sync       latency of commits that wait for kingbus
  fan-out         commits per second of a source with up to 400 replicas
  archive         archive what is stored, and send a binlog from the archive
  idle            twenty nodes on one machine with nothing to do
  console         cost of open pages of the console

It prints medians and ratios. A missed goal is no error.

The first run makes 4 GB of binlogs with a real server, which takes some
minutes. They are kept in the user's cache folder ($KINGBUS_CACHE).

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
	cmd.AddCommand(bareCommand(), bareCopyCommand())
	cmd.SetArgs(args)
	cmd.SetOut(stdout)
	cmd.SetErr(stderr)
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringSliceVar(&cfg.Only, "only", nil, "measure only these: "+strings.Join(bench.Phases(), ", "))
	flags.IntVar(&cfg.Runs, "runs", 3, "repetitions; the median counts")
	flags.BoolVar(&cfg.Quick, "quick", false, "a tenth of the data, and fewer rounds")
	flags.Float64Var(&cfg.RestartGB, "restart-gb", 10, "size of the log for restarts, in GB")
	flags.IntVar(&cfg.Rounds, "rounds", 0, "rounds of each interruption (default: 2 to 10, by its duration)")
	flags.BoolVar(&cfg.Fresh, "fresh", false, "make new binlogs")
	flags.StringVar(
		&cfg.Dir,
		"dir",
		"",
		"folder on the disk to measure (default: the system's temporary folder)",
	)
	flags.StringVar(&cfg.Profile, "profile", "", "folder for profiles of kingbus, made with perf(1)")
	flags.StringVar(&cfg.Kingbus, "kingbus", "bin/kingbus", "the program kingbus")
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

// bareCommand is a command that only the benchmark itself starts: see bench.RunBare.
func bareCommand() *cobra.Command {
	var pair bool
	cmd := &cobra.Command{
		Use: "bare-replica SOURCE HAVE FILE", Hidden: true, Args: cobra.ExactArgs(3),
		RunE: func(cmd *cobra.Command, args []string) error {
			return bench.RunBare(cmd.Context(), bench.BareConfig{
				Source: args[0], Have: args[1], File: args[2], Pair: pair, Password: cmd.InOrStdin(),
			})
		},
	}
	cmd.Flags().BoolVar(&pair, "pair", false, "wait for a copy, too")
	return cmd
}

// bareCopyCommand is a command that only the benchmark itself starts: see bench.RunBareCopy.
func bareCopyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "bare-copy FILE", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return bench.RunBareCopy(args[0]) },
	}
}
