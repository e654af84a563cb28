package bench

import (
	_ "embed"
	"errors"
	"fmt"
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

// generate returns the page, its chart and the README of a clone, by path.
func generate(root string, all results) (map[string]string, error) {
	t, err := template.New("page").Funcs(template.FuncMap{
		"median": all.figure, "row": all.row, "pause": all.pause, "runs": all.runs, "quick": all.quick,
		"bound": all.bound, "measured": all.measured,
	}).Parse(pageTemplate)
	if err != nil {
		return nil, err
	}
	var page, item strings.Builder
	if err := errors.Join(t.Execute(&page, nil), t.ExecuteTemplate(&item, "readme", nil)); err != nil {
		return nil, err
	}
	svg, err := chart(all)
	if err != nil {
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
		filepath.Join(root, "docs/performance.md"):  page.String(),
		filepath.Join(root, "docs/performance.svg"): svg,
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

func (c comparison) ratio() float64 { return c.ours.Values.median() / c.theirs.Values.median() }

// advantage is above 1 if kingbus is better than the reference, and below 1 if it is worse.
func (c comparison) advantage() float64 {
	if c.ours.Unit.isRate() {
		return c.ratio()
	}
	return 1 / c.ratio()
}

// noise is the factor within which two medians count as equal.
const noise = 1.05

// outcome says whether kingbus is better, worse or equal.
func (c comparison) outcome() string {
	switch a := c.advantage(); {
	case a > noise:
		return "better"
	case a < 1/noise:
		return "worse"
	}
	return "equal"
}

// row returns a row of a table that compares two figures.
func (all results) row(what, ours, reference, theirs string) (string, error) {
	c, err := all.compare(ours, theirs)
	if err != nil {
		return "", err
	}
	outcome := strings.Replace(c.outcome(), "worse", "**worse**", 1)
	return fmt.Sprintf("| %s | %v | %s | %v | %s, %s |", what, c.ours, reference, c.theirs, digits(c.ratio()),
		outcome), nil
}

// bound returns the cells of a table for the range of a reference, and for kingbus and a minimal program,
// each divided by the reference. The figure of the program is the sum of parts.
func (all results) bound(reference, ours string, parts ...string) (string, error) {
	c, err := all.compare(ours, reference)
	if err != nil {
		return "", err
	}
	var bare float64
	for _, part := range parts {
		p, err := all.compare(part, reference)
		if err != nil {
			return "", err
		}
		bare += p.ratio()
	}
	unit, runs := c.theirs.Unit, c.theirs.Values
	return fmt.Sprintf("%s to %s | %s | %s", unit.format(slices.Min(runs)), unit.format(slices.Max(runs)),
		digits(c.ratio()), digits(bare)), nil
}

// pause returns the cells of a table for an interruption: the median, the worst, and the rounds.
func (all results) pause(path string) (string, error) {
	f, err := all.figure(path)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%v | %s | %d", f, f.Unit.format(slices.Max(f.Values)), len(f.Values)), nil
}

// measured reports whether a phase has a result.
func (all results) measured(phase string) bool { return len(all[phase].Figures) > 0 }

// quick reports whether any result is from a quick run.
func (all results) quick() bool {
	return slices.ContainsFunc(Phases(), func(p Phase) bool { return all[p.Name].Quick })
}

// runs returns the rows of a table that says when and where the phases ran.
func (all results) runs() string {
	var settings []setting
	names := map[setting][]string{}
	for _, p := range Phases() {
		if !all.measured(p.Name) {
			continue
		}
		s := all[p.Name].setting
		if names[s] == nil {
			settings = append(settings, s)
		}
		names[s] = append(names[s], "`"+p.Name+"`")
	}
	var rows []string
	for _, s := range settings {
		runs := fmt.Sprint(s.Runs)
		if s.Quick {
			runs += ", `--quick`"
		}
		rows = append(rows, fmt.Sprintf("| %s | %s | %s | %s | %s; an append of 64 KiB is synced in %.0f µs | %s |",
			strings.Join(names[s], ", "), s.Date, s.Commit, s.MySQL, s.Machine, s.Sync, runs))
	}
	return strings.Join(rows, "\n")
}
