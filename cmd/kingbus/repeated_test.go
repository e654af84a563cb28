package main

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/test/kit/launch"
)

// parsed returns the command of a line after the checks of its flags. It does not run the command.
func parsed(t *testing.T, line string) (*cobra.Command, error) {
	t.Helper()
	args := strings.Fields(line)
	root := rootCommand(cli.Process{Stdout: io.Discard, Stderr: io.Discard}.ForRun(args))
	cmd, _, err := root.Find(args)
	if err != nil {
		t.Fatal(err)
	}
	cmd.RunE = func(*cobra.Command, []string) error { return nil }
	root.SetArgs(args)
	return cmd, root.ExecuteContext(t.Context())
}

// TestRepeatedFlags: no command drops a value. A list adds up, and another flag takes only one value.
func TestRepeatedFlags(t *testing.T) {
	const refused = "refused"
	for _, c := range []struct{ line, flag, want string }{
		{"init --primary-networks 10.0.1.0/24 --primary-networks=all", "primary-networks", "10.0.1.0/24,all"},
		{"serve --archive-recipient a --archive-recipient b,c --archive-recipient a", "archive-recipient", "a,b,c"},
		{"backup schedule --archive-recipient a --archive-recipient b", "archive-recipient", "a,b"},
		{"undo --table a --table b", "table", "[a,b]"},
		{"switchover db2 --despite rows_differ --despite migration", "despite", "rows_differ,migration"},
		{"server prepare db1 --priority a=1 --priority b=2", "priority", ""},
		{"serve --data-dir a --data-dir=a", "data-dir", "a"},
		{"status --json --json=true", "json", "true"},
		{"serve --data-dir a --data-dir " + secret, "data-dir", refused},
		{"binlog search --statement a --statement b", "statement", refused},
		{"--instance a status --instance b", "instance", refused},
		{"status --json --json=false", "json", refused},
		{"source change --ssl-ca a --source-tls-ca b", "ssl-ca", refused},
	} {
		switch cmd, err := parsed(t, c.line); {
		case c.want != refused && (err != nil || cmd.Flag(c.flag).Value.String() != c.want):
			t.Errorf("%s: got %q, %v", c.line, cmd.Flag(c.flag).Value, err)
		case c.want == refused && (err == nil || cli.ExitCode(err) != cli.ExitUsage ||
			!strings.Contains(err.Error(), "--"+c.flag+" is given twice") || strings.Contains(err.Error(), secret)):
			t.Errorf("%s: got %v", c.line, err)
		}
	}

	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			twice := []string{"--" + f.Name + "=a", "--" + f.Name + "=b"}
			if _, isList := f.Value.(pflag.SliceValue); isList && !slices.Equal(launch.Override(twice), twice) {
				t.Errorf("%s: add --%s to the lists of launch.Override", cmd.CommandPath(), f.Name)
			}
		})
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(rootCommand(cli.Process{}))
}

// TestUnitsCanBeOverridden: the variable at the end of a unit's command can override each flag before it.
func TestUnitsCanBeOverridden(t *testing.T) {
	lines := []string{"backup create --password-file a --resume-within 12h"} // of backup.env and of the chart
	units, _ := filepath.Glob("../../packaging/*.service")
	for _, unit := range units {
		text, err := os.ReadFile(unit)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`(?m)^Exec\w+=\S+/kingbus (.*) \$\w+$`).FindAllSubmatch(text, -1) {
			lines = append(lines, string(m[1]))
		}
	}
	if len(lines) < 5 {
		t.Fatalf("found only %q", lines)
	}
	for _, line := range lines {
		for _, m := range regexp.MustCompile(`--(\S+)`).FindAllStringSubmatch(line, -1) {
			cmd, err := parsed(t, line+" "+m[0]+" 7s")
			if got := cmd.Flag(m[1]).Value.String(); err != nil || got != "7s" {
				t.Errorf("%s with another %s: got %s, %v", line, m[0], got, err)
			}
		}
	}
}
