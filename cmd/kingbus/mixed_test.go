package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/test/e2e/upgrade"
)

// harmless returns the commands and flags that change nothing in a cluster, by reason. A command
// stands for its flags and the commands below it. A flag stands for that flag of all commands.
func harmless() map[string][]string {
	connection := []string{"--instance", "--config"}
	for _, key := range cli.AskSettings {
		connection = append(connection, "--"+key)
	}
	return map[string][]string{
		"only reads": {
			"archive get", "archive list", "archive verify", "binlog find", "binlog get", "binlog list", "check",
			"binlog search", "config show", "undo",
			"export",
			"events", "finding list", "notify test",
			"health", "instances", "node list", "replica list", "server list", "server surplus", "server rewinds",
			"server options", "slot list", "token list",
			"source connections", "source show", "status", "user list", "user reads-sql", "verify",
		},
		"needs no running node": {
			"archive key", "completion", "config check", "config docs", "help", "inspect", "man", "node secret",
			"recover", "version", "backup", "archive probe",
		},
		"sends only the requests of other commands": {
			"server prepare",
			"server install",
			"server leave",
			"switchover",
			"failover",
		},
		"changes only the memory of one node":   {"console", "replica kill"},
		"is refused while there is a majority":  {"source emergency"},
		"runs a node, which TestUpgrade covers": {"serve"},
		"selects the node to connect to":        connection,
		"needs a cluster from init, new in 0.4.0": {
			"init", "join", "node token", "node certificate", "server change --cluster-ca",
		},
		"restores without a node": {
			"--archive",
			"--archive-end", "--accept-archive-end", "--store-wait",
			"--archive-identity-file",
			"--mysql-listen",
			"--unlogged-gtids", "restore into", "restore table",
		},
		"only lets the command go on": {"restore --despite", "restore replay --despite", "server rejoin --despite"},
		"only verifies a server": {
			"server compare --ssl-ca", "server compare --accept-key", "server rotate-password --accept-key",
			"restore --accept-key", "restore replay --accept-key",
		},
		"only asks systemd":       {"server handover --unit"},
		"changes only the output": {"--help", "--json", "--strict"},
		"only reads, as TestDryRun shows": {
			"config set --dry-run", "config reset --dry-run", "node remove --dry-run", "server remove --dry-run",
			"slot drop --dry-run", "source reset --dry-run", "token revoke --dry-run", "user drop --dry-run",
		},
	}
}

// TestMixedClusterIsComplete: each command and each flag runs in TestMixedCluster, or is harmless.
func TestMixedClusterIsComplete(t *testing.T) {
	root := rootCommand(cli.Process{Stdout: io.Discard, Stderr: io.Discard})
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	nameOf := func(cmd *cobra.Command) string { return strings.TrimPrefix(cmd.CommandPath(), "kingbus ") }
	runs := map[string]bool{}
	for _, change := range upgrade.Changes() {
		cmd, args, err := root.Find(strings.Fields(change.Command))
		if err != nil {
			t.Fatalf("%s: %v", change.Command, err)
		}
		runs[nameOf(cmd)] = true
		for _, arg := range args {
			name, _, _ := strings.Cut(arg, "=")
			runs[nameOf(cmd)+" "+name] = true
		}
	}
	var exempt []string
	for _, names := range harmless() {
		exempt = append(exempt, names...)
	}
	const advice = "add it to Changes in test/e2e/upgrade, or to harmless with a reason"
	for todo := root.Commands(); len(todo) > 0; todo = todo[1:] {
		cmd, name := todo[0], nameOf(todo[0])
		switch {
		case slices.Contains(exempt, name):
		case cmd.HasSubCommands():
			todo = append(slices.Clip(todo), cmd.Commands()...)
		case !runs[name]:
			t.Errorf("TestMixedCluster does not run `kingbus %s`: %s", name, advice)
		default:
			cmd.Flags().VisitAll(func(f *pflag.Flag) {
				full := name + " --" + f.Name
				if !runs[full] && !slices.Contains(exempt, full) && !slices.Contains(exempt, "--"+f.Name) {
					t.Errorf("TestMixedCluster does not run `kingbus %s --%s`: %s", name, f.Name, advice)
				}
			})
		}
	}
}
