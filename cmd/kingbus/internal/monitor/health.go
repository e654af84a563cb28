package monitor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
)

func healthCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check that a running node answers, for containers and scripts",
		Long: `Check that a running node answers. The exit code is 0 if it does, and 1 if not. Use it to
decide on a restart.

With --ready, the node must also be ready to serve replicas. A restart does not help a
node that is not ready: it waits for the other nodes, for example.

With --hold-address, the exit code says whether this machine may hold a virtual IP address
for applications, as in the keepalived recipe of docs/primary-listen.md#one-address-with-keepalived.
Moving the address cuts all connections. So a node that is not ready keeps it while it finishes
statements before a stop, in an emergency, and for the first 10 s without a leader. It must
answer within 10 s.`,
		Example: "  kingbus health\n  kingbus health --ready\n  kingbus health --hold-address",
		Args:    cobra.NoArgs,
	}
	ready := cmd.Flags().Bool("ready", false, "also check that the node is ready to serve replicas")
	hold := cmd.Flags().Bool("hold-address", false, "check that this node may keep a virtual IP address")
	cmd.MarkFlagsMutuallyExclusive("ready", "hold-address")
	out := cli.JSONFlag(cmd, p)
	return cli.Asking(p, cmd, nil, func(ctx context.Context, c *cli.Client, _ []string) error {
		if err := checkHealth(ctx, c, *ready, *hold); err != nil {
			return errors.Join(err, out.Data(HealthResult{Error: err.Error()}))
		}
		return out.Data(HealthResult{Healthy: true})
	})
}

// HealthResult is what `kingbus health --json` prints.
type HealthResult struct {
	Healthy bool   `json:"healthy"`
	Error   string `json:"error,omitempty"`
}

func checkHealth(ctx context.Context, c *cli.Client, ready, hold bool) error {
	if !ready && !hold {
		_, err := api.OpGetHealth.Call(ctx, c.Client)
		return err
	}
	if hold {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, holdTime, fmt.Errorf("the node has not answered for %s", holdTime))
		defer cancel()
	}
	st, err := api.OpGetStatus.Call(ctx, c.Client)
	switch {
	case err != nil:
		return err
	case hold && st.Port == nil:
		return errors.New("this node forwards no applications: set primary-listen")
	case st.Ready, hold && keepsAddress(st):
		return nil
	}
	return errors.New("not ready: " + cli.Printable(strings.Join(st.Reasons, "; ")))
}

// holdTime is how long a node keeps the address without an answer, or without a leader. A busy node can be slow to
// answer while it forwards well, and connections survive an election.
const holdTime = 10 * time.Second

// keepsAddress reports whether a node that is not ready still serves the connections that it has.
func keepsAddress(st api.Status) bool {
	electing := st.Cluster.Stale && len(st.Reasons) == 1 && st.Now.Sub(st.Cluster.StaleSince) < holdTime
	return electing || st.Emergency || slices.Contains(st.Reasons, api.ReasonDraining)
}
