// Package keytest makes keys for tests of the encryption at rest, and searches files for plain text.
package keytest

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"filippo.io/age"

	"kingbus/internal/raftlog/datakey"
)

// New returns a new key.
func New(t testing.TB) *age.HybridIdentity {
	t.Helper()
	key, err := age.GenerateHybridIdentity()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// Save replaces a key file, all or nothing, and returns its path.
func Save(t testing.TB, path string, keys ...age.Identity) string {
	t.Helper()
	var text []byte
	for _, key := range keys {
		text = fmt.Appendln(text, key)
	}
	if err := errors.Join(os.WriteFile(path+".new", text, 0o600), os.Rename(path+".new", path)); err != nil {
		t.Fatal(err)
	}
	return path
}

// Load reads a key file.
func Load(t testing.TB, path string) datakey.Identities {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	keys, err := age.ParseIdentities(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

// Grep returns the files at or below a path that contain a text.
func Grep(t testing.TB, root, text string) (found []string) {
	t.Helper()
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		if bytes.Contains(content, []byte(text)) {
			found = append(found, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}
