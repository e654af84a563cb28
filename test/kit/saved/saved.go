// Package saved writes a text as editors, password managers and Windows save it.
package saved

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

// Encodings returns the same characters in each encoding, by its name.
func Encodings(text string) map[string]string {
	var little, big []byte
	for _, u := range utf16.Encode([]rune(text)) {
		little, big = append(little, byte(u), byte(u>>8)), append(big, byte(u>>8), byte(u))
	}
	return map[string]string{
		"UTF-8": text, "UTF-8 with BOM": "\ufeff" + text,
		"UTF-16LE with BOM": "\xff\xfe" + string(little), "UTF-16BE with BOM": "\xfe\xff" + string(big),
	}
}

// Forms returns the Encodings, and the text with other line ends and with spaces around its lines.
func Forms(text string) map[string]string {
	forms := Encodings(text)
	for name, end := range map[string]string{
		"CRLF": "\r\n", "CR": "\r", "trailing spaces": " \n", "no-break spaces": "\u00a0\n",
	} {
		forms[name] = strings.ReplaceAll(text, "\n", end)
	}
	forms["PowerShell"] = Encodings(forms["CRLF"])["UTF-16LE with BOM"]
	forms["indented"] = "  " + strings.ReplaceAll(text, "\n", "\n  ")
	forms["blank lines"] = "\n" + text + "\n \n"
	forms["no last line end"] = strings.TrimSuffix(text, "\n")
	return forms
}

// File returns the path of a new private file with this content.
func File(t testing.TB, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "saved")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
