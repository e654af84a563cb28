package docs

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"kingbus/test/kit/need"
)

var (
	// typedSecret matches a password that is typed into a shell, and options that take a secret as an argument.
	typedSecret = regexp.MustCompile(`(?i)\b(source|repl|admin|dba|cdc|manager|reads|restore|state)-secret|` +
		`--password=|MYSQL_PWD=|--from-literal|IDENTIFIED BY '[^$]|--password-file - .*<<<|` +
		`echo [^$|]*\|.*--password-file|echo '[^']*' *> *\S*\.pw|passw(or)?d["']? *[=:] *["']?[a-z][\w-]*["',]*(?m:$)`)
	// writesSecret matches a redirection of a secret into a file.
	writesSecret = regexp.MustCompile(`> *\S*(\.pw|\.key|token|secrets?)\b|` +
		`(--show-secrets|--all-databases|server prepare)[^|\n]* > |(?s:cat >.*\$password)`)
	// sqlLine matches what is typed into the mysql client, which is no shell.
	sqlLine = regexp.MustCompile(`(?m)^ *(mysql>|CHANGE MASTER |CREATE USER .*-secret';$).*`)
)

// exposes returns the part of a block of commands that shows a secret to others, or "".
func exposes(block string) string {
	block = sqlLine.ReplaceAllString(block, "")
	if found := typedSecret.FindString(block); found != "" || strings.Contains(block, "umask 077") {
		return found
	}
	return writesSecret.FindString(block)
}

// TestNoSecretInExamples: no example puts a secret into an argument, a shell's history or a file that others can read.
// docs/commands.md has the examples of the help.
func TestNoSecretInExamples(t *testing.T) {
	need.RaceInSoak(t)
	for path := range pages(t) {
		if strings.HasPrefix(path, "test/") || path == "CHANGELOG.md" {
			continue
		}
		for _, block := range codeBlock.FindAllStringSubmatch(read(t, path), -1) {
			if found := exposes(block[2] + block[3]); found != "" &&
				slices.Contains([]string{"sh", "console", ""}, block[1]) {
				t.Errorf(
					"%s shows a secret: ask for it, and write it with umask 077 or install -m 600: %s",
					path,
					found,
				)
			}
		}
	}
}

func TestExposes(t *testing.T) {
	for block, want := range map[string]bool{
		"kingbus user add u --password-file - <<< 'x'":                      true,
		"echo x | kingbus user add u --password-file -":                     true,
		"mysql --password=x":                                                true,
		"mysql <<END\nCREATE USER u IDENTIFIED BY 'x';\nEND":                true,
		"(umask 077; echo 'x' > u.pw)":                                      true,
		"kingbus server prepare db1 --dry-run > prepare.sql":                true,
		"kingbus node secret > new-secret":                                  true,
		"cat > tool.cnf <<END\npassword=$password\nEND":                     true,
		"install -m 600 /dev/stdin tool.cnf <<END\npassword=x\nEND":         true,
		"install -m 600 /dev/stdin tool.cnf <<END\npassword=$password\nEND": false,
		"mysql --password < undo.sql":                                       false,
	} {
		if got := exposes(block); (got != "") != want {
			t.Errorf("%q: got %q", block, got)
		}
	}
}
