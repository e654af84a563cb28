package pages

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEncrypted(t *testing.T) {
	files := map[string][]byte{
		"empty.ibd": nil, "plain/ib_logfile0": []byte("Phys"), "encrypted/ib_logfile0": []byte("\xd0hys"),
		"plain/#ib_redo7": make([]byte, 2048), "encrypted/#ib_redo7": append(make([]byte, 1024), "lCC"...),
	}
	for name, data := range golden(t) {
		files[name+".ibd"] = data
	}
	dir := t.TempDir()
	for name, data := range files {
		path := filepath.Join(dir, filepath.Base(name))
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := Encrypted(path); err != nil || got != strings.Contains(name, "encrypted") {
			t.Errorf("%s: got %v and %v", name, got, err)
		}
	}
}
