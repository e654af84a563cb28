package setup

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/node"
	"kingbus/test/kit/need"
)

// TestCommandFlags: the commands in the console get the flags that select the node, and no others.
func TestCommandFlags(t *testing.T) {
	need.NoRace(t)
	dir := t.TempDir()
	t.Chdir(dir)
	p := cli.Process{Settings: "/etc/kingbus/kingbus.yaml"}
	for given, want := range map[string]string{
		"--config /etc/kingbus/kingbus.yaml":              "",
		"--config /etc/kingbus/shop.yaml --retain-age 1d": "--config /etc/kingbus/shop.yaml",
		"--instance shop": "--instance shop",
		"--data-dir data --admin-listen 127.0.0.1:1": "--admin-listen 127.0.0.1:1 --data-dir " + dir + "/data",
	} {
		cmd := serveCommand(p)
		cli.AddInstanceFlag(cmd, p)
		if err := cmd.ParseFlags(strings.Fields(given)); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(commandFlags(cmd, p), " "); got != want {
			t.Errorf("serve %s: the flags are %q, want %q", given, got, want)
		}
	}
}

func TestNodeExit(t *testing.T) {
	need.NoRace(t)
	for kind, want := range map[error]int{
		node.ErrSettings: cli.ExitUsage, node.ErrRefused: cli.ExitRefused, node.ErrStore: cli.ExitStore,
		node.ErrStopTimeout: cli.ExitKilled, errors.New("another one"): cli.ExitFailed,
	} {
		if got := nodeExit(fmt.Errorf("x: %w", kind)); got != want {
			t.Errorf("%v: exit code %d, want %d", kind, got, want)
		}
	}
}
