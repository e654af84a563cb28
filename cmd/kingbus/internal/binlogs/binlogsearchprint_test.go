package binlogs

import (
	"errors"
	"strings"
	"testing"

	"kingbus/internal/recovery/search"
)

// The writer looks at eight bytes at a time, so each character is tried at each offset.
func TestPrintableJSON(t *testing.T) {
	for character, want := range map[string]string{
		"~": "~", "ä": "ä", "😀": "😀", "\x7f": `\u007f`, "\u009b": `\u009b`, "\u202e": `\u202e`,
		"\U000e0001": `\udb40\udc01`,
	} {
		for n := range 20 {
			before, after := strings.Repeat("a", n), strings.Repeat("z", 19-n)
			line := before + character + after + character + "\n"
			var out strings.Builder
			size, err := printableJSON{&out}.Write([]byte(line))
			if size != len(line) || err != nil || out.String() != before+want+after+want+"\n" {
				t.Errorf("%q became %q: %d, %v", line, out.String(), size, err)
			}
		}
	}
}

func TestPrintBeside(t *testing.T) {
	const lines = 1000
	closed, corrupt := errors.New("the output is closed"), errors.New("the file is corrupt")
	for _, c := range []struct {
		printed int
		want    error
	}{{lines, corrupt}, {3, closed}, {lines - 1, closed}} {
		find := func(_ search.Request, each func(search.Line) error) (search.Summary, error) {
			for i := range lines {
				if err := each(search.Line{Done: &search.Summary{Matches: i}}); err != nil {
					return search.Summary{}, err
				}
			}
			return search.Summary{}, corrupt
		}
		printed := 0
		_, err := printBeside(find, search.Request{}, func(l search.Line) error {
			if printed == c.printed || l.Done.Matches != printed {
				return closed
			}
			printed++
			return nil
		})
		if printed != c.printed || !errors.Is(err, c.want) {
			t.Errorf("printed %d lines, want %d; got %v, want %v", printed, c.printed, err, c.want)
		}
	}
}
