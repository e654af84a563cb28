package cli

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"

	"golang.org/x/term"

	"kingbus/internal/base/input"
	"kingbus/internal/base/textfile"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/health"
)

// BackupUser is the default name of the account that copies a server.
const BackupUser = health.BackupUser

// ParseServer returns a copy of login for [NAME=]HOST[:PORT].
func ParseServer(arg string, login mysqlctl.Server) (s mysqlctl.Server, err error) {
	s = login
	if name, address, named := strings.Cut(arg, "="); named && !input.HasLogin(name) {
		s.Name, arg = name, address
	}
	s.Host, s.Port, err = input.Server(arg, 3306)
	return s, err
}

// Confirmed is ConfirmWord, but an interrupt ends the wait. The read then ends with the process.
func Confirmed(ctx context.Context, p Process, word string) bool {
	answer := make(chan bool, 1)
	go func() { answer <- ConfirmWord(p, word) }()
	select {
	case yes := <-answer:
		return yes
	case <-ctx.Done():
		return false
	}
}

// ConfirmWord asks the operator to type a word.
func ConfirmWord(p Process, word string) bool {
	fmt.Fprintf(p.Stderr, "Type %q to confirm: ", word)
	answer, _ := bufio.NewReader(p.Stdin).ReadString('\n') // if reading fails, the answer differs from the word
	return strings.TrimSpace(answer) == word
}

// StdinName is the standard input in messages about a file.
const StdinName = "the standard input"

// ReadSecret is ReadPassword, and prints the warning.
func ReadSecret(p Process, file string) (string, error) {
	password, warning, err := ReadPassword(p, file)
	if warning != "" {
		fmt.Fprintln(p.Stderr, "warning:", warning)
	}
	return password, err
}

// ReadPassword reads a password from a file, or with "-" from the first line of the standard input. If file
// is "", it asks for the password without showing it.
func ReadPassword(p Process, file string) (password, warning string, err error) {
	var text string
	switch stdin, isFile := p.Stdin.(*os.File); {
	case file == "" && isFile && term.IsTerminal(int(stdin.Fd())):
		fmt.Fprint(p.Stderr, "Password: ")
		b, err := term.ReadPassword(int(stdin.Fd()))
		fmt.Fprintln(p.Stderr)
		if err != nil {
			return "", "", err
		}
		text, file = textfile.Unix(string(b)), "the terminal"
	case file == "":
		return "", "", UsageError("there is no terminal to ask for the password: give --password-file FILE, " +
			"or --password-file - for the standard input")
	case file == "-":
		file = StdinName
		text, err = textfile.ReadLine(p.Stdin, file)
	default:
		text, err = textfile.Read(file, textfile.MaxSize)
	}
	if err != nil {
		return "", "", WithCode(ExitUsage, err)
	}
	if password, warning = textfile.Password(text, file); password == "" {
		return "", "", UsageError("the password is empty: replication needs an account with a password")
	}
	return password, warning, nil
}
