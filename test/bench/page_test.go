package bench

import (
	"flag"
	"os"
	"testing"
)

const root = "../.." // the root of the repository

var update = flag.Bool("update", false, "write the page, its chart and the figures of the README")

// TestPage: the page, its chart and the README have the figures of the results.
func TestPage(t *testing.T) {
	all, err := loadResults(root)
	if err != nil {
		t.Fatal(err)
	}
	files, err := generate(root, all)
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range files {
		if *update {
			if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("%s does not match %s (%v): run `make docs`", path, resultsFile, err)
		}
	}
}

func TestRow(t *testing.T) {
	for _, c := range []struct {
		unit         unit
		ours, theirs float64
		want         string
	}{
		{mbPerSec, 200, 100, "| a | 200 MB/s | b | 100 MB/s | 2.00, better |"},
		{perSecond, 50, 100, "| a | 50.0/s | b | 100/s | 0.50, **worse** |"},
		{millis, 2000, 100, "| a | 2.00 s | b | 100 ms | 20.0, **worse** |"},
		{megabytes, 1, 2, "| a | 1.00 MB | b | 2.00 MB | 0.50, better |"},
		{msPerMB, 1.04, 1, "| a | 1.04 ms/MB | b | 1.00 ms/MB | 1.04, equal |"},
	} {
		all := results{"p": {Figures: figures{"x": {c.unit, series{c.ours}}, "y": {c.unit, series{c.theirs}}}}}
		if got, err := all.row("a", "p: x", "b", "p: y"); err != nil || got != c.want {
			t.Errorf("got %q, %v, want %q", got, err, c.want)
		}
		if got, err := all.row("a", "p: x", "b", "p: z"); err == nil {
			t.Errorf("with a missing figure: got %q, want an error", got)
		}
	}
}

func TestBound(t *testing.T) {
	all := results{"p": {Figures: figures{
		"reference": {msPerMB, series{5, 2, 4}}, "ours": {msPerMB, series{10}}, "bare": {msPerMB, series{3}},
	}}}
	const want = "2.00 ms/MB to 5.00 ms/MB | 2.50 | 1.75"
	if got, err := all.bound("p: reference", "p: ours", "p: reference", "p: bare"); err != nil || got != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	if got, err := all.bound("p: reference", "p: ours", "p: missing"); err == nil {
		t.Errorf("with a missing figure: got %q, want an error", got)
	}
}
