// Command kingbus-demo shows kingbus between a real MySQL source and real MySQL replicas, all on
// this machine. `make demo` builds and runs it.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"kingbus/test/demo"
)

// Exit codes.
const (
	exitFailed      = 1   // an error, or source and replica differ
	exitUsage       = 2   // wrong arguments
	exitInterrupted = 130 // interrupted before the comparison; shells report SIGINT with this code
)

func main() { os.Exit(run(context.Background(), os.Args[1:], os.Stdout, os.Stderr)) }

// run executes a command line and returns the exit code.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	ran := false
	cfg := demo.Config{Out: stdout}
	seconds := 0
	cmd := &cobra.Command{
		Use:   "kingbus-demo",
		Short: "Show kingbus between a real MySQL source and real MySQL replicas",
		Long: `Start a MySQL source, three nodes of kingbus and two MySQL replicas on this
machine, write to the source, and show live how the transactions arrive. The
demo kills the leader of the nodes, and then the source, which kingbus replaces
with a replica. In the end it compares all servers.

With --seconds=0, you kill the servers: the demo prints the commands for another terminal.
It restarts a killed node after some seconds.

Everything listens on loopback and uses temporary directories. If there is no
mysqld in PATH, one is downloaded once into the user's cache directory. Nothing is
installed.

Exit codes:
  0    all servers were found equal, or --seconds=0 was stopped
  1    something failed, or the servers are not equal
  2    wrong arguments
  130  interrupted before the servers were compared`,
		Args: cobra.NoArgs, SilenceUsage: true, SilenceErrors: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ran = true
			cfg.Duration = time.Duration(seconds) * time.Second
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
			defer stop()
			// A second signal kills the process. The kernel and the helper processes clean up then.
			defer context.AfterFunc(ctx, stop)()
			return demo.Run(ctx, cfg)
		},
	}
	cmd.SetArgs(args)
	cmd.SetOut(stdout)
	cmd.SetErr(stderr)
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.IntVar(
		&seconds,
		"seconds",
		30,
		"write for that long, then compare all servers; 0 = until Ctrl-C, without a comparison",
	)
	flags.IntVar(&cfg.Nodes, "nodes", 3, "nodes of kingbus")
	flags.IntVar(
		&cfg.Replicas,
		"replicas",
		2,
		"MySQL replicas; the first one follows the leader, the others other nodes",
	)
	flags.BoolVar(
		&cfg.Kill,
		"kill",
		true,
		"kill the leader after a third of --seconds, and the source after two thirds",
	)
	flags.DurationVar(
		&cfg.KillEvery,
		"kill-every",
		0,
		"kill the leader at this interval instead; 0 = never",
	)
	flags.IntVar(&cfg.Rate, "rate", 300, "transactions to write per second")
	flags.IntVar(&cfg.Writers, "writers", 4, "connections that write")
	flags.StringVar(&cfg.Record, "record", "", "write a recording to this SVG file")
	flags.StringVar(&cfg.Pictures, "pictures", "", "only write pictures of the status into this directory")
	flags.StringVar(&cfg.Kingbus, "kingbus", "bin/kingbus", "the kingbus binary")
	err := cmd.ExecuteContext(ctx)
	if err != nil {
		fmt.Fprintf(stderr, "kingbus-demo: %v\n", err)
		if !ran {
			return exitUsage
		}
	}
	return exitCode(err)
}

// exitCode returns the exit code for an error of demo.Run.
func exitCode(err error) int {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, demo.ErrUsage):
		return exitUsage
	case errors.Is(err, demo.ErrNotEqual):
		return exitFailed
	case errors.Is(err, demo.ErrInterrupted):
		return exitInterrupted
	}
	return exitFailed
}
