package internal_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"testing"
)

// TestConditionals refuses a map literal that stands in for an if statement: map[bool]T{…}[condition].
// No linter has this check.
func TestConditionals(t *testing.T) {
	files := token.NewFileSet()
	err := filepath.WalkDir("..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" {
			return err
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			if index, ok := node.(*ast.IndexExpr); ok && isBoolMap(index.X) {
				t.Errorf("%s: write an if statement instead of this map", files.Position(node.Pos()))
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func isBoolMap(x ast.Expr) bool {
	literal, ok := x.(*ast.CompositeLit)
	if !ok {
		return false
	}
	m, ok := literal.Type.(*ast.MapType)
	return ok && types.ExprString(m.Key) == "bool"
}
