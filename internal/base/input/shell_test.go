package input

import (
	"os/exec"
	"testing"
)

// TestShell: the shell reads each word back, and nothing in it can disturb a terminal.
func TestShell(t *testing.T) {
	for _, word := range []string{"a.b", "", "it's $(a) *", "größe", "a\nb", "\x1b[0m'\\1", "\t7\xff"} {
		typed := Shell(word)
		got, err := exec.CommandContext(t.Context(), "bash", "-c", "printf %s "+typed).Output()
		if err != nil || string(got) != word || Printable(typed) != typed {
			t.Errorf("%q as %s: got %q, %v", word, typed, got, err)
		}
	}
}
