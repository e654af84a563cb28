package console

import (
	"embed"
	"fmt"
	"html/template"
	"io"
	"io/fs"
	"path"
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

// render writes a page.
func render(w io.Writer, name string, data any) error { return parsed.ExecuteTemplate(w, name, data) }

// asset returns a file that the pages load, and its media type. The error is fs.ErrNotExist.
func asset(name string) (b []byte, kind string, err error) {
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

// size formats a number of bytes.
func size(bytes any) string {
	var n uint64
	_, _ = fmt.Sscan(fmt.Sprint(bytes), &n) // a negative size counts as 0
	return config.FormatSize(n)
}

// span formats seconds with a precision that suits people.
func span(s float64) string {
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
