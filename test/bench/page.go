package bench

import (
	_ "embed"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"text/template"
)

// pageTemplate is the text of the page. It also defines the figures of the README.
//
//go:embed page.md.tmpl
var pageTemplate string

// readmeFigures matches the item of the README that has figures.
var readmeFigures = regexp.MustCompile(`(?m)^- \*\*Measured\.\*\*.*\n(  .*\n)*`)

// publish replaces the result of a phase in a clone, and generates the docs again.
func publish(root, phase string, r result) error {
	all, err := loadResults(root)
	if err != nil {
		return err
	}
	all[phase] = r
	if err := all.save(root); err != nil {
		return err
	}
	files, err := generate(root, all)
	if err != nil {
		return err
	}
	for path, text := range files {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// generate returns the page and the README of a clone, by path.
func generate(root string, all results) (map[string]string, error) {
	t, err := template.New("page").Funcs(template.FuncMap{
		"median": all.figure, "row": all.row, "pause": all.pause, "runs": all.runs, "quick": all.quick,
		"measured": all.measured, "number": all.number,
	}).Parse(pageTemplate)
	if err != nil {
		return nil, err
	}
	var page, item strings.Builder
	if err := errors.Join(t.Execute(&page, nil), t.ExecuteTemplate(&item, "readme", nil)); err != nil {
		return nil, err
	}
	path := filepath.Join(root, "README.md")
	readme, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if !readmeFigures.Match(readme) {
		return nil, fmt.Errorf("%s has no item that matches %v", path, readmeFigures)
	}
	return map[string]string{
		filepath.Join(root, "docs/performance.md"): page.String(),
		path: readmeFigures.ReplaceAllLiteralString(string(readme), item.String()),
	}, nil
}

// comparison is a figure of kingbus beside that of a reference.
type comparison struct{ ours, theirs figure }

func (all results) compare(ours, theirs string) (c comparison, err error) {
	if c.ours, err = all.figure(ours); err != nil {
		return c, err
	}
	c.theirs, err = all.figure(theirs)
	return c, err
}

// ratio is above 1 if kingbus is ahead of the reference, and below 1 if it is behind.
func (c comparison) ratio() float64 {
	ours, theirs := c.ours.Values.median(), c.theirs.Values.median()
	if c.ours.Unit.isRate() {
		return ours / theirs
	}
	return theirs / ours
}

// noise is the factor within which two medians get no verdict, however steady the runs are.
const noise = 1.05

// decided reports whether the two figures differ by more than their runs do. A single run shows no variation.
func (c comparison) decided() bool {
	difference := math.Abs(c.ours.Values.median() - c.theirs.Values.median())
	for _, runs := range []series{c.ours.Values, c.theirs.Values} {
		if len(runs) < 2 || slices.Max(runs)-slices.Min(runs) > difference {
			return false
		}
	}
	return max(c.ratio(), 1/c.ratio()) > noise
}

// String returns the ratio, and the verdict if there is one.
func (c comparison) String() string {
	switch {
	case !c.decided():
		return digits(c.ratio())
	case c.ratio() > 1:
		return digits(c.ratio()) + ", ahead"
	}
	return digits(c.ratio()) + ", behind"
}

// row returns a row of a table that compares two figures.
func (all results) row(what, ours, reference, theirs string) (string, error) {
	c, err := all.compare(ours, theirs)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("| %s | %v | %s | %v | %v |", what, c.ours, reference, c.theirs, c), nil
}

// pause returns the cells of a table for an interruption: the median, the worst, and the rounds.
func (all results) pause(path string) (string, error) {
	f, err := all.figure(path)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%v | %s | %d", f, f.Unit.format(slices.Max(f.Values)), len(f.Values)), nil
}

// number returns the median of a figure that counts something, without needless decimals.
func (all results) number(path string) (float64, error) {
	f, err := all.figure(path)
	return f.Values.median(), err
}

// measured reports whether a phase has a result, or whether the figure with a path has one.
func (all results) measured(what string) bool {
	_, err := all.figure(what)
	return err == nil || len(all[what].Figures) > 0
}

// quick reports whether any result is from a quick run.
func (all results) quick() bool {
	return slices.ContainsFunc(Phases(), func(p Phase) bool { return all[p.Name].Quick })
}

// runs returns the rows of a table that says where and with which set-up the phases ran.
func (all results) runs() string {
	var places []string
	names, syncs := map[string][]string{}, map[string]series{}
	for _, p := range Phases() {
		if !all.measured(p.Name) {
			continue
		}
		r, setUp := all[p.Name], "basic"
		if r.Production {
			setUp = "production"
		}
		if r.Quick {
			setUp += ", `--quick`"
		}
		place := strings.Join([]string{setUp, r.MySQL, r.Machine}, " | ")
		if names[place] == nil {
			places = append(places, place)
		}
		names[place] = append(names[place], fmt.Sprintf("`%s` (%d)", p.Name, r.Runs))
		syncs[place] = append(syncs[place], r.Sync)
	}
	var rows []string
	for _, place := range places {
		span := []string{fmt.Sprintf("%.0f", slices.Min(syncs[place])), fmt.Sprintf("%.0f", slices.Max(syncs[place]))}
		rows = append(rows, fmt.Sprintf("| %s | %s | %s µs |", strings.Join(names[place], ", "), place,
			strings.Join(slices.Compact(span), " to ")))
	}
	return strings.Join(rows, "\n")
}
