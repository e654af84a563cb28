package machine

import (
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
