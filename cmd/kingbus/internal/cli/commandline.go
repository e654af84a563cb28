package cli

import (
	"regexp"
	"slices"
	"strings"

	"kingbus/internal/base/input"
)

// Pin makes printed commands use other arguments instead of a flag whose meaning changes with time, like --to 2h.
func (p Process) Pin(flag string, instead ...string) {
	if p.printed != nil {
		*p.printed = withFlags(withoutFlag(*p.printed, flag, true), instead)
	}
}

// CommandLine returns the user's command for the shell, with its pins and with further flags.
func (p Process) CommandLine(more ...string) string {
	var args []string
	if p.printed != nil {
		args = *p.printed
	}
	return CommandLine(withFlags(args, more))
}

// CommandLine returns a command for the shell. No flag takes a secret, but people may write a login into a URL.
func CommandLine(args []string) string {
	words := []string{"kingbus"}
	for _, word := range args {
		words = append(words, input.Shell(urlLogin.ReplaceAllString(word, "://")))
	}
	return strings.Join(words, " ")
}

var urlLogin = regexp.MustCompile(`://[^/?]*@`)

// withFlags adds flags to a command line. Except for --despite, they replace those of the same name, because kingbus
// refuses two values.
func withFlags(args, more []string) []string {
	for i, word := range more {
		if name, is := strings.CutPrefix(word, "--"); is && name != "despite" {
			args = withoutFlag(args, name, i+1 < len(more) && !strings.HasPrefix(more[i+1], "--"))
		}
	}
	end := slices.Index(args, "--")
	if end < 0 {
		end = len(args)
	}
	return slices.Concat(args[:end], more, args[end:])
}

// withoutFlag removes a flag, and its value if it needs one.
func withoutFlag(args []string, name string, needsValue bool) (rest []string) {
	for i := 0; i < len(args); i++ {
		switch {
		case args[i] == "--":
			return append(rest, args[i:]...)
		case args[i] == "--"+name && needsValue:
			i++
		case args[i] != "--"+name && !strings.HasPrefix(args[i], "--"+name+"="):
			rest = append(rest, args[i])
		}
	}
	return rest
}
