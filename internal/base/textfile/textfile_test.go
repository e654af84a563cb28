package textfile

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"kingbus/test/kit/saved"
)

func TestForms(t *testing.T) {
	const want = "# ü 上 😀\nkey  1" // in UTF-16, 上 has the byte of LF
	for form, content := range saved.Forms(want + "\n") {
		if got, err := ReadTrimmed(saved.File(t, content)); err != nil || strings.Trim(got, "\n") != want {
			t.Errorf("%s: %q, %v", form, got, err)
		}
	}
	for form, content := range saved.Encodings(want) {
		open := io.MultiReader(strings.NewReader(content), iotest.ErrReader(errors.New("read after the first line")))
		if got, err := ReadLine(iotest.OneByteReader(open), "f"); err != nil || got != "# ü 上 😀\n" {
			t.Errorf("the first line, %s: %q, %v", form, got, err)
		}
	}
}

func TestRefusals(t *testing.T) {
	path := saved.File(t, "123456789")
	if _, err := Read(path, 8); err == nil || !strings.Contains(err.Error(), path+" is too large, with more than 8") {
		t.Errorf("a large file: %v", err)
	}
	if _, err := Read(filepath.Join(t.TempDir(), "none"), 8); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
	if _, err := ReadLine(strings.NewReader(strings.Repeat("a", MaxSize+1)), "f"); err == nil {
		t.Error("a long line was cut")
	}
}

func TestPassword(t *testing.T) {
	for _, tc := range []struct{ text, want, warning string }{
		{"s3 cret", "s3 cret", ""},
		{"s3cret\r\n\r\n", "s3cret", ""},
		{"s3cret\xe4\n", "s3cret\xe4", ""}, // latin1
		{"s3cret \n", "s3cret ", "a space"},
		{"\ts3cret\n", "\ts3cret", "a space"},
		{"s3cret\u200b", "s3cret\u200b", "invisible"},
		{"s3cret\n \n", "s3cret\n ", "more than one line"},
		{"\ns3cret\n", "\ns3cret", "more than one line"},
		{"p\x00w\x00\n\x00", "p\x00w\x00\n\x00", "NUL bytes"},
	} {
		got, warning := Password(tc.text, "f")
		if got != tc.want || (warning == "") != (tc.warning == "") || !strings.Contains(warning, tc.warning) ||
			strings.Contains(warning, "s3") {
			t.Errorf("%q: %q, %q", tc.text, got, warning)
		}
	}
}

// FuzzRead: no file is cut, plain text keeps its bytes, and all forms of a text mean the same.
func FuzzRead(f *testing.F) {
	for _, s := range []string{"", "a \r\n\r\n b", "\xff\xfea", "\ufeffü\r", "\xfe\xff\xd8\x00", "a\x00", "\xe4\n"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if _, err := ReadAll(strings.NewReader(s+"x"), "f", len(s)); err == nil {
			t.Error("the file was cut")
		}
		text, err := ReadAll(strings.NewReader(s), "f", len(s))
		plain := !strings.HasPrefix(s, "\ufeff") &&
			!strings.HasPrefix(s, "\xff\xfe") && !strings.HasPrefix(s, "\xfe\xff")
		if plain && (err != nil || text != s) {
			t.Errorf("plain text has become %q, %v", text, err)
		}
		password, _ := Password(text, "f")
		if rest, ok := strings.CutPrefix(text, password); !ok || strings.Trim(rest, "\r\n") != "" {
			t.Errorf("the password has become %q", password)
		}
		if !utf8.ValidString(s) {
			return
		}
		want := Trim("a" + s + "z")
		for form, content := range saved.Forms("#" + want) {
			got, err := ReadAll(strings.NewReader(content), "f", len(content))
			if err != nil || strings.Trim(Trim(got), "\n") != "#"+want {
				t.Errorf("%s: %q, %v", form, got, err)
			}
		}
	})
}
