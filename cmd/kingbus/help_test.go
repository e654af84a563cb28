package main

import (
	"bytes"
	"io"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"kingbus/cmd/kingbus/internal/cli"
)

// commands returns the root command and all of kingbus's own subcommands.
func commands(t *testing.T) (all []*cobra.Command) {
	t.Helper()
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		all = append(all, cmd)
		for _, c := range cmd.Commands() {
			walk(c)
		}
	}
	walk(rootCommand(cli.Process{Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: io.Discard}))
	if len(all) < 30 {
		t.Fatalf("only %d commands", len(all))
	}
	return all
}

// TestEveryHelp: the help of every command has an example, and its commands and flags exist.
func TestEveryHelp(t *testing.T) {
	for _, cmd := range commands(t) {
		var out bytes.Buffer
		root := cmd.Root()
		root.SetOut(&out)
		root.SetArgs(append(strings.Fields(cmd.CommandPath())[1:], "--help"))
		if err := root.Execute(); err != nil {
			t.Errorf("%s --help: %v", cmd.CommandPath(), err)
		}
		if !strings.Contains(out.String(), "Examples:") || cmd.Short == "" || strings.HasSuffix(cmd.Short, ".") {
			t.Errorf("%s --help: %s", cmd.CommandPath(), out.String())
		}
		example := strings.ReplaceAll(cmd.Example, "\\\n", "")
		if !strings.Contains(example, cmd.CommandPath()) {
			t.Errorf("%s has an example of another command: %s", cmd.CommandPath(), example)
		}
		for line := range strings.Lines(example) {
			line, _, _ = strings.Cut(line, "#")
			line, _, _ = strings.Cut(line, "|")
			line, _, _ = strings.Cut(line, " > ")
			words := strings.Fields(line)
			if len(words) == 0 || words[0] != "kingbus" {
				continue
			}
			for i, w := range words {
				words[i] = strings.Trim(w, `"`)
			}
			of, rest, err := root.Find(words[1:])
			if err != nil || of == root || !of.Runnable() {
				t.Errorf("an example of %s: %s: %v", cmd.CommandPath(), line, err)
				continue
			}
			if err := of.ParseFlags(rest); err != nil {
				t.Errorf("an example of %s: %s: %v", cmd.CommandPath(), line, err)
			} else if err := of.ValidateArgs(of.Flags().Args()); err != nil {
				t.Errorf("an example of %s: %s: %v", cmd.CommandPath(), line, err)
			}
		}
	}
}

// TestEveryCommandHasJSON: the root help promises --json.
func TestEveryCommandHasJSON(t *testing.T) {
	for _, cmd := range commands(t) {
		if !cmd.HasSubCommands() && !cmd.Hidden && cmd.Flags().Lookup("json") == nil {
			t.Errorf("%s has no --json: add it with cli.JSONFlag", cmd.CommandPath())
		}
	}
}

// TestHelpIsShort: no line of flags is longer than a wide terminal, and only `serve` has the texts of
// a node's settings.
func TestHelpIsShort(t *testing.T) {
	for _, cmd := range commands(t) {
		_, flags, _ := strings.Cut(cmd.UsageString(), "\nFlags:\n")
		for line := range strings.Lines(flags) {
			if utf8.RuneCountInString(line) > 121 {
				t.Errorf("%s has a long line: %s", cmd.CommandPath(), line)
			}
		}
		if cmd.Flags().Lookup("admin") != nil && strings.Contains(flags, "[$KINGBUS_ADMIN") {
			t.Errorf("%s has the texts of serve:\n%s", cmd.CommandPath(), flags)
		}
	}
}

// TestFlagSuggestions: an unknown flag gets the name that this command has for it.
func TestFlagSuggestions(t *testing.T) {
	for line, want := range map[string]string{
		"status --jsno":                          "did you mean --json?",
		"server add a b --tls-ca=x":              "did you mean --ssl-ca?",
		"serve --source-ssl-ca=x":                "did you mean --source-tls-ca?",
		"serve --binlog_expire_logs_seconds=1":   "did you mean --retain-age?",
		"source change --source-zstd-level=high": `"--zstd-level"`,
		"source failover db2 --to db3":           "name one server",
		"failover db2 --to db3":                  "name one server",
		"switchover --admin 127.0.0.1:1":         "name the new source",
		"switchover db2 --to db3":                "name one server",
		"source switchover db2 --to db3":         "name one server",
	} {
		if r := call(t, nil, strings.Fields(line)...); r.code != cli.ExitUsage || !strings.Contains(r.stderr, want) {
			t.Errorf("%s: %+v, want %q", line, r, want)
		}
	}
}

// TestRootHelp: the help lists all commands and all exit codes.
func TestRootHelp(t *testing.T) {
	r := call(t, nil, "--help")
	for _, want := range []string{"serve", "status", "source", "replica", "node", "binlog", "user", "config", "verify",
		"export", "inspect", "recover", "version", "completion", "switchover", "failover"} {
		if !strings.Contains(r.stdout, "\n  "+want+" ") {
			t.Errorf("no %s in\n%s", want, r.stdout)
		}
	}
	for _, code := range []int{0, cli.ExitFailed, cli.ExitUsage, cli.ExitStore, cli.ExitDamage, cli.ExitKilled,
		cli.ExitRefused} {
		if !strings.Contains(r.stdout, "\n  "+string(rune('0'+code))+"  ") {
			t.Errorf("no exit code %d in\n%s", code, r.stdout)
		}
	}
}

// TestRootHelpGroups: each command that works with a node or its data is in a group, and the first
// group sets a node up.
func TestRootHelpGroups(t *testing.T) {
	for _, cmd := range commands(t)[0].Commands() {
		if cmd.GroupID == "" && !cmd.Hidden && cmd.Name() != "version" {
			t.Errorf("%s is in no group: add it to Commands of its package", cmd.Name())
		}
	}
	help := call(t, nil, "--help").stdout
	order := regexp.MustCompile(`(?s)\nExamples:\n  kingbus init .*\nSet up:\n.*  serve .*\nMonitor:\n  status .*` +
		`\nAdditional Commands:\n  version .*\nExit codes:\n`)
	if !order.MatchString(help) {
		t.Errorf("the help has another order:\n%s", help)
	}
}
