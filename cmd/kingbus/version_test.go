package main

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"testing"

	"kingbus/internal/base/formats"
)

func TestVersionJSON(t *testing.T) {
	r := call(t, nil, "version", "--json")
	var got buildInfo
	if err := json.Unmarshal([]byte(r.stdout), &got); err != nil || got.Version != version ||
		got.DataFormat != formats.Newest {
		t.Errorf("got %+v, %v", r, err)
	}
}

// TestVersionEverywhere: the files that cannot read the version have the same number.
func TestVersionEverywhere(t *testing.T) {
	for path, pattern := range map[string]string{
		"cmd/kingbus/version.go":     `(?m)^var version = "(\d+\.\d+\.\d+)"$`, // as the Makefile reads it
		"CHANGELOG.md":               `(?m)^## (\d\S*)`,
		"docs/upgrade.md":            `(?m)^ +kingbus\t(.*)$`,
		"packaging/chart/Chart.yaml": `(?m)^appVersion: "(.*)"$`, // `make manifests` writes it
	} {
		text, err := os.ReadFile("../../" + path)
		if err != nil {
			t.Fatal(err)
		}
		found := regexp.MustCompile(pattern).FindStringSubmatch(string(text))
		if found == nil || found[1] != version {
			t.Errorf("%s has %q, want version %s", path, found, version)
		}
	}
}

// TestFormatOfVersion: the table of data formats in docs/upgrade.md ends with this version.
func TestFormatOfVersion(t *testing.T) {
	text, err := os.ReadFile("../../docs/upgrade.md")
	table := fmt.Sprintf(`(?m)^\| version .* %s \|\n.*\n\| \[data format\].* %d \|$`,
		regexp.QuoteMeta(version), formats.Newest)
	if err != nil || !regexp.MustCompile(table).Match(text) {
		t.Errorf("docs/upgrade.md does not give version %s the format %d: %v", version, formats.Newest, err)
	}
}
