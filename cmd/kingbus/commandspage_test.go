package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/settings/config"
)

var updateCommands = flag.Bool("update-commands", false, "generate docs/commands.md (make docs)")

// commonFrom is the number of commands from which the page describes their flag only once.
const commonFrom = 20

// secondNames are left out of the page, which has these commands under their first names.
var secondNames = []string{"kingbus source switch", "kingbus source failover"}

const flagsHead = "\n| flag | meaning |\n| --- | --- |\n"

// TestCommandsPage: docs/commands.md has each command with its flags.
func TestCommandsPage(t *testing.T) {
	const file = "../../docs/commands.md"
	page := commandsPage(rootCommand(cli.Process{Stdout: io.Discard, Stderr: io.Discard}))
	if *updateCommands {
		if err := os.WriteFile(file, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if string(read(t, file)) != page {
		t.Error("docs/commands.md is out of date: run `make docs`")
	}
}

func commandsPage(root *cobra.Command) string {
	var b strings.Builder
	b.WriteString("# Commands\n\n`make docs` generates this page from the help. " +
		"[Scripts and stability](stability.md) has what all commands share.\n\n" +
		"| command | what it does |\n| --- | --- |\n")
	all, uses := documentedBelow(root), map[string]int{}
	var common []string
	for _, cmd := range all {
		path := cmd.CommandPath()
		fmt.Fprintf(&b, "| [`%s`](#%s) | %s |\n", path, strings.ReplaceAll(path, " ", "-"), inlineMarkdown(cmd.Short))
		for _, f := range shownFlags(cmd) {
			row := flagRow(f)
			uses[row]++
			if uses[row] == commonFrom {
				common = append(common, row)
			}
		}
	}
	slices.Sort(common)
	b.WriteString("\n## Exit codes\n\n" + helpMarkdown(cli.ExitCodeList, inlineMarkdown))
	b.WriteString("\n## Common flags\n\n" + helpMarkdown(aboutCommands, inlineMarkdown))
	b.WriteString(flagsHead + strings.Join(common, ""))
	for _, cmd := range all {
		writeCommandSection(&b, cmd, common)
	}
	return b.String()
}

// documentedBelow includes the groups, because some of them also run by themselves.
func documentedBelow(cmd *cobra.Command) (all []*cobra.Command) {
	for _, sub := range cmd.Commands() {
		if documented(sub) && !slices.Contains(secondNames, sub.CommandPath()) {
			all = append(append(all, sub), documentedBelow(sub)...)
		}
	}
	return all
}

func writeCommandSection(b *strings.Builder, cmd *cobra.Command, common []string) {
	fmt.Fprintf(b, "\n%s %s\n\n", strings.Repeat("#", len(strings.Fields(cmd.CommandPath()))), cmd.CommandPath())
	if use := strings.TrimSuffix(cmd.UseLine(), " [flags]"); use != cmd.CommandPath() {
		fmt.Fprintf(b, "`%s`\n\n", use)
	}
	text := strings.TrimSuffix(cmdText(cmd), cli.ExitCodes) // the page has them once
	b.WriteString(helpMarkdown(text, inlineMarkdown))
	if cmd.Example != "" {
		b.WriteString("\n" + helpMarkdown(cmd.Example, inlineMarkdown))
	}
	if len(cmd.Aliases) > 0 {
		fmt.Fprintf(b, "\nAlso named `%s`.\n", strings.Join(cmd.Aliases, "`, `"))
	}
	var own, shared []string
	for _, f := range shownFlags(cmd) {
		if row := flagRow(f); slices.Contains(common, row) {
			shared = append(shared, "`--"+f.Name+"`")
		} else {
			own = append(own, row)
		}
	}
	if isServe(cmd) {
		b.WriteString("\n[Settings](configuration.md) has the flags for the settings. These are the others:\n")
	}
	if len(own) > 0 {
		b.WriteString(flagsHead + strings.Join(own, ""))
	}
	if len(shared) > 0 {
		fmt.Fprintf(b, "\n[Common flags](#common-flags): %s.\n", strings.Join(shared, ", "))
	}
}

func isServe(cmd *cobra.Command) bool { return cmd.CommandPath() == "kingbus serve" }

// shownFlags leaves out the settings of a node, which have a page of their own.
func shownFlags(cmd *cobra.Command) (all []*pflag.Flag) {
	omitted := map[string]bool{"help": true}
	if isServe(cmd) {
		for _, s := range config.Settings() {
			omitted[s.Key] = true
		}
	}
	for _, set := range []*pflag.FlagSet{cmd.NonInheritedFlags(), cmd.InheritedFlags()} {
		set.VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && !omitted[f.Name] {
				all = append(all, f)
			}
		})
	}
	return all
}

// documented reports whether a command has a section in the page.
func documented(cmd *cobra.Command) bool {
	return cmd.IsAvailableCommand() && cmd.Name() != "help" && cmd.Name() != "completion"
}

func cmdText(cmd *cobra.Command) string {
	if cmd.Long != "" {
		return cmd.Long
	}
	return cmd.Short + "."
}

// flagHelp returns the name of a flag's value, and its text with the default.
func flagHelp(f *pflag.Flag) (value, help string) {
	value, help = pflag.UnquoteUsage(f)
	if f.DefValue != "" && f.DefValue != "false" && f.DefValue != "0" && f.DefValue != "[]" {
		help += " (default " + f.DefValue + ")"
	}
	return value, help
}

func flagRow(f *pflag.Flag) string {
	value, help := flagHelp(f)
	name := strings.TrimSpace("--" + f.Name + " " + value)
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}
	cell := strings.NewReplacer("|", `\|`, "\n", " ").Replace
	return fmt.Sprintf("| `%s` | %s |\n", cell(name), cell(inlineMarkdown(help)))
}

var markdownWord = regexp.MustCompile("`[^`]+`|" + `"kingbus [^"]+"|\B--\w[\w-]*|docs/[\w/-]+\.md(#[\w-]+)?|[*<\\]`)

// inlineMarkdown marks flags and quoted commands as code, links pages, and escapes what would be markup.
func inlineMarkdown(text string) string {
	return markdownWord.ReplaceAllStringFunc(text, func(word string) string {
		switch word[0] {
		case '`':
			return word
		case '-', '"':
			return "`" + strings.Trim(word, `"`) + "`"
		case 'd':
			return "[" + word + "](" + strings.TrimPrefix(word, "docs/") + ")"
		}
		return `\` + word
	})
}
