package binlogs

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/internal/base/textfile"
	"kingbus/internal/recovery/search"
)

// maxListFile limits a file with transactions, in bytes.
const maxListFile = 64 << 20

// transactionArgs returns the arguments that name transactions. It replaces each @FILE by the file's content.
func transactionArgs(args []string) (out []string, err error) {
	for _, arg := range args {
		if path, isFile := strings.CutPrefix(arg, "@"); isFile {
			if arg, err = readList(path); err != nil {
				return nil, cli.UsageError("the list of transactions: %v", err)
			}
		}
		out = append(out, arg)
	}
	return search.Compact(out), nil
}

func readList(path string) (string, error) {
	text, err := textfile.Read(path, maxListFile)
	if err != nil {
		return "", err
	}
	words := search.Words(textfile.Trim(text))
	if len(words) == 0 {
		return "", fmt.Errorf("%s is empty", path)
	}
	return strings.Join(words, ","), nil
}

// rowsValue is the value of --rows: a number, or "all".
type rowsValue struct {
	n   int
	all bool
}

func (v *rowsValue) Type() string   { return "int" }
func (v *rowsValue) String() string { return strconv.Itoa(v.n) }

func (v *rowsValue) Set(text string) error {
	n, err := strconv.ParseInt(text, 0, 0)
	v.n, v.all = int(n), strings.EqualFold(text, "all")
	if err != nil && !v.all {
		return errors.New(`give a number, or "all"`)
	}
	return nil
}
