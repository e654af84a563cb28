package operate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/admin/enroll"
	"kingbus/internal/base/input"
	"kingbus/internal/base/textfile"
)

func nodeTokenCommand(p cli.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "token",
		Short: "Create a token with which one machine can join the cluster",
		Long: `Create a token for ` + "`kingbus join`" + `, and print it. It works once, at any node of this cluster.

Keep it as secret as a password: until it is used or has expired, it gives all secrets
of the nodes to its owner.`,
		Example: `  kingbus node token
  kingbus node token --valid-for 10m | ssh k2 kingbus join k1`,
		Args: cobra.NoArgs,
	}
	cmd.AddCommand(tokenListCommand(p), tokenRevokeCommand(p))
	validFor := cmd.Flags().String("valid-for", "1h", "`DURATION` after which the token expires, at most 7d")
	out := cli.JSONFlag(cmd, p)
	return cli.Asking(p, cmd, nil, func(ctx context.Context, c *cli.Client, _ []string) error {
		lifetime, err := input.Duration(*validFor)
		if err == nil && (lifetime < time.Second || lifetime > enroll.MaxLifetime) {
			err = errors.New("it must be from 1s to 7d")
		}
		if err != nil {
			return cli.UsageError("--valid-for: %w", err)
		}
		token, err := api.OpCreateJoinToken.Call(ctx, c.Client, api.NewJoinToken{Seconds: uint32(lifetime.Seconds())})
		if err != nil {
			return err
		}
		fmt.Fprintf(p.Stderr, "This token works once, until %s. On the new machine, give it to `%s`.\n",
			token.Expires.Format(time.RFC3339), cli.Printable(cli.JoinLine(token.Address)))
		fmt.Fprintf(p.Stderr, "To revoke it, run `kingbus node token revoke %s`.\n", cli.Printable(token.ID))
		return out.Result(token, cli.Printable(token.Token))
	})
}

// ReadJoinToken reads and checks a token.
func ReadJoinToken(p cli.Process, file string) (enroll.Token, error) {
	text, err := readTokenText(p, file)
	if err != nil {
		return enroll.Token{}, cli.WithCode(cli.ExitUsage, err)
	}
	token, err := enroll.ParseToken(textfile.Trim(text))
	if err != nil {
		return token, cli.UsageError("%w; give the whole line that `kingbus node token` prints on a node", err)
	}
	return token, nil
}

// readTokenText returns the text of a token from a file, the standard input or the terminal.
func readTokenText(p cli.Process, file string) (string, error) {
	from, name := p.Stdin, cli.StdinName
	if file != "" && file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return "", err
		}
		defer func() { _ = f.Close() }() // the file was only read
		from, name = f, file
	}
	if f, ok := from.(*os.File); ok && cli.IsTerminal(f) {
		fmt.Fprint(p.Stderr, "Token, from `kingbus node token` on a node: ")
		defer fmt.Fprintln(p.Stderr)
		b, err := term.ReadPassword(int(f.Fd()))
		return string(b), err
	}
	return textfile.ReadAll(from, name, textfile.MaxSize)
}
