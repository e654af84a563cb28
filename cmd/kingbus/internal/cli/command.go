package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kingbus/internal/admin/api"
)

// Group returns a command that only has subcommands.
func Group(cmd *cobra.Command, commands ...*cobra.Command) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return WithCode(ExitUsage, UnknownCommand(cmd, args[0]))
		}
		return cmd.Help()
	}
	// Without this flag, `kingbus --json status` would take the command as the value of --json.
	cmd.Flags().Bool("json", false, "")
	cmd.Flags().Lookup("json").Hidden = true
	cmd.AddCommand(commands...)
	return cmd
}

// Asking returns a command that uses the API of a running node. first completes the command's first
// argument, and may be nil. If an error of run has no exit code, it gets ExitFailed.
func Asking(p Process, cmd *cobra.Command, first Names,
	run func(ctx context.Context, c *Client, args []string) error) *cobra.Command {
	ask := AskFlags(cmd, p)
	if first != nil {
		completeFirst(cmd, ask, first)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := ask()
		if err != nil {
			return err
		}
		return WithCode(ExitFailed, run(cmd.Context(), c, args))
	}
	return cmd
}

// Changing returns a command that sends one request. change returns the line to print if it succeeds.
func Changing(p Process, cmd *cobra.Command, first Names,
	change func(ctx context.Context, c *Client, args []string) (string, error)) *cobra.Command {
	out := JSONFlag(cmd, p)
	return Asking(p, cmd, first, func(ctx context.Context, c *Client, args []string) error {
		done, err := change(ctx, c, args)
		if err != nil {
			return err
		}
		return out.Done(done)
	})
}

// Listing returns a command that reads a value from the API. With --json, it prints the answer
// unchanged. Otherwise, show prints it.
func Listing[T any](p Process, cmd *cobra.Command, op api.Read[T],
	show func(ctx context.Context, c *Client, v T) error) *cobra.Command {
	cmd.Args = cobra.NoArgs
	asJSON := cmd.Flags().Bool("json", false, "print all details as JSON")
	return Asking(p, cmd, nil, func(ctx context.Context, c *Client, _ []string) error {
		v, text, err := op.Text(ctx, c.Client, nil)
		if err != nil {
			return err
		}
		if *asJSON {
			_, err = p.Stdout.Write(text)
			return err
		}
		return show(ctx, c, v)
	})
}

// otherNames has words that people use for subcommands.
var otherNames = map[string][]string{
	"add":    {"create", "new"},
	"alter":  {"change", "modify", "edit", "set"},
	"create": {"add", "new"},
	"drop":   {"remove", "delete", "rm", "del"},
	"list":   {"ls", "show", "get"},
	"purge":  {"remove", "delete", "rm", "drop"},
	"remove": {"drop", "delete", "rm", "del"},
	"show":   {"list", "ls", "get"},
}

// UnknownCommand returns the error about a subcommand that does not exist.
func UnknownCommand(cmd *cobra.Command, name string) error {
	hint := ""
	for _, sub := range cmd.Commands() {
		sub.SuggestFor = otherNames[sub.Name()]
	}
	cmd.SuggestionsMinimumDistance = 2 // cobra's own default, which SuggestionsFor does not apply
	// Cobra names a command twice if it is both near and in SuggestFor.
	if near := slices.Compact(cmd.SuggestionsFor(name)); len(near) > 0 {
		hint = fmt.Sprintf(" (did you mean `%s %s`?)", cmd.CommandPath(), strings.Join(near, "` or `"))
	}
	return fmt.Errorf("unknown command %.64q for %q%s; see `%[2]s --help`", name, cmd.CommandPath(), hint)
}
