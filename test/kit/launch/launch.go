// Package launch sets kingbus nodes up and starts them, for the tests, the demo and the benchmark. A started
// node is a [child.Process], which stops, kills and pauses it.
package launch

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"kingbus/test/kit/child"
)

// Command returns a command that runs a kingbus binary. Its environment lacks the settings that the user has
// for another kingbus. Later flags override earlier ones: see Override.
func Command(ctx context.Context, binary string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, binary, Override(args)...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, "KINGBUS_") && !strings.HasPrefix(variable, "KINGBUS_TEST_")
	})
	cmd.Env = append(cmd.Env, "KINGBUS_TEST_MYSQL_ROOT="+os.DevNull) // hides this machine's option files and sockets
	return cmd
}

// Output runs a command with standard input, and returns its standard output. An error has all of its output.
func Output(cmd *exec.Cmd, input string) (string, error) {
	var out, messages strings.Builder
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &out, &messages
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%s: %w: %s%s", cmd, err, &messages, &out)
	}
	return out.String(), nil
}

// Node describes the process of a node.
type Node struct {
	Binary  string
	Args    []string
	Log     string   // the file to which its output is appended
	Env     []string // more variables
	Through []string // see child.Through
}

// Start starts the process. It does not wait until the node is ready.
func Start(n Node) (*child.Process, error) {
	log, err := os.OpenFile(n.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }() // the process has its own descriptor
	cmd := child.Through(n.Through, Command(context.Background(), n.Binary, n.Args...))
	cmd.Env = append(cmd.Env, n.Env...)
	cmd.Stdout, cmd.Stderr = log, log
	return child.Start(cmd)
}

// Tail returns the last n lines of a log, or the reason why it cannot be read.
func Tail(log string, n int) string {
	text, err := os.ReadFile(log)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}

// PlainArchive returns the variable that lets a node with these arguments write an archive without a key, or nil if
// the node does not need it.
func PlainArchive(args []string) []string {
	has := func(flag string) bool {
		return slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg+"=", flag+"=") })
	}
	if !has("--archive") || has("--archive-identity-file") || has("--archive-recipient") {
		return nil
	}
	return []string{"KINGBUS_ARCHIVE_UNENCRYPTED=true"}
}
