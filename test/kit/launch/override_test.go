package launch

import (
	"strings"
	"testing"
)

func TestOverride(t *testing.T) {
	for line, want := range map[string]string{
		"serve --a 1 --ab 2 --a=3 --a 4":       "serve --ab 2 --a 4",
		"undo --json x --out - --out=f --json": "undo x --out=f --json",
		"undo --table a --table b":             "undo --table a --table b",
		"serve --tls --b 1 --tls=false":        "serve --b 1 --tls=false",
		"x --a 1 -- --a 2":                     "x --a 1 -- --a 2",
	} {
		if got := strings.Join(Override(strings.Fields(line)), " "); got != want {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}
