package ephemeral

import (
	"bytes"
	"io"
	"os"
	"slices"
	"testing"
)

func TestEncrypt(t *testing.T) {
	raw, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = raw.Close() }()
	text := bytes.Repeat([]byte("a card number "), 20_000)
	var before []byte
	for _, step := range []int{1001, 70_001} {
		f := Encrypt(raw)
		w := io.NewOffsetWriter(f, 0)
		for part := range slices.Chunk(text, step) {
			if _, err := w.Write(part); err != nil {
				t.Fatal(err)
			}
		}
		for _, off := range []int{0, 1, 15, 16, 17, 65_537, len(text) - 1} {
			got, err := io.ReadAll(io.NewSectionReader(f, int64(off), 1<<20))
			if err != nil || !bytes.Equal(got, text[off:]) {
				t.Errorf("from %d: got %.30q, %v", off, got, err)
			}
		}
		stored, err := os.ReadFile(raw.Name())
		if err != nil || bytes.Contains(stored, []byte("card number")) || bytes.Equal(stored, before) {
			t.Errorf("the file has plain text, or the same key again: %.30q, %v", stored, err)
		}
		before = stored
	}
}
