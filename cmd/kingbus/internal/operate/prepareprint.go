package operate

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/setup/install"
	"kingbus/internal/setup/prepare"
)

func stepTitle(step prepare.Step) string {
	if step.Server == "" {
		return cli.Printable(step.What)
	}
	return cli.Printable(step.Server + ": " + step.What)
}

func writeWarnings(out io.Writer, plan *prepare.Plan) {
	for _, warning := range plan.Warnings {
		fmt.Fprintln(out, "warning: "+cli.Printable(warning))
	}
}

// writePlan shows the steps before their confirmation.
func writePlan(out io.Writer, plan *prepare.Plan) {
	fmt.Fprintf(out, "The source is %s. These steps are missing:\n", cli.Printable(plan.Source))
	for i, step := range plan.Steps {
		fmt.Fprintf(out, "%2d. %s\n", i+1, stepTitle(step))
		for _, statement := range step.SQL {
			fmt.Fprintf(out, "      %s;\n", cli.Printable(statement))
		}
	}
	writeWarnings(out, plan)
}

// planSQL returns the steps as SQL. All other text is in comments.
func planSQL(plan *prepare.Plan) string {
	var b strings.Builder
	b.WriteString("-- Run the steps in this order, each on the server that it names.\n")
	for _, warning := range plan.Warnings {
		fmt.Fprintf(&b, "-- warning: %s\n", cli.Printable(warning))
	}
	for i, step := range plan.Steps {
		fmt.Fprintf(&b, "\n-- %d. %s\n", i+1, stepTitle(step))
		if len(step.SQL) > 0 {
			fmt.Fprintf(&b, "-- on %s\n%s;\n", cli.Printable(step.Address), strings.Join(step.SQL, ";\n"))
		}
		for _, command := range step.Commands {
			fmt.Fprintf(&b, "-- on a node: %s\n", cli.Printable(command))
		}
	}
	for _, line := range append(leftLines(plan), configLines(plan)...) {
		b.WriteString(strings.TrimSpace("-- "+line) + "\n")
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// preparedText returns the result of the command.
func preparedText(plan *prepare.Plan) string {
	result := "The servers are prepared."
	switch {
	case len(plan.Left) > 0:
		result = "The command has done what it can."
	case len(plan.Steps) == 0:
		result = "The servers were prepared already."
	}
	lines := append([]string{result + " The source is " + cli.Printable(plan.Source) + "."}, leftLines(plan)...)
	return strings.TrimSpace(strings.Join(append(configLines(plan), lines...), "\n"))
}

// configLines shows the settings that were made with SQL, between empty lines.
func configLines(plan *prepare.Plan) []string {
	return configUnder("These settings were made with SQL. If a tool manages my.cnf, add them there:", plan)
}

func configUnder(heading string, plan *prepare.Plan) []string {
	if len(plan.Config) == 0 {
		return nil
	}
	lines := []string{"", heading}
	for _, config := range plan.Config {
		lines = append(lines, "  # "+cli.Printable(config.Server), "  [mysqld]")
		for _, line := range config.Lines {
			lines = append(lines, "  "+cli.Printable(line))
		}
	}
	return append(lines, "")
}

// leftLines describes what operators have to do: for each server its lacks, and then all lines for
// its configuration.
func leftLines(plan *prepare.Plan) (lines []string) {
	var config []string
	restart := false
	for i, l := range plan.Left {
		if i == 0 || plan.Left[i-1].Server != l.Server {
			lines = append(lines, "", "Left to do at "+cli.Printable(l.Server)+":")
		}
		lines = append(lines, "  - "+cli.Printable(l.Text))
		for _, statement := range l.SQL {
			lines = append(lines, "      "+cli.Printable(statement)+";")
		}
		if l.Command != "" {
			lines = append(lines, "      "+cli.Printable(l.Command))
		}
		if l.Next != "" {
			lines = append(lines, "      "+cli.Printable(l.Next))
		}
		for _, line := range l.Config {
			if !slices.Contains(config, line) {
				config = append(config, line)
			}
		}
		restart = restart || l.Restart
		if last := i+1 == len(plan.Left) || plan.Left[i+1].Server != l.Server; last && len(config) > 0 {
			heading := "  Add these lines to its configuration:"
			if restart {
				heading = "  Add these lines to its configuration, and restart it:"
			}
			lines = append(lines, heading, "      [mysqld]")
			for _, line := range config {
				lines = append(lines, "      "+line)
			}
			if install.Adds(config) {
				lines = append(lines, "  On its machine, `sudo kingbus server install --restart` does that for you.")
			}
			config, restart = nil, false
		}
	}
	return lines
}
