package console

import (
	"embed"
	"fmt"
	"html/template"
	"io"
	"io/fs"
	"path"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"kingbus/internal/health/verdict"
	"kingbus/internal/settings/config"
)

//go:embed pages
var pages embed.FS

//go:embed files
var files embed.FS

// parsed returns the templates. Most starts of kingbus are commands, which never need them.
var parsed = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{
		"size": size, "ms": milliseconds, "short": short, "prose": prose, "visible": visible, "count": count,
		"utc": utc, "span": span,
	}).ParseFS(pages, "pages/*.html"))
})

// render writes a page.
func render(w io.Writer, name string, data any) error { return parsed().ExecuteTemplate(w, name, data) }

// asset returns a file that the pages load, and its media type. The error is fs.ErrNotExist.
func asset(name string) (b []byte, kind string, err error) {
	kinds := map[string]string{
		".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8", ".svg": "image/svg+xml",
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

func utc(t time.Time) string { return t.UTC().Format(time.DateTime) }

func milliseconds(us uint64) string { return fmt.Sprintf("%.1f ms", float64(us)/1000) }

// short cuts a long text.
func short(most int, text string) string {
	r := []rune(text)
	if len(r) <= most {
		return string(r)
	}
	return string(r[:most]) + "…"
}

// count returns a number with a noun.
func count(n uint64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// sentence capitalizes a text, unless it begins with a name such as kingbus, db1 or primary-listen.
func sentence(text string) string {
	word, _, _ := strings.Cut(text, " ")
	if word == "" || word == "kingbus" || strings.ContainsFunc(word, func(r rune) bool { return r < 'a' || r > 'z' }) {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

// piece is a part of a message.
type piece struct {
	Text string
	Code bool
}

// prose prepares a message for a page. Backticks mark code, and network errors become one statement.
func prose(text string) (out []piece) {
	for i, part := range strings.Split(visible(short(1000, verdict.Plain(text))), "`") {
		out = append(out, piece{part, i%2 == 1})
	}
	return out
}

// printable reports whether a text has only characters that people see, and blanks.
func printable(text string) bool {
	return utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) })
}

// visible writes control characters as escapes. A browser shows them as boxes, or reverses the text after them.
func visible(text string) string {
	var out strings.Builder
	for _, r := range text {
		switch {
		case unicode.IsControl(r) && !unicode.IsSpace(r):
			fmt.Fprintf(&out, `\x%02x`, r)
		case unicode.Is(unicode.Bidi_Control, r):
			fmt.Fprintf(&out, `\u%04x`, r)
		default:
			out.WriteRune(r)
		}
	}
	return out.String()
}
