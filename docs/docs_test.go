// Package docs has no code. Its tests check the Markdown files of this repository.
package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"kingbus/test/kit/need"
)

const root = ".." // the root of the repository

var (
	inlineCode = regexp.MustCompile("`[^`]*`")
	link       = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	testName   = regexp.MustCompile(`\bTest[A-Z]\w+`)
	markup     = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)
)

// page has the headings of a Markdown file, to which other files can link, and its links.
type page struct {
	anchors map[string]bool
	links   []string
}

// parse reads a Markdown file. It skips code, where links and headings have no meaning.
func parse(text string) page {
	p := page{anchors: map[string]bool{}}
	code := false
	for line := range strings.Lines(text) {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			code = !code
			continue
		}
		if code {
			continue
		}
		if heading := strings.TrimLeft(line, "#"); heading != line && strings.HasPrefix(heading, " ") {
			p.anchors[anchor(heading)] = true
		}
		for _, found := range link.FindAllStringSubmatch(inlineCode.ReplaceAllString(line, ""), -1) {
			p.links = append(p.links, found[1])
		}
	}
	return p
}

// anchor returns the anchor that GitHub creates for a heading.
func anchor(heading string) string {
	heading = markup.ReplaceAllString(strings.TrimSpace(heading), "$1")
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-', r == '_', unicode.IsLetter(r), unicode.IsDigit(r):
			return unicode.ToLower(r)
		}
		return -1
	}, heading)
}

// pages parses all Markdown files of the repository, by path.
func pages(t *testing.T) map[string]page {
	t.Helper()
	all := map[string]page{}
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (d.Name() == ".git" || d.Name() == "bin"):
			return fs.SkipDir
		case filepath.Ext(path) != ".md":
			return nil
		}
		text, err := os.ReadFile(filepath.Join(root, path))
		all[path] = parse(string(text))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// TestLinks: every link between files of the repository leads to an existing file and heading.
func TestLinks(t *testing.T) {
	all := pages(t)
	checked := 0
	for from, p := range all {
		for _, target := range p.links {
			if strings.Contains(target, "://") {
				continue
			}
			checked++
			path, heading, hasHeading := strings.Cut(target, "#")
			to := from
			if path != "" {
				to = filepath.Join(filepath.Dir(from), path)
			}
			if _, err := os.Stat(filepath.Join(root, to)); err != nil {
				t.Errorf("%s links to %s, which does not exist", from, target)
			} else if hasHeading && !all[to].anchors[heading] {
				t.Errorf("%s links to %s, and %s has no such heading", from, target, to)
			}
		}
	}
	if checked == 0 {
		t.Error("no links were found")
	}
}

// TestContents: CONTRIBUTING.md lists the pages for contributors, and docs/README.md all others.
func TestContents(t *testing.T) {
	all := pages(t)
	for path := range all {
		index, target := "docs/README.md", strings.TrimPrefix(path, "docs/")
		if target == path || path == index {
			continue
		}
		if strings.HasPrefix(target, "format/") || strings.HasPrefix(target, "internals/") {
			index, target = "CONTRIBUTING.md", path
		}
		if !slices.Contains(all[index].links, target) {
			t.Errorf("%s does not list %s", index, path)
		}
	}
}

// TestLength: the README stays short, because people read it in a hurry. Words are counted as by `wc -w`, with
// code and tables.
func TestLength(t *testing.T) {
	const limit = 650
	if words := len(strings.Fields(read(t, "README.md"))); words > limit {
		t.Errorf("README.md has %d words, want at most %d: move a topic to another page", words, limit)
	}
}

// TestNamedTests: every test that a page names exists.
func TestNamedTests(t *testing.T) {
	need.NoRace(t)
	var code strings.Builder
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && (path == ".git" || path == "bin") {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(filepath.Join(root, path))
		code.Write(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for path, text := range handWritten(t) {
		for _, name := range testName.FindAllString(text, -1) {
			found++
			if !strings.Contains(code.String(), "func "+name+"(") {
				t.Errorf("%s names %s, which does not exist", path, name)
			}
		}
	}
	if found == 0 {
		t.Error("no names were found")
	}
}

// TestStatusLines: monitoring.md explains only lines that `kingbus status` can print.
func TestStatusLines(t *testing.T) {
	need.NoRace(t)
	program, err := os.ReadFile(filepath.Join(root, "cmd/kingbus/internal/monitor/status.go"))
	if err != nil {
		t.Fatal(err)
	}
	head, err := os.ReadFile(filepath.Join(root, "cmd/kingbus/internal/monitor/statusverdict.go"))
	if err != nil {
		t.Fatal(err)
	}
	program = append(program, head...)
	_, table, _ := strings.Cut(read(t, "docs/monitoring.md"), "\n## Status\n")
	table, _, _ = strings.Cut(table, "\n## ")
	rows := regexp.MustCompile("(?m)^\\| (`[^|]+`) \\|").FindAllStringSubmatch(table, -1)
	for _, row := range rows {
		for _, name := range inlineCode.FindAllString(row[1], -1) {
			name = strings.Trim(name, "`")
			if !strings.Contains(string(program), `"`+name+`"`) && !strings.Contains(string(program), `"  `+name+`"`) {
				t.Errorf("monitoring.md explains the line %q, which `kingbus status` does not print", name)
			}
		}
	}
	if len(rows) == 0 {
		t.Error("no lines were found")
	}
}

func TestParse(t *testing.T) {
	p := parse("# A *big* `thing`, [linked](x.md#y)\n```\n# none\n[no](link.md)\n```\n`[no](link.md)` [b](c.md)\n")
	if !p.anchors["a-big-thing-linked"] || len(p.anchors) != 1 {
		t.Errorf("anchors: got %v, want a-big-thing-linked", p.anchors)
	}
	if got := strings.Join(p.links, " "); got != "x.md#y c.md" {
		t.Errorf("links: got %s, want x.md#y c.md", got)
	}
}
