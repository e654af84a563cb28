package operate

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/base/input"
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/token"
)

// This file has the dry runs of the commands whose request has none. They only read, so a node of any version
// changes nothing. The node can still refuse the real request.

// destroying is cli.Changing with --dry-run, which calls preview instead of change.
func destroying(p cli.Process, cmd *cobra.Command, first cli.Names,
	preview, change func(ctx context.Context, c *cli.Client, args []string) (string, error)) *cobra.Command {
	out, dry := cli.JSONFlag(cmd, p), cli.DryRunFlag(cmd)
	return cli.Asking(p, cmd, first, func(ctx context.Context, c *cli.Client, args []string) error {
		if *dry {
			return out.Planned(preview(ctx, c, args))
		}
		done, err := change(ctx, c, args)
		if err != nil {
			return err
		}
		return out.Done(done)
	})
}

// notListed returns the error of a list, or else says that the list lacks a name. noun is the command with the list.
func notListed(err error, noun, name string) error {
	if err != nil {
		return err
	}
	return fmt.Errorf("there is no %s %.300q: see `kingbus %[1]s list`", noun, name)
}

func previewSlotDrop(ctx context.Context, c *cli.Client, args []string) (string, error) {
	slots, err := api.OpListSlots.Call(ctx, c.Client)
	for _, s := range slots {
		if s.Name == args[0] {
			return fmt.Sprintf("slot %s (%s) would be dropped, which releases %s of binlog to the retention",
				cli.Printable(s.Name), s.State(), config.FormatSize(s.HeldBytes)), nil
		}
	}
	return "", notListed(err, "slot", args[0])
}

func previewUserDrop(ctx context.Context, c *cli.Client, args []string) (string, error) {
	user, host, err := input.Account(args[0])
	if err != nil {
		return "", cli.WithCode(cli.ExitUsage, err)
	}
	accounts, err := api.OpListUsers.Call(ctx, c.Client)
	for _, a := range accounts {
		if a.User == user && strings.EqualFold(a.Host, host) {
			return cli.Printable("account " + user + "@" + host + " would be dropped, with its password and grants. " +
				"Its sessions would end"), nil
		}
	}
	return "", notListed(err, "user", user+"@"+host)
}

func previewTokenRevoke(ctx context.Context, c *cli.Client, args []string) (string, error) {
	if err := token.CheckName(args[0]); err != nil { // the argument may be the token itself
		return "", cli.WithCode(cli.ExitUsage, err)
	}
	all, err := api.OpListTokens.Call(ctx, c.Client)
	for _, t := range all.Tokens {
		if t.Name == args[0] {
			return "the token " + t.Name + " would be revoked, and its sessions of the console would end", nil
		}
	}
	return "", notListed(err, "token", args[0])
}

func previewServerRemove(ctx context.Context, c *cli.Client, name string) (string, error) {
	servers, err := api.OpListServers.Call(ctx, c.Client)
	for _, s := range servers {
		if s.Name != name {
			continue
		}
		if s.Source {
			name = "THE SOURCE " + name
		}
		return cli.Printable(name) + " would no longer be managed or fenced. It keeps its data", nil
	}
	return "", notListed(err, "server", name)
}

func previewSourceReset(ctx context.Context, c *cli.Client, _ []string) (string, error) {
	source, err := api.OpGetSource.Call(ctx, c.Client)
	text := "the cluster would forget its settings and password for the source: `kingbus source show` has them. " +
		"The binlog stays"
	if !source.Stopped {
		text += ". Replication must be stopped first"
	}
	return text, err
}

func previewNodeRemove(cluster api.Cluster, name string) (string, error) {
	m, is := cluster.Member(name)
	switch {
	case !is:
		return name + " is not a member; nothing to do", nil
	case m.Learner:
		return fmt.Sprintf("the learner %s would be removed for good", m), nil
	case cluster.Voters() == 1:
		return "", fmt.Errorf("%s is the only voter: add another node first", name)
	}
	return fmt.Sprintf("the voter %s would be removed for good, if a majority of the others is up. "+
		"Voters that remain: %d", m, cluster.Voters()-1), nil
}
