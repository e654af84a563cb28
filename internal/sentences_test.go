package internal_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unicode"

	"kingbus/test/kit/need"
)

// readsText has the functions that may search or cut a text for people, with the reason.
var readsText = map[string]string{
	// Stored events, which have no servers before data format 10.
	"observe.InRetrospect": "the words that all releases have stored",
	// Values of columns.
	"rows.Readable": "hexadecimal digits", "console.readable": "hexadecimal digits",
	// Texts of others, which have no code.
	"source.explain": "MySQL", "source.explainRefusal": "MySQL", "source.hasPosition": "MariaDB",
	"s3.unsupported": "S3 servers", "s3.explain": "S3 servers", "archive.explainRead": "age",
	"s3.lacksLogin": "the SDK of AWS", "source.suspectTorn": "MariaDB",
	"kingbus.rootCommand": "pflag", "mysqlctl.mixedUp": "crypto/tls", "search.matches": "SQL",
	"dump.start": "MySQL's text, in the words of MariaDB", "instance.readApplier": "MySQL",
	"instance.readThreads": "MySQL", "instance.fits": "MySQL", "mysqlctl.FailedAt": "MySQL",
	"instance.AwaitsLock": "MySQL", "mysqlctl.Blocked": "MySQL", "service.Values": "the help of mysqld",
	"integrity.QueryChecksum": "MariaDB; the text only selects advice",
	"backup.isDiskFull":       "the system's text in several errors of CLONE",
}

var (
	// textName matches an expression that is a text for people, and words a constant that is a part of one.
	textName = regexp.MustCompile(`\.Error\(\)|\.(\w*Error|Text|Next|NextStep|Action|Reason|What|Cause|Obstacle|` +
		`Except|Warning|Headline)\b($|[^(])`)
	words    = regexp.MustCompile(`[a-z]{2}[,:]? [a-z]{2}`)
	searches = regexp.MustCompile(`^strings\.(Contains|Has.*fix|Cut.*|Trim.*fix|(Last)?Index|Replace.*|Split.*)$`)
	// sentinelText matches the text of one of our own errors.
	sentinelText = regexp.MustCompile(`\b[eE]rr[A-Z]\w*\.Error\(\)$`)
)

// TestSentences refuses code that looks for words in an error or a message, because a better wording would
// change what it does. Use a code, a field or a typed error. The test goes by names and constants, so it
// misses regular expressions.
func TestSentences(t *testing.T) {
	need.NoRace(t)
	files, unused := token.NewFileSet(), maps.Clone(readsText)
	for path, file := range productFiles(t, files) {
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok {
				continue
			}
			name := filepath.Base(filepath.Dir(path)) + "." + f.Name.Name
			for node := range ast.Preorder(f) {
				if !readsSentence(node) {
					continue
				}
				delete(unused, name)
				if readsText[name] == "" {
					t.Errorf("%s: %s reads a text for people", files.Position(node.Pos()), name)
				}
			}
		}
	}
	for name := range unused {
		t.Errorf("%s reads no text: remove it from the list", name)
	}
}

func readsSentence(node ast.Node) bool {
	switch n := node.(type) {
	case *ast.BinaryExpr:
		if n.Op != token.EQL && n.Op != token.NEQ {
			return false
		}
		_, constant := n.Y.(*ast.BasicLit)
		x, y := types.ExprString(n.X), types.ExprString(n.Y)
		return constant && textName.MatchString(x) && words.MatchString(y) || sentinelText.MatchString(y)
	case *ast.CallExpr:
		if !searches.MatchString(types.ExprString(n.Fun)) {
			return false
		}
		text, part := types.ExprString(n.Args[0]), types.ExprString(n.Args[1])
		if value, err := strconv.Unquote(part); err == nil && !strings.ContainsFunc(value, unicode.IsLower) {
			return false // layout or SQL
		}
		return textName.MatchString(text) || words.MatchString(part)
	}
	return false
}

// productFiles parses the code of the kingbus binary, by path.
func productFiles(t *testing.T, files *token.FileSet) map[string]*ast.File {
	t.Helper()
	all := map[string]*ast.File{}
	for _, root := range []string{".", "../cmd/kingbus"} {
		err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
			if err == nil && filepath.Ext(path) == ".go" && !strings.HasSuffix(path, "_test.go") {
				all[path], err = parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all
}
