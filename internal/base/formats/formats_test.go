package formats_test

import (
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/test/kit/formattest"
)

var update = flag.Bool("update", false, "generate docs/format/records.md (make docs)")

// TestDeclarations: the declarations and the recorded lists name the same format for each field.
func TestDeclarations(t *testing.T) {
	has := map[string]bool{}
	for f, format := range formattest.Recorded(t) {
		has[fmt.Sprint(f.Kind, " ", f.Record, " ", f.Path)] = true
		r, declared := formats.Find(f.Kind, f.Record)
		if !declared || r.FormatOf(f.Path) != format {
			t.Errorf("format %d added this field, but the declaration says %d: %s", format, r.FormatOf(f.Path), f)
		}
	}
	for _, r := range formats.Records() {
		for _, field := range append(slices.Collect(maps.Keys(r.Later)), formattest.Whole) {
			if name := fmt.Sprint(r.Kind, " ", r.Name, " ", field); !has[name] {
				t.Errorf("no list in test/kit/formattest/recorded has %s", name)
			}
		}
		for field, format := range r.Later {
			if r.Kind == formats.Setting && (format > formats.Newest || strings.Contains(field, ".")) {
				t.Errorf("%s of the setting %s must be a top-level field, of a format up to formats.Newest",
					field, r.Name)
			}
		}
	}
}

func TestVersions(t *testing.T) {
	versions := formats.Versions()
	if len(versions) != formats.Newest {
		t.Errorf("Versions describes %d formats, but the newest is %d", len(versions), formats.Newest)
	}
	for i, v := range versions {
		if int(v.Number) != i+1 {
			t.Errorf("format %d is in row %d", v.Number, i+1)
		}
	}
}

// TestTypesAreChecked: the tests call formattest.Check once for each record that is JSON.
func TestTypesAreChecked(t *testing.T) {
	records, calls := 0, 0
	for f := range formattest.Recorded(t) {
		if f.Path == formattest.Whole && f.Type != "bytes" {
			records++
		}
	}
	call, code := regexp.MustCompile(`(?m)^\tformattest\.Check\[`), os.DirFS("../..")
	err := fs.WalkDir(code, ".", func(file string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(file, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(code, file)
		calls += len(call.FindAll(text, -1))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if calls != records {
		t.Errorf("the lists have %d records, but the tests have %d calls of formattest.Check", records, calls)
	}
}

const pageHead = `# Settings, reports and archive objects

<!-- Generated from internal/base/formats by "make docs". -->

Nodes of different releases share these values. Each field has the [data format](#data-formats) of
the first release that knew it. A name that ends with a slash is a prefix.

Older nodes may refuse a setting with an unknown field. While the cluster's format lacks a field:

- A command that needs the field is refused, with advice to finish the upgrade.
- An automatic action, such as a failover, leaves the field out and goes on.

Older nodes ignore unknown keys of the settings, and unknown fields of reports and archive objects.

## Add a field

1. Declare the field in ~internal/base/formats~, with a format that is not released yet.
2. Add the line that the failing test prints to that format's list in
   ~test/kit/formattest/recorded~. The list of a released format never grows, and loses only a field
   that neither this release nor the previous one needs.
3. For a field of a setting, raise ~formats.Newest~ to that format, and describe it in
   ~formats.Versions~. Give the field ~omitempty~, so that only the commands that need it are
   refused.
4. Run ~make docs~.

A new record also needs a call of ~formattest.Check~ in the package that has its type. A node refuses
to write a setting, a report or an archive object whose name is not declared.
`

const variablesHead = `
## Variables

~SET GLOBAL~ and ~kingbus config set~ refuse a variable until the cluster writes its format. A
stored value can always be reset. Declare a new variable in ~formats.Variables~. If it joins a
released format, name the releases that ignore it, there and in ~docs/upgrade.md~.

| name | format |
| --- | --- |
`

// TestPage: docs/format/records.md matches the declarations.
func TestPage(t *testing.T) {
	const file = "../../../docs/format/records.md"
	titles := map[formats.Kind]string{
		formats.Setting: "Settings of the cluster", formats.Report: "Reports between nodes",
		formats.Object: "Objects of the archive",
	}
	recorded := formattest.Recorded(t)
	var page strings.Builder
	page.WriteString(strings.ReplaceAll(pageHead, "~", "`"))
	page.WriteString("\n## Data formats\n\n[Upgrade](../upgrade.md#downgrade) has the format of each release.\n\n" +
		"| format | added to the log and the checkpoints |\n| --- | --- |\n")
	for _, v := range formats.Versions() {
		fmt.Fprintf(&page, "| %d | %s |\n", v.Number, v.Added)
	}
	var kind formats.Kind
	for _, r := range formats.Records() {
		if r.Kind != kind {
			kind = r.Kind
			fmt.Fprintf(&page, "\n## %s\n\n| name | format | content | type and fields | later fields |\n"+
				"| --- | --- | --- | --- | --- |\n", titles[kind])
		}
		page.WriteString(row(r, recorded))
	}
	page.WriteString(strings.ReplaceAll(variablesHead, "~", "`"))
	for _, v := range formats.Variables() {
		fmt.Fprintf(&page, "| `%s` | %d |\n", v.Name, v.Since)
	}
	if *update {
		if err := os.WriteFile(file, []byte(page.String()), 0o644); err != nil { //nolint:gosec // a page of the docs
			t.Fatal(err)
		}
	}
	if text, err := os.ReadFile(file); err != nil || string(text) != page.String() {
		t.Errorf("docs/format/records.md is out of date: run make docs (%v)", err)
	}
}

// row returns the line of the page for a record. It names the top-level fields.
func row(r formats.Record, recorded map[formattest.Field]uint16) string {
	var whole string
	var fields, later []string
	for f, format := range recorded {
		switch {
		case f.Kind != r.Kind || f.Record != r.Name || format != r.Since:
		case f.Path == formattest.Whole:
			whole = f.Type
		case !strings.Contains(f.Path, "."):
			fields = append(fields, "`"+f.Path+"`")
		}
	}
	if len(fields) > 0 {
		slices.Sort(fields)
		whole += ": " + strings.Join(fields, ", ")
	}
	for _, field := range slices.Sorted(maps.Keys(r.Later)) {
		later = append(later, fmt.Sprintf("`%s` (%d)", field, r.Later[field]))
	}
	return fmt.Sprintf("| `%s` | %d | %s | %s | %s |\n", r.Name, r.Since, r.Doc, whole, strings.Join(later, ", "))
}
