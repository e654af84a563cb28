package bench

import (
	"flag"
	"os"
	"testing"
)

const root = "../.." // the root of the repository

var update = flag.Bool("update", false, "write the page and the figures of the README")

// TestPage: the page and the README have the figures of the results.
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
		ours, theirs series
		want         string
	}{
		{mbPerSec, series{190, 210}, series{100, 100}, "| a | 200 MB/s | b | 100 MB/s | 2.00, ahead |"},
		{perSecond, series{50, 50}, series{90, 110}, "| a | 50.0/s | b | 100/s | 0.50, behind |"},
		{millis, series{2000, 2000}, series{100, 100}, "| a | 2.00 s | b | 100 ms | 0.05, behind |"},
		{megabytes, series{1, 1}, series{2, 2}, "| a | 1.00 MB | b | 2.00 MB | 2.00, ahead |"},
		// No verdict: the difference is small, the runs of either side vary more, or there is only one.
		{msPerMB, series{1, 1}, series{1.04, 1.04}, "| a | 1.00 ms/MB | b | 1.04 ms/MB | 1.04 |"},
		{millis, series{120, 160}, series{168, 168}, "| a | 140 ms | b | 168 ms | 1.20 |"},
		{millis, series{140, 140}, series{148, 188}, "| a | 140 ms | b | 168 ms | 1.20 |"},
		{perSecond, series{200}, series{100}, "| a | 200/s | b | 100/s | 2.00 |"},
	} {
		all := results{"p": {Figures: figures{"x": {c.unit, c.ours}, "y": {c.unit, c.theirs}}}}
		if got, err := all.row("a", "p: x", "b", "p: y"); err != nil || got != c.want {
			t.Errorf("got %q, %v, want %q", got, err, c.want)
		}
		if got, err := all.row("a", "p: x", "b", "p: z"); err == nil {
			t.Errorf("with a missing figure: got %q, want an error", got)
		}
	}
}

// TestRuns: the page names the set-up that each result is from.
func TestRuns(t *testing.T) {
	ran := func(production bool, runs int, sync float64) result {
		return result{setting{MySQL: "9", Machine: "m", Sync: sync, Runs: runs}, 1, production, figures{"x": {}}}
	}
	all := results{"commits": ran(true, 4, 300), "leader": ran(false, 3, 400), "failover": ran(true, 1, 200)}
	const want = "| `commits` (4), `failover` (1) | production | 9 | m | 200 to 300 µs |\n" +
		"| `leader` (3) | basic | 9 | m | 400 µs |"
	if got := all.runs(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
