package demo

import (
	"crypto/rand"
	"os"
	"strings"

	"kingbus/test/kit/child"
)

// passwordFile has the password of all accounts.
const passwordFile = "password"

// folder is the demo's temporary folder, with the data of kingbus, passwords, logs and scripts.
type folder struct{ *child.Folder }

// newPassword makes a random password, and writes it into passwordFile, which only this user can
// read.
func (f folder) newPassword() (string, error) {
	password := rand.Text()
	return password, os.WriteFile(f.File(passwordFile), []byte(password+"\n"), 0o600)
}

// script writes a shell script that runs a command, followed by the arguments of the script. before
// is shell code that runs first.
func (f folder) script(name, before string, command []string) error {
	quoted := make([]string, len(command))
	for i, arg := range command {
		quoted[i] = "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
	}
	text := "#!/bin/sh\n" + before + "exec " + strings.Join(quoted, " ") + ` "$@"` + "\n"
	return child.WriteScript(f.File(name), text, 0o700)
}
