package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kingbus/internal/failover/trust"
	"kingbus/internal/mysql/dialer"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/follow"
	"kingbus/internal/storage/archive/store"
)

// AcceptKey is the flag with which one command trusts a server that the cluster would refuse.
const AcceptKey = "accept-key"

// AcceptKeyFlag adds that flag. The context of the command then has its keys: see trust.Accepting.
func AcceptKeyFlag(cmd *cobra.Command) {
	cmd.Flags().Var(&acceptedKeys{cmd: cmd}, AcceptKey, "for this command, also trust a managed server with this "+
		"`KEY`, as its refusal shows it; can be repeated")
	Repeatable(cmd, AcceptKey)
}

type acceptedKeys struct {
	cmd  *cobra.Command
	keys []string
}

func (a *acceptedKeys) Set(text string) error {
	for key := range strings.SplitSeq(text, ",") {
		if key == "" {
			return errors.New("the key is empty: copy it from the error message")
		}
		if err := (follow.Accept{Key: &key}).Check(); err != nil && key != trust.NoTLS {
			return err
		}
		a.keys = append(a.keys, key)
	}
	a.cmd.SetContext(trust.Accepting(a.cmd.Context(), a.keys))
	return nil
}

func (a *acceptedKeys) Type() string   { return "string" }
func (a *acceptedKeys) String() string { return strings.Join(a.keys, ",") }

// ClusterPolicy returns the policy for the servers of a running cluster.
func (c *Client) ClusterPolicy(ctx context.Context) (dialer.Policy, error) {
	guard, err := c.Cluster().Guard(ctx)
	return guard.Policy, err
}

// ArchiveGuard returns the Guard of the archive at a URL.
func ArchiveGuard(ctx context.Context, p Process, url string) (*trust.Guard, error) {
	a, _, err := p.OpenArchive(ctx, config.Archive{URL: url}, func(s store.Store) store.Store {
		return store.Outlast(s, p.Patience)
	})
	if err != nil {
		return nil, WithCode(ExitUsage, err)
	}
	return trust.ArchiveGuard(ctx, a)
}

// IsUnset reports whether no flag, variable or file has named a node.
func (c *Client) IsUnset() bool {
	return c.Local.Admin.URL == "" &&
		!slices.ContainsFunc(c.Local.Given(), func(g config.Given) bool { return g.Origin != config.OriginDefault })
}

// NamesNode reports whether the settings lead to a node. Those of a spare machine may name only the archive.
func (c *Client) NamesNode() bool {
	return c.Local.Admin.URL != "" || slices.ContainsFunc(c.Local.Given(), func(g config.Given) bool {
		return g.Origin != config.OriginDefault && (g.Key == "data-dir" || strings.HasPrefix(g.Key, "admin-"))
	})
}

// guardTime limits each attempt of LocalGuard.
const guardTime = 5 * time.Second

// LocalGuard is for a command that must also work without a cluster. It asks the node in the settings of this
// machine, or else their archive. It returns nil if there are no such settings, or if both fail.
func LocalGuard(ctx context.Context, p Process, ask func() (*Client, error)) *trust.Guard {
	c, err := ask()
	if err != nil || c.IsUnset() { // a user who may not read the settings knows no cluster
		return nil
	}
	try := func(open func(context.Context) (*trust.Guard, error)) (*trust.Guard, error) {
		ctx, cancel := context.WithTimeout(ctx, guardTime)
		defer cancel()
		return open(ctx)
	}
	guard, err := try(c.Cluster().Guard)
	if url := c.Local.Archive.URL; err != nil && url != "" {
		guard, err = try(func(ctx context.Context) (*trust.Guard, error) { return ArchiveGuard(ctx, p, url) })
	}
	if err == nil {
		return guard
	}
	if c.Local.DataDir != "" || c.Local.Admin.URL != "" || c.Local.Archive.URL != "" {
		fmt.Fprintf(p.Stderr, "note: the keys of managed servers are unknown, so only --ssl-ca verifies a server: %s\n",
			Printable(err.Error()))
	}
	return nil
}
