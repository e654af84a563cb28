package main

import (
	"fmt"
	"strings"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/admin/api"
	"kingbus/internal/recovery/undo"
)

// printAdvice prints the way on of a failure. If that is to add flags, the whole command precedes the other ways.
func printAdvice(p cli.Process, f api.Failure) {
	w := p.Stderr
	first, others := f.Advice(), ""
	if before, after, found := strings.Cut(first, "add "+f.Flags+". "); found && f.Flags != "" {
		first, others = before+"add "+f.Flags, after
	}
	fmt.Fprintf(w, "what to do: %s\n", cli.Printable(first))
	if f.Flags != "" {
		fmt.Fprintf(w, "  %s\n", p.CommandLine(strings.Fields(f.Flags)...))
	}
	if others != "" {
		fmt.Fprintln(w, cli.Printable(others))
	}
	if strings.Contains(others, "add "+undo.IncludeLater+" instead") {
		fmt.Fprintf(w, "With the later changes:\n  %s\n", p.CommandLine(undo.IncludeLater))
	}
}
