// Command delay builds a copy of kingbus that pauses at random before it takes a lock or uses a channel.
// Races between goroutines then show within minutes. `make soak` runs the end-to-end tests with this copy:
//
//	go run ./test/delay bin/kingbus-delayed
//	KINGBUS_TEST_TIER=all KINGBUS_TEST_BINARY=$PWD/bin/kingbus-delayed go test ./test/e2e/...
//
// The sources stay as they are, because Go reads the changed files from an overlay. Line numbers stay, too.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// pauseSource is added to each package. Most pauses are short. The longest stay below the election timeout.
const pauseSource = `package %s

import (
	"math/rand/v2"
	"time"
)

func randomPause() {
	switch n := rand.IntN(20_000); {
	case n == 0:
		time.Sleep(rand.N(300 * time.Millisecond))
	case n < 20:
		time.Sleep(rand.N(20 * time.Millisecond))
	case n < 400:
		time.Sleep(rand.N(time.Millisecond))
	}
}
`

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: go run ./test/delay BINARY")
		os.Exit(2)
	}
	if err := build(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "delay:", err)
		os.Exit(1)
	}
}

func build(binary string) (err error) {
	const product = "kingbus/cmd/kingbus"
	tmp, err := os.MkdirTemp("", "kingbus-delay-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(tmp)) }()
	list := exec.Command("go", "list", "-deps", "-f",
		`{{if and .Module .Module.Main}}{{.Name}}{{"\t"}}{{.Dir}}{{"\t"}}{{join .GoFiles "\t"}}{{end}}`, product)
	list.Stderr = os.Stderr
	packages, err := list.Output()
	if err != nil {
		return err
	}
	files := map[string][]byte{}
	for line := range strings.Lines(string(packages)) {
		f := strings.Split(strings.TrimSpace(line), "\t")
		files[filepath.Join(f[1], "randompause.go")] = fmt.Appendf(nil, pauseSource, f[0])
		for _, name := range f[2:] {
			path := filepath.Join(f[1], name)
			source, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			if files[path], err = addPauses(source); err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
		}
	}
	overlay, err := writeOverlay(tmp, files)
	if err != nil {
		return err
	}
	cmd := exec.Command("go", "build", "-overlay", overlay, "-o", binary, product)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd.Run()
}

// writeOverlay writes files into dir, and returns the value of -overlay that puts them at their paths.
func writeOverlay(dir string, files map[string][]byte) (string, error) {
	replace := map[string]string{}
	for path, source := range files {
		replace[path] = filepath.Join(dir, strconv.Itoa(len(replace)))
		if err := os.WriteFile(replace[path], source, 0o600); err != nil {
			return "", err
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, text, 0o600)
}

// addPauses puts a call of randomPause before each statement that synchronizes goroutines.
func addPauses(source []byte) ([]byte, error) {
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, "", source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var offsets []int
	for node := range ast.Preorder(file) {
		var statements []ast.Stmt
		switch node := node.(type) {
		case *ast.BlockStmt:
			statements = node.List
		case *ast.CaseClause:
			statements = node.Body
		case *ast.CommClause:
			statements = node.Body
		}
		for _, s := range statements {
			if synchronizes(s) {
				offsets = append(offsets, positions.Position(s.Pos()).Offset)
			}
		}
	}
	slices.Sort(offsets)
	for _, at := range slices.Backward(offsets) {
		source = slices.Concat(source[:at], []byte("randomPause(); "), source[at:])
	}
	return source, nil
}

// synchronizes reports whether a statement itself takes a lock or uses a channel. Nested statements do not count.
func synchronizes(s ast.Stmt) (found bool) {
	ast.Inspect(s, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.BlockStmt, *ast.CaseClause, *ast.CommClause, *ast.DeferStmt:
			return false
		case *ast.SelectStmt, *ast.SendStmt:
			found = true
		case *ast.UnaryExpr:
			found = found || node.Op == token.ARROW
		case *ast.SelectorExpr:
			found = found || node.Sel.Name == "Lock" || node.Sel.Name == "RLock"
		case *ast.CallExpr:
			name, ok := node.Fun.(*ast.Ident)
			found = found || ok && name.Name == "close"
		}
		return !found
	})
	return found
}
