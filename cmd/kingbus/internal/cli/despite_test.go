package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// TestPrintedCommand: it is quoted for the shell, has no login, and accepts only what is open.
func TestPrintedCommand(t *testing.T) {
	args := []string{"restore", "--archive=s3://key:secret@b/p", "--to=2h", "--as", "file:///a@b", "--", "shop.*"}
	p := Process{Stdin: strings.NewReader("b,c\n"), Stderr: io.Discard}.ForRun(args)
	d := DespiteFlag(&cobra.Command{}, p, "a", "b", "c")
	d.Accept("a")
	p.Pin("to", "--before-gtid", "0-1-2")
	err := d.Ask(t.Context(), Reason{"c", "x"}, Reason{"a", "y"}, Reason{"b", "z\x1b"}, Reason{"c", "w"})
	const want = "kingbus restore --archive=s3://b/p --as file:///a@b --before-gtid 0-1-2 --despite b,c -- 'shop.*'"
	if err == nil || !strings.HasSuffix(err.Error(), want) || strings.Contains(err.Error(), "\x1b") {
		t.Errorf("got %v", err) // without a terminal, the input is no answer
	}
}
