package main

import (
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"kingbus/cmd/kingbus/internal/cli"
)

func manCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "man DIR",
		Short:   "Write the manual pages into a directory, for packages",
		Example: "  kingbus man /usr/local/share/man/man1",
		Args:    cobra.ExactArgs(1),
		Hidden:  true,
		RunE: func(cmd *cobra.Command, args []string) error {
			root := cmd.Root()
			root.Long += "\n\n" + aboutCommands + "\n" + cli.ExitCodes
			toMarkdown(root)
			if err := doc.GenManTree(root, &doc.GenManHeader{Source: "kingbus " + version}, args[0]); err != nil {
				return cli.WithCode(cli.ExitFailed, err)
			}
			return nil
		},
	}
}

// toMarkdown converts the texts of a command and of those below it, because cobra's generator reads Markdown.
func toMarkdown(cmd *cobra.Command) {
	cmd.DisableAutoGenTag = true
	cmd.Hidden = cmd.Hidden || cmd.Name() == "completion" // its texts are those of cobra
	cmd.Long = strings.TrimSpace(helpMarkdown(cmd.Long, escapeMarkdown))
	cmd.Flags().VisitAll(func(f *pflag.Flag) { f.Usage = escapeMarkdown(f.Usage) })
	for _, sub := range cmd.Commands() {
		toMarkdown(sub)
	}
}

var (
	indentedLines = regexp.MustCompile(`(?m)(^  .*\n?)+`)
	codeOrMarkup  = regexp.MustCompile("`[^`]+`|" + `[*_<\\]`)
)

// helpMarkdown converts a help text. Its indented lines become blocks of code, and inline converts the others.
func helpMarkdown(text string, inline func(string) string) string {
	var parts []string
	blocks := indentedLines.FindAllString(text, -1)
	for i, prose := range indentedLines.Split(text, -1) {
		if prose = strings.TrimSpace(prose); prose != "" {
			parts = append(parts, inline(prose))
		}
		if i < len(blocks) {
			code := strings.ReplaceAll("\n"+strings.TrimRight(blocks[i], "\n"), "\n  ", "\n")
			parts = append(parts, "```"+code+"\n```")
		}
	}
	return strings.Join(parts, "\n\n") + "\n"
}

// escapeMarkdown escapes what would be markup, except in backquotes.
func escapeMarkdown(text string) string {
	return codeOrMarkup.ReplaceAllStringFunc(text, func(word string) string {
		if word[0] == '`' {
			return word
		}
		return `\` + word
	})
}
