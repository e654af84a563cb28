// Package textfile reads the small files that people save: passwords, tokens, keys, certificates, settings
// and lists. Editors, password managers and Windows add byte order marks, UTF-16, CRLF and spaces to them.
//
// A file that is too large is an error, and is never cut. Errors and warnings never quote the content.
package textfile

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"

	utf "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// MaxSize is the usual limit for a file, in bytes. It has room for any bundle of certificates.
const MaxSize = 16 << 20

// Read returns the text of a file with at most limit bytes. See Decode for its encodings.
// The file may be a pipe. Errors name the file, and wrap those of the system.
func Read(path string, limit int) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }() // the file was only read
	return ReadAll(f, path, limit)
}

// ReadAll is Read for an open file. name is for errors.
func ReadAll(r io.Reader, name string, limit int) (string, error) {
	b, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if err := cmp.Or(err, checkSize(b, name, limit)); err != nil {
		return "", err
	}
	return Decode(b), nil
}

func checkSize(b []byte, name string, limit int) error {
	if len(b) > limit {
		return fmt.Errorf("%s is too large, with more than %d bytes: check that it is the right file", name, limit)
	}
	return nil
}

// Decode removes a byte order mark, and decodes UTF-16 if the mark says so. All else stays as it is.
func Decode(b []byte) string {
	b, _, _ = transform.Bytes(utf.BOMOverride(transform.Nop), b) // a decoder replaces what it cannot read
	return string(b)
}

// ReadTrimmed is Read and Trim, for a file in which the spaces around a line have no meaning.
func ReadTrimmed(path string) (string, error) {
	text, err := Read(path, MaxSize)
	return Trim(text), err
}

// ReadLine is ReadAll for the first line. It waits only for that line and for three bytes, so r may be a terminal.
func ReadLine(r io.Reader, name string) (string, error) {
	text := transform.NewReader(r, utf.BOMOverride(transform.Nop))
	line, err := bufio.NewReader(io.LimitReader(text, MaxSize+1)).ReadBytes('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	if err := checkSize(line, name, MaxSize); err != nil {
		return "", err
	}
	return string(line), nil
}

// Unix returns text without a byte order mark, and with LF at the ends of its lines.
func Unix(text string) string {
	return strings.ReplaceAll(strings.ReplaceAll(strings.TrimPrefix(text, "\ufeff"), "\r\n", "\n"), "\r", "\n")
}

// Trim is Unix, and also removes the invisible characters around each line. The lines keep their numbers.
func Trim(text string) string {
	var b strings.Builder
	for line := range strings.Lines(Unix(text)) {
		b.WriteString(strings.TrimFunc(line, invisible))
		if strings.HasSuffix(line, "\n") {
			b.WriteByte('\n')
		}
	}
	return b.String()
}

// invisible includes the byte order marks of joined files, and the zero-width spaces of web pages.
func invisible(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }

// Password returns the password in a text: all of it, except the line breaks at its end. MySQL allows spaces
// and line breaks in a password, so they stay. If they look like a mistake, there is a warning about name.
func Password(text, name string) (password, warning string) {
	password = strings.TrimRight(text, "\r\n")
	switch {
	case strings.ContainsRune(password, 0):
		warning = "has NUL bytes, as UTF-16 without a byte order mark does"
	case strings.ContainsAny(password, "\r\n"):
		warning = "has more than one line. All lines count, also blank ones"
	case strings.TrimFunc(password, invisible) != password:
		warning = "begins or ends with a space or an invisible character, which counts as a part of it"
	default:
		return password, ""
	}
	return password, fmt.Sprintf("the password from %s %s. If that is a mistake, correct it there", name, warning)
}
