package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"

	"kingbus/internal/base/input"
	"kingbus/internal/base/textfile"
	"kingbus/internal/settings/variable"
)

// fileValue is the value of a key in the YAML file.
type fileValue struct {
	text string
	line int
}

// settingsFile is a parsed YAML file.
type settingsFile struct {
	name   string
	text   string
	values map[string]fileValue
}

// explain returns an error about the value of a key.
func (f *settingsFile) explain(key string, err error) error {
	return f.errorAt(f.values[key].line, fmt.Sprintf("%s: %v", key, err))
}

// secretName matches the end of a name whose value is a secret.
const secretName = `(password|passwd|pass|pwd|secret|token|access_key)["']?`

// secretRE matches text that looks like a secret. Remove mysql:// from the text first.
var secretRE = regexp.MustCompile(`(?im)` + strings.Join([]string{
	secretName + `\s*[:=]`,                      // NAME: SECRET and NAME=SECRET
	`^[ \t]*["'\w-]*` + secretName + `[ \t]+\S`, // a setting without its colon
	`\S[:/]\S.*@`,                               // USER:PASSWORD@ and USER/PASSWORD@
	`AGE-SECRET-KEY-`,                           // the key of an archive
	`(notif|heartbeat|hook).*\s*["']?https?://`, // an address for notifications
}, "|"))

// showable reports whether errors may quote the file. They may not if it seems to contain a
// password. A file without any settings is not quoted either, because it may be a password file
// that was given by mistake.
func (f *settingsFile) showable() bool {
	if secretRE.MatchString(strings.ReplaceAll(f.text, "mysql://", "")) {
		return false
	}
	for line := range strings.Lines(f.text) {
		key, _, ok := strings.Cut(strings.TrimSpace(line), ":")
		if ok && slices.ContainsFunc(Settings(), func(s Setting) bool { return s.Key == key }) {
			return true
		}
	}
	return false
}

// errorAt returns an error with the file, the line and an excerpt.
func (f *settingsFile) errorAt(line int, message string) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s:%d: %s", f.name, line, message)
	if !f.showable() {
		return errors.New(b.String())
	}
	lines := strings.Split(strings.TrimRight(f.text, "\n"), "\n")
	for n := max(1, line-2); n <= min(line+1, len(lines)); n++ {
		mark := ' '
		if n == line {
			mark = '>'
		}
		fmt.Fprintf(&b, "\n%c %3d | %.200s", mark, n, strings.TrimRight(lines[n-1], "\r"))
	}
	return errors.New(b.String())
}

// readFile reads the YAML file, which is one map from settings to scalars. It uses the text of the
// values, so 010 and no mean the same as in a flag.
func readFile(name string) (*settingsFile, error) {
	text, err := textfile.Read(name, maxFile)
	if err != nil {
		return nil, fmt.Errorf("--config: %w", err)
	}
	return parseFile(name, textfile.Unix(text))
}

// Sets reports whether a text is a valid YAML file with a key.
func Sets(text, key string) bool {
	f, err := parseFile("", textfile.Unix(text))
	return err == nil && f.values[key].text != ""
}

// looseSpaceRE matches the spaces around values and comments. Web pages and word processors put
// no-break spaces there, which YAML takes for text.
var looseSpaceRE = regexp.MustCompile(`(?m)(?:^|[:,\[-])[ \x{a0}]+|[ \x{a0}]+(?:#|\r?$)`)

func parseFile(name, text string) (*settingsFile, error) {
	text = looseSpaceRE.ReplaceAllStringFunc(text, func(spaces string) string {
		return strings.ReplaceAll(spaces, "\u00a0", " ")
	})
	f := &settingsFile{name: name, text: text, values: map[string]fileValue{}}
	if err := f.checkColons(); err != nil {
		return nil, err
	}
	parsed, err := parser.ParseBytes([]byte(text), 0)
	if err != nil {
		if at := yaml.Error(nil); errors.As(err, &at) && at.GetToken() != nil && at.GetToken().Position != nil {
			return nil, f.errorAt(at.GetToken().Position.Line, at.GetMessage())
		}
		return nil, fmt.Errorf("%s is not YAML: %w", name, err)
	}
	seen := false
	for _, doc := range parsed.Docs {
		if doc.Body == nil {
			continue
		}
		if _, ok := doc.Body.(*ast.NullNode); ok {
			continue
		}
		line := doc.Body.GetToken().Position.Line
		if seen {
			return nil, f.errorAt(line, "a second YAML document begins here; the file must have only one")
		}
		seen = true
		m, ok := doc.Body.(ast.MapNode)
		if !ok {
			return nil, f.errorAt(line, "this is not a list of settings of the form KEY: VALUE")
		}
		for it := m.MapRange(); it.Next(); {
			if err := f.add(it.Key(), it.Value()); err != nil {
				return nil, err
			}
		}
	}
	return f, nil
}

// looseRE matches a line like "retain-size = 5GB" or "retain-size:5GB".
var looseRE = regexp.MustCompile(`^([a-z][a-z0-9-]*)(\s*=|:)\s*(\S.*)`)

// checkColons returns an error about lines that people write like this in other files. YAML takes
// such a line for a part of the value above it.
func (f *settingsFile) checkColons() error {
	n := 0
	for line := range strings.Lines(f.text) {
		n++
		m := looseRE.FindStringSubmatch(line)
		if m == nil || strings.HasPrefix(line, m[1]+": ") || strings.HasPrefix(line, m[1]+":\t") {
			continue
		}
		for _, s := range Settings() {
			switch {
			case s.Key != m[1]:
			case s.Secret:
				return f.secretAt(n, s)
			default:
				return f.errorAt(n, fmt.Sprintf("write a colon and a space after the name: %s: VALUE", s.Key))
			}
		}
	}
	return nil
}

// secretAt returns the error about a secret in the file.
func (f *settingsFile) secretAt(line int, s Setting) error {
	return f.errorAt(line, fmt.Sprintf("%s must not be in this file: write its value to a separate file "+
		"and give that file with %[1]s-file, or set %s", s.Key, s.Env()))
}

func (f *settingsFile) add(k ast.MapKeyNode, v ast.Node) error {
	key, line := k.GetToken().Value, k.GetToken().Position.Line
	setting, names := Setting{}, []string{}
	for _, s := range Settings() {
		if s.Key == key {
			setting = s
		}
		if !s.Secret {
			names = append(names, s.Key)
		}
	}
	switch {
	case setting.Key == "":
		return f.errorAt(line, fmt.Sprintf("%q is not a setting%s", key, suggest(key, names)))
	case setting.Secret:
		return f.secretAt(line, setting)
	}
	if _, twice := f.values[key]; twice {
		return f.errorAt(line, fmt.Sprintf("%s is set twice", key))
	}
	if v.GetToken().Type == token.NullType { // null or ~. A key without any value is more likely a mistake.
		return nil
	}
	text, ok := plainText(v)
	if list, is := v.(*ast.SequenceNode); is && len(list.Values) != 1 {
		ok = ok && setting.hasParts()
	}
	if !ok {
		return f.errorAt(line, fmt.Sprintf("%s needs a single value", key))
	}
	f.values[key] = fileValue{text: text, line: line}
	return nil
}

// plainText returns the text of a scalar. A list means the same as its values with commas.
func plainText(n ast.Node) (string, bool) {
	switch n := n.(type) {
	case *ast.StringNode:
		return n.Value, true
	case *ast.LiteralNode:
		return strings.TrimSpace(n.Value.Value), true
	case *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode:
		return n.GetToken().Value, true
	case *ast.SequenceNode:
		var list []string
		for _, value := range n.Values {
			text, ok := plainText(value)
			if _, nested := value.(*ast.SequenceNode); !ok || nested {
				return "", false
			}
			list = append(list, text)
		}
		return strings.Join(list, ","), true
	}
	return "", false
}

// suggest returns ` (did you mean "x"?)` for the setting that an unknown key may mean, or "".
func suggest(wrong string, keys []string) string {
	if d, ok := variable.Lookup(wrong); ok {
		wrong = d.Setting.Key
	}
	return input.Suggest(wrong, keys)
}
