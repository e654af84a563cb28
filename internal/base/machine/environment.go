package machine

import (
	"fmt"
	"regexp"
	"strings"
)

// Variable is an assignment in a file for systemd's EnvironmentFile: see systemd.exec(5).
type Variable struct {
	Name, Value string
	// Start and End are its offsets in the file. The line break is not a part of it.
	Start, End int
}

const (
	// Quotes count only at the start of a value, or after other quotes. A missing closing quote ends with the file.
	quoted   = `[ \t]*(?:'([^']*)(?:'|\z)|"((?:[^"\\]|\\.)*)(?:"|\\?\z))`
	unquoted = `(?:[^\\\r\n]|\\.)*`
)

var (
	entryRE   = regexp.MustCompile(`(?s)([^\s#;=][^=\r\n]*)=((?:` + quoted + `)*` + unquoted + `)|\S[^\r\n]*`)
	quotedRE  = regexp.MustCompile(`(?s)^` + quoted)
	escapeRE  = regexp.MustCompile(`(?s)\\[\r\n]|\\(.)|[ \t]+$`)
	nameRE    = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	unescaper = strings.NewReplacer(`\\`, `\`, `\"`, `"`, "\\`", "`", `\$`, `$`, "\\\n", "")
	escaper   = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "`", "\\`", `$`, `\$`)
)

// Variables returns the assignments of a file in their order. Like systemd, it skips all other lines, and the last
// assignment of a name is the one that counts.
func Variables(text string) (all []Variable) {
	for _, m := range entryRE.FindAllStringSubmatchIndex(text, -1) {
		if m[2] < 0 {
			continue
		}
		if name := strings.TrimRight(text[m[2]:m[3]], " \t"); nameRE.MatchString(name) {
			all = append(all, Variable{name, unquote(text[m[4]:m[5]]), m[0], m[1]})
		}
	}
	return all
}

var (
	exportRE = regexp.MustCompile(`^export[ \t]+`)
	// plainValueRE matches the values that a shell and systemd read alike: one word, or one pair of quotes, in which
	// the shell expands nothing.
	plainValueRE = regexp.MustCompile(`(?s)^(?:[^\s'"\\$;&|<>()\x60]*|'[^']*'|"(?:[^"\\$\x60]|\\.)*")[ \t]*$`)
)

// TypedVariables is Variables for a file that a person has written, perhaps for a shell. It accepts a leading
// `export`. It refuses a line that systemd would skip, or would read differently from a shell. An error quotes no
// text, which may be a secret.
func TypedVariables(text string) (all []Variable, _ error) {
	for _, m := range entryRE.FindAllStringSubmatchIndex(text, -1) {
		if c := text[m[0]]; c == '#' || c == ';' {
			continue
		}
		line := func() int { return 1 + strings.Count(text[:m[0]], "\n") }
		if m[2] < 0 || !nameRE.MatchString(exportRE.ReplaceAllString(text[m[2]:m[3]], "")) {
			return nil, fmt.Errorf("line %d is no assignment: write NAME=VALUE, or begin a comment with #", line())
		}
		if !plainValueRE.MatchString(text[m[4]:m[5]]) {
			return nil, fmt.Errorf("the value in line %d is ambiguous: put it in single quotes, and give a comment "+
				"its own line", line())
		}
		name := exportRE.ReplaceAllString(text[m[2]:m[3]], "")
		all = append(all, Variable{name, unquote(text[m[4]:m[5]]), m[0], m[1]})
	}
	return all, nil
}

func unquote(text string) string {
	var value strings.Builder
	for m := quotedRE.FindStringSubmatch(text); m != nil; m = quotedRE.FindStringSubmatch(text) {
		value.WriteString(m[1] + unescaper.Replace(m[2]))
		text = text[len(m[0]):]
	}
	return value.String() + escapeRE.ReplaceAllString(strings.TrimLeft(text, " \t"), "$1")
}

// Assignment returns the text that sets a variable, without a line break. A shell reads it as systemd does.
func Assignment(name, value string) string { return name + `="` + escaper.Replace(value) + `"` }
