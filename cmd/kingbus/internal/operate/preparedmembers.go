package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/machine"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/settings/config"
	"kingbus/internal/setup/prepare"
)

// This file has what the commands share that change all servers of a prepared cluster.

// planner returns the plan of a command, and its last line.
type planner func(ctx context.Context, c *cli.Client, m prepare.Members) (plan *prepare.Plan, done string, err error)

// planning returns a command that shows a plan, and applies it.
func planning(p cli.Process, cmd *cobra.Command, plan planner) *cobra.Command {
	r := &preparation{p: p}
	r.adminFlags(cmd)
	cmd.Flags().BoolVar(&r.dry, "dry-run", false, "only look for obstacles, and show the steps")
	skip := cmd.Flags().StringSlice("skip", nil, "`NAME` of a server to leave as it is, such as one that is down")
	more := cmd.Flags().StringSlice("replica", nil, "`HOST[:PORT]` of a replica that is not managed")
	cmd.Args = cobra.NoArgs
	r.out = cli.JSONFlag(cmd, p)
	return cli.Asking(p, cmd, nil, func(ctx context.Context, c *cli.Client, _ []string) error {
		defer r.dialer.Close()
		m, err := r.members(ctx, c, *more)
		if err != nil {
			return err
		}
		m.Skip = *skip
		var done string
		if r.plan, done, err = plan(ctx, c, m); err != nil {
			return fmt.Errorf("nothing was changed: %w", err)
		}
		switch {
		case len(r.plan.Steps) == 0:
			writeWarnings(p.Stderr, r.plan)
		case r.dry:
			writePlan(r.out.Steps(), r.plan)
			done = "Nothing was changed."
		default:
			err = r.apply(ctx)
		}
		if r.dry || errors.Is(err, prepare.ErrUnconfigured) {
			const heading = "Once automatic failover is off, replace these settings in the configuration files:"
			for _, line := range configUnder(heading, r.plan) {
				fmt.Fprintln(r.out.Steps(), line)
			}
		}
		if err != nil {
			return err
		}
		p.DoubtIf(r.plan.LeavesWork(), cli.WorkLeft)
		return r.out.Result(r.plan, done)
	})
}

func (r *preparation) members(ctx context.Context, c *cli.Client, args []string) (prepare.Members, error) {
	m := prepare.Members{Admin: r.admin, Cluster: c.Cluster(), Dial: mysqlctl.Patiently(&r.dialer)}
	for _, arg := range args {
		s, err := cli.ParseServer(arg, r.admin)
		if err != nil {
			return m, cli.WithCode(cli.ExitUsage, err)
		}
		m.More = append(m.More, s)
	}
	var err error
	r.dialer.Policy, err = c.ClusterPolicy(ctx)
	if err == nil {
		m.Admin.Password, err = cli.ReadSecret(r.p, r.passwordFile)
	}
	return m, err
}

// besideToken returns the path of a file in the directory of the admin token, or "". In a pod, that directory is a
// read-only secret. Unless the secret has the file, it then belongs among the keys in the data directory.
func besideToken(cfg *config.Config, name string) string {
	inData := ""
	if cfg.DataDir != "" {
		inData = filepath.Join(cfg.DataDir, "keys", name)
	}
	if cfg.Admin.TokenFile == "" {
		return inData
	}
	beside := filepath.Join(filepath.Dir(cfg.Admin.TokenFile), name)
	_, err := os.Stat(beside)
	if errors.Is(err, fs.ErrNotExist) && checkReplaceable(beside) != nil && inData != "" &&
		checkReplaceable(inData) == nil {
		return inData
	}
	return beside
}

// savePassword creates or replaces a file, all or nothing.
func savePassword(file, text string) error {
	err := machine.Replace(file, text+"\n")
	if errors.Is(err, fs.ErrNotExist) {
		_, err = cli.WriteNew(file, func(w io.Writer) error {
			_, err := fmt.Fprintln(w, text)
			return err
		})
	}
	return err
}
