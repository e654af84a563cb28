package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// source is a package as `go list` describes it.
type source struct {
	ImportPath, Dir                    string
	GoFiles, TestGoFiles, XTestGoFiles []string
}

// listPackages returns the packages with tests that match the patterns. It splits them by whether the race detector
// has anything to watch.
func listPackages(ctx context.Context, patterns string) (concurrent, others []string, err error) {
	cmd := exec.CommandContext(ctx, "go", "list", "-json=ImportPath,Dir,GoFiles,TestGoFiles,XTestGoFiles")
	cmd.Args, cmd.Stderr = append(cmd.Args, strings.Fields(patterns)...), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, nil, fmt.Errorf("go list %s: %w", patterns, err)
	}
	for list := json.NewDecoder(bytes.NewReader(out)); list.More(); {
		var p source
		if err := list.Decode(&p); err != nil {
			return nil, nil, fmt.Errorf("go list %s: %w", patterns, err)
		}
		if len(p.TestGoFiles)+len(p.XTestGoFiles) == 0 {
			continue
		}
		switch found, err := p.concurrent(); {
		case err != nil:
			return nil, nil, err
		case found:
			concurrent = append(concurrent, p.ImportPath)
		default:
			others = append(others, p.ImportPath)
		}
	}
	return concurrent, others, nil
}

// concurrent reports whether the package or its tests have goroutines. End-to-end tests do not count, because the
// product runs in other processes there.
func (p source) concurrent() (bool, error) {
	if strings.HasPrefix(p.ImportPath, "kingbus/test/e2e/") || p.ImportPath == "kingbus/test/smoke" {
		return false, nil
	}
	for _, name := range slices.Concat(p.GoFiles, p.TestGoFiles, p.XTestGoFiles) {
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return false, err
		}
		if hasGoroutines(file) {
			return true, nil
		}
	}
	return false, nil
}

// hasGoroutines reports whether a file starts a goroutine: with a go statement, a group or a timer. It also counts
// virtual time and HTTP test servers, in which the goroutines of other packages run the code under test.
func hasGoroutines(file *ast.File) bool {
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.GoStmt:
			return true
		case *ast.SelectorExpr:
			if slices.Contains([]string{"Go", "TryGo", "AfterFunc"}, node.Sel.Name) {
				return true
			}
		case *ast.ImportSpec:
			switch strings.Trim(node.Path.Value, `"`) {
			case "testing/synctest", "kingbus/test/kit/bubble", "net/http/httptest":
				return true
			}
		}
	}
	return false
}
