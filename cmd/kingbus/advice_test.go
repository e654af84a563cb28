package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/cmd/kingbus/internal/setup"
	"kingbus/internal/settings/variable"
	"kingbus/test/kit/need"
)

// unknownPart stands for a part of a text that only the running program knows.
const unknownPart = "\x00"

var (
	formatVerb   = regexp.MustCompile(`%(\[\d\])?[-+.\d]*[sdvq]`)
	quotedAdvice = regexp.MustCompile("`kingbus ([^`]+)`")
	remotePipe   = regexp.MustCompile(` \| ssh \S+ kingbus `)
)

// textOf returns the text of a string expression.
func textOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BinaryExpr:
		return textOf(e.X) + textOf(e.Y)
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil {
			return formatVerb.ReplaceAllString(text, unknownPart)
		}
	}
	return unknownPart
}

// commandsIn returns the commands that the texts of a file advise, without "kingbus".
func commandsIn(file *ast.File) (commands []string) {
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.KeyValueExpr:
			key, _ := n.Key.(*ast.Ident)
			if command, ours := strings.CutPrefix(textOf(n.Value), "kingbus "); ours && key.String() == "Command" {
				commands = append(commands, command)
			}
		case *ast.BinaryExpr, *ast.BasicLit:
			for _, found := range quotedAdvice.FindAllStringSubmatch(textOf(n.(ast.Expr)), -1) {
				commands = append(commands, remotePipe.Split(found[1], -1)...)
			}
			return false
		}
		return true
	})
	return commands
}

// TestAdvice gives each command in the texts of the program to the parser of the command line. A text may
// name a command without its arguments, except in the verdict and in the check, whose commands are copied.
func TestAdvice(t *testing.T) {
	need.NoRace(t)
	count, root := 0, rootCommand(cli.Process{}) // to create the commands for each text would take most of the time
	visit := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, command := range commandsIn(file) {
			count++
			if why := faultOf(root, command, file.Name.Name == "verdict" || file.Name.Name == "check"); why != "" {
				t.Errorf("%s: kingbus %q: %s", path, command, why)
			}
		}
		return nil
	}
	for _, dir := range []string{".", "../../internal"} {
		if err := filepath.WalkDir(dir, visit); err != nil {
			t.Fatal(err)
		}
	}
	if count < 100 {
		t.Errorf("only %d commands were found", count)
	}
}

var (
	shellWord = regexp.MustCompile(`'[^']*'|\S+`)
	// moreFlags matches a flag after which a text can add others.
	moreFlags = regexp.MustCompile(`(--force)` + unknownPart)
)

// faultOf returns why a command would not run, or "". It runs nothing.
func faultOf(root *cobra.Command, command string, complete bool) string {
	words := shellWord.FindAllString(moreFlags.ReplaceAllString(command, "$1 "+unknownPart), -1)
	if command == "checks privileges" || command == "checks locks" { // names in SQL, not advice
		return ""
	}
	cmd, rest, err := root.Find(words)
	if err != nil {
		return err.Error()
	}
	partly := strings.Contains(command, unknownPart)
	cmd.InitDefaultHelpFlag()
	cmd.Flags().VisitAll(func(f *pflag.Flag) { f.Changed = false }) // an earlier text may have set it
	err = cmd.ParseFlags(rest)
	args := cmd.Flags().Args()
	switch {
	case err != nil && partly && strings.Contains(err.Error(), "invalid argument"):
		return ""
	case err != nil && !complete && strings.Contains(err.Error(), "needs an argument"):
		return ""
	case err != nil:
		return err.Error()
	case cmd.Flags().Changed("help"):
		return ""
	case cmd.HasSubCommands() && len(args) > 0 && !strings.Contains(args[0], unknownPart):
		return "no such command"
	case cmd.CommandPath() == "kingbus restore" && strings.Contains(command, " --archive"):
		return "it needs into, table or replay"
	case cmd.Name() == "purge" && !cmd.Flags().Changed("to") && !cmd.Flags().Changed("before"):
		return "it needs --to or --before"
	case cmd.CommandPath() == "kingbus config set" && len(args) > 0:
		return faultOfSettings(args)
	case !partly && (complete || len(args) > 0):
		if err := cmd.ValidateArgs(args); err != nil {
			return err.Error()
		}
	}
	return ""
}

// faultOfSettings returns what is wrong with the arguments of config set, or "".
func faultOfSettings(args []string) string {
	filled := strings.NewReplacer("+N", "+1", "NETWORKS", "10.0.1.0/24") // as the operator does
	for _, arg := range args {
		name, value, _ := strings.Cut(arg, "=")
		if strings.Contains(name, unknownPart) {
			continue
		}
		d, known := variable.Lookup(name)
		if !known || name != d.Setting.Key {
			return "it is not the name that works everywhere"
		}
		if _, _, err := setup.Assignments([]string{filled.Replace(arg)}); err != nil &&
			!strings.Contains(value, unknownPart) {
			return err.Error()
		}
	}
	return ""
}
