package main

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"kingbus/internal/admin"
)

func consoleCommand(p process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Print an address that opens the console of a node in a browser, logged in",
		Long: `Print an address that opens the console in a browser: the whole replication, live, and
the transactions in the binlog. The address works once, within a minute. The console can only read.
It shows changes as commands to copy.

A node without TLS listens only on its own machine. To open its console from another one, forward
the port: ssh -L 8307:127.0.0.1:8307 HOST`,
		Example: "  kingbus console\n  kingbus console --admin https://db1:8307 --admin-token-file token",
		Args:    cobra.NoArgs,
	}
	return asking(p, cmd, nil, func(ctx context.Context, c *client, _ []string) error {
		var code admin.LoginCode
		if err := c.answer(ctx, "/api/v1/console/code", nil, &code); err != nil {
			return err
		}
		_, err := fmt.Fprintf(p.stdout, "%s/console/#%s\nOpen this address in a browser within %d s. It works once.\n",
			c.base, code.Code, code.Seconds)
		return err
	})
}

// commandFlags returns those flags of `kingbus serve` that other commands need to reach its node.
// Without them, a command from the console would go to the packaged node of the machine.
func commandFlags(serve *cobra.Command, p process) (words []string) {
	for _, name := range slices.Concat([]string{instanceFlag, "config"}, askSettings) {
		f := serve.Flags().Lookup(name)
		if f == nil || !f.Changed {
			continue
		}
		value := f.Value.String()
		if value != "" && name != instanceFlag && name != "admin-listen" { // all others are paths
			if abs, err := filepath.Abs(value); err == nil {
				value = abs
			}
		}
		words = append(words, "--"+name, value)
	}
	if slices.Equal(words, []string{"--config", p.settings}) {
		return nil
	}
	return words
}
