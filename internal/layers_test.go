// Package internal_test checks the layers of the repository.
package internal_test

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"kingbus/test/kit/need"
)

// TestLayers checks that each directory here imports only from itself and from the layers below it. The
// table in ARCHITECTURE.md has the order, and names each package. Tests may import any package.
func TestLayers(t *testing.T) {
	layers, imports := readLayers(t, "| layer | job |"), readImports(t, "internal")
	for name := range layers {
		if _, err := os.Stat(name); err != nil {
			t.Errorf("ARCHITECTURE.md has a row for %s: %v", name, err)
		}
	}
	layerOf := func(name string) (layer, bool) {
		top, _, _ := strings.Cut(strings.TrimPrefix(name, "internal/"), "/")
		l, known := layers[top]
		return l, known && strings.HasPrefix(name, "internal/")
	}
	for name, imported := range imports {
		own, known := layerOf(name)
		if !known || !strings.Contains(own.row, "`"+path.Base(name)+"`") {
			t.Errorf("the table of layers in ARCHITECTURE.md lacks %s", name)
			continue
		}
		for _, other := range imported {
			if l, known := layerOf(other); !known || l.depth < own.depth {
				t.Errorf("%s imports %s, which is above it", name, other)
			}
		}
	}
}

// TestGroups checks that each package of the command line imports only cli, and the group that its row in
// ARCHITECTURE.md names.
func TestGroups(t *testing.T) {
	const dir = "cmd/kingbus/internal"
	rows := readLayers(t, "| package | job |")
	groups := readImports(t, dir)
	if len(groups) != len(rows) {
		t.Errorf("%s has %d packages, and their table in ARCHITECTURE.md %d rows", dir, len(groups), len(rows))
	}
	for name, imported := range groups {
		own, known := rows[path.Base(name)]
		if !known {
			t.Errorf("the table of the command line in ARCHITECTURE.md lacks %s", name)
			continue
		}
		for _, other := range imported {
			group, is := strings.CutPrefix(other, dir+"/")
			if is && group != "cli" && !strings.Contains(own.row, "| `"+group+"`,") {
				t.Errorf("%s imports %s: move what both need into cli", name, other)
			}
		}
	}
}

// TestLogins checks that no part of a node logs in to a MySQL server without the node's dialer.
func TestLogins(t *testing.T) {
	need.RaceInSoak(t)
	direct := regexp.MustCompile(`\b(wire\.Dial|mysqlctl\.(Dial|On)|Network\(nil\)\.Dial)\b`)
	allowed := map[string]bool{"mysql/dialer/dialer.go": true, "failover/mysqlctl/conn.go": true}
	err := filepath.WalkDir(".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || allowed[name] || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		text, err := os.ReadFile(name)
		if call := direct.Find(text); call != nil {
			t.Errorf("%s uses %s: use the node's dialer.Dialer", name, call)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestPaths checks that the files and folders exist which the maps of the code name.
func TestPaths(t *testing.T) {
	paths := regexp.MustCompile("`((?:cmd|internal|docs|test)/[^` ]+)`")
	for _, page := range []string{"ARCHITECTURE.md", "docs/internals/code-map.md"} {
		text, err := os.ReadFile(filepath.Join("..", page))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range paths.FindAllStringSubmatch(string(text), -1) {
			if _, err := os.Stat(filepath.Join("..", name[1])); err != nil {
				t.Errorf("%s names %s: %v", page, name[1], err)
			}
		}
	}
}

// layer is a row of a table in ARCHITECTURE.md.
type layer struct {
	depth int // 0 is the top
	row   string
}

// readLayers returns the rows of the table that begins with head, by the names of their directories.
func readLayers(t *testing.T, head string) map[string]layer {
	text, err := os.ReadFile("../ARCHITECTURE.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n"+head)
	section, _, _ = strings.Cut(section, "\n\n")
	layers := map[string]layer{}
	for i, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\|.*").FindAllStringSubmatch(section, -1) {
		layers[row[1]] = layer{depth: i, row: row[0]}
	}
	return layers
}

// readImports returns what each package below a directory of the repository imports from this module, without
// its tests.
func readImports(t *testing.T, dir string) map[string][]string {
	imports := map[string][]string{}
	err := filepath.WalkDir(filepath.Join("..", dir), func(file string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.Name() == "testdata":
			return fs.SkipDir
		case !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go"):
			return nil
		}
		source, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		name := strings.TrimPrefix(path.Dir(filepath.ToSlash(file)), "../")
		imported := imports[name]
		for _, spec := range source.Imports {
			p, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				return err
			}
			if other, ours := strings.CutPrefix(p, "kingbus/"); ours {
				imported = append(imported, other)
			}
		}
		imports[name] = imported
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return imports
}
