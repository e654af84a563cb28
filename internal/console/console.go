// Package console has the web pages of a node: their templates, styles and scripts, which are embedded in
// the program. Package admin serves them, and fills them with what its API answers.
//
// The pages come as HTML. Names from the binlog and from clients pass through html/template, which escapes
// them. The script replaces the parts that change, draws lines and a graph, and copies commands. Nothing is
// loaded from elsewhere.
package console

import (
	"embed"
	"fmt"
	"html/template"
	"io"
	"io/fs"
	"path"
	"regexp"
	"strings"
	"time"

	"kingbus/internal/settings/config"
)

//go:embed pages
var pages embed.FS

// uplot.js and uplot.css are uPlot 1.6.32 (uplot-license.txt), unchanged.
//
//go:embed files
var files embed.FS

var parsed = template.Must(template.New("").Funcs(template.FuncMap{
	"size": size, "ms": milliseconds, "short": short,
}).ParseFS(pages, "pages/*.html"))

// Write writes a page.
func Write(w io.Writer, name string, data any) error { return parsed.ExecuteTemplate(w, name, data) }

// Asset returns a file that the pages load, and its media type. The error is fs.ErrNotExist.
func Asset(name string) (b []byte, kind string, err error) {
	kinds := map[string]string{
		".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8", ".svg": "image/svg+xml",
		".txt": "text/plain; charset=utf-8",
	}
	if !fs.ValidPath(name) || strings.Contains(name, "/") {
		return nil, "", fs.ErrNotExist
	}
	b, err = files.ReadFile("files/" + name)
	return b, kinds[path.Ext(name)], err
}

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_@%+=:,./-]+$`)

// Command returns a command that a user can copy into a shell, whatever the words contain.
func Command(words ...any) string {
	out := make([]string, len(words))
	for i, w := range words {
		if out[i] = fmt.Sprint(w); !plainWord.MatchString(out[i]) {
			out[i] = "'" + strings.ReplaceAll(out[i], "'", `'\''`) + "'"
		}
	}
	return strings.Join(out, " ")
}

// size formats a number of bytes.
func size(bytes any) string {
	var n uint64
	_, _ = fmt.Sscan(fmt.Sprint(bytes), &n) // a negative size counts as 0
	return config.FormatSize(n)
}

// Span formats seconds with a precision that suits people.
func Span(s float64) string {
	d := time.Duration(s * float64(time.Second))
	switch {
	case d < time.Second:
		return "0 s"
	case d < time.Minute:
		return fmt.Sprintf("%d s", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%d min", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", int(d.Hours()))
	}
	return fmt.Sprintf("%d days", int(d.Hours()/24))
}

func milliseconds(us uint64) string { return fmt.Sprintf("%.1f ms", float64(us)/1000) }

// short cuts a long text.
func short(most int, text string) string {
	r := []rune(text)
	if len(r) <= most {
		return string(r)
	}
	return string(r[:most]) + "…"
}
