package main

import (
	"context"

	"github.com/spf13/cobra"
)

// group returns a command that only has subcommands.
func group(cmd *cobra.Command, commands ...*cobra.Command) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return withCode(exitUsage, unknownCommand(cmd, args[0]))
		}
		return cmd.Help()
	}
	// Without this flag, `kingbus --json status` would take the command as the value of --json.
	cmd.Flags().Bool("json", false, "")
	cmd.Flags().Lookup("json").Hidden = true
	cmd.AddCommand(commands...)
	return cmd
}

// asking returns a command that uses the API of a running node. first completes the command's first
// argument, and may be nil. If an error of run has no exit code, it gets exitFailed.
func asking(p process, cmd *cobra.Command, first names,
	run func(ctx context.Context, c *client, args []string) error) *cobra.Command {
	ask := askFlags(cmd, p)
	if first != nil {
		completeFirst(cmd, ask, first)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := ask()
		if err != nil {
			return err
		}
		return withCode(exitFailed, run(cmd.Context(), c, args))
	}
	return cmd
}

// request is a change that a command sends to a node, and the line that the command prints after
// the change.
type request struct {
	method, path string
	body         any
	done         string
}

// changing returns a command that sends one request.
func changing(p process, cmd *cobra.Command, first names, of func(args []string) (request, error)) *cobra.Command {
	out := jsonFlag(cmd, p)
	return asking(p, cmd, first, func(ctx context.Context, c *client, args []string) error {
		r, err := of(args)
		if err != nil {
			return err
		}
		if err := c.change(ctx, r.method, r.path, r.body); err != nil {
			return err
		}
		return out.done(r.done)
	})
}

// listing returns a command that requests path from the API. With --json, it prints the answer
// unchanged. Otherwise, show prints it.
func listing[T any](p process, cmd *cobra.Command, path string,
	show func(ctx context.Context, c *client, v T) error) *cobra.Command {
	return checkedListing(p, cmd, path, func(context.Context, *client, T) error { return nil }, show)
}

// checkedListing is like listing. If check fails, it prints nothing, also with --json.
func checkedListing[T any](p process, cmd *cobra.Command, path string,
	check, show func(ctx context.Context, c *client, v T) error) *cobra.Command {
	cmd.Args = cobra.NoArgs
	asJSON := cmd.Flags().Bool("json", false, "print all details as JSON")
	return asking(p, cmd, nil, func(ctx context.Context, c *client, _ []string) error {
		var v T
		text, err := c.read(ctx, path, &v)
		if err != nil {
			return err
		}
		if err := check(ctx, c, v); err != nil {
			return err
		}
		if *asJSON {
			_, err = p.stdout.Write(text)
			return err
		}
		return show(ctx, c, v)
	})
}
