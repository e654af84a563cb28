package main

import (
	"cmp"
	"encoding"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kingbus/cmd/kingbus/internal/binlogs"
	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/cmd/kingbus/internal/monitor"
	"kingbus/cmd/kingbus/internal/operate"
	"kingbus/cmd/kingbus/internal/repair"
	"kingbus/cmd/kingbus/internal/setup"
	"kingbus/internal/mysql/sysvar"
	"kingbus/internal/recovery/backup/restorer"
	"kingbus/internal/setup/install"
	"kingbus/internal/setup/prepare"
	"kingbus/internal/setup/schedule"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/archive/inspect"
)

// ownJSON returns the result of each command whose JSON is no response of the API. addNode runs those that
// print a map.
func ownJSON() map[string]any {
	return map[string]any{
		"(any change)":           cli.Changed{},
		"(any binlog file)":      cli.Exported{},
		"archive probe":          binlogs.Probed{},
		"backup create":          backups.Manifest{},
		"backup list":            inspect.BackupList{},
		"backup schedule":        schedule.Result{},
		"backup test":            binlogs.TestedBackups{},
		"config check":           setup.CheckedConfig{},
		"config docs":            []setup.SettingDoc{},
		"config set":             setup.SettingsChanged{},
		"config show":            []setup.ShownSetting{},
		"health":                 monitor.HealthResult{},
		"init, join":             setup.Result{},
		"inspect":                repair.Inspected{},
		"instances":              []monitor.LocalInstance{},
		"node certificate":       []operate.Reissued{},
		"recover":                repair.Recovered{},
		"recover --from-archive": repair.RecoveredArchive{},
		"restore into":           restorer.Outcome{},
		"restore replay":         binlogs.Restored{},
		"restore table":          binlogs.RestoredTables{},
		"server compare":         operate.Compared{},
		"server install":         install.Result{},
		"server options":         sysvar.Options{},
		"server prepare":         prepare.Plan{}, // also leave and rotate-password
		"server rejoin":          operate.Rejoined{},
		"undo":                   binlogs.Undone{},
		"version":                buildInfo{},
	}
}

// addCode adds the parts of the surface that only the source tree shows.
func (s surface) addCode(t *testing.T, tree string) {
	t.Helper()
	s.addDefaults(rootCommand(cli.Process{Stdout: io.Discard, Stderr: io.Discard}))
	types := map[reflect.Type]bool{}
	for command, result := range ownJSON() {
		s.addType("result of "+command, reflect.TypeOf(result), types)
	}
	listed := map[string]bool{}
	for seen := range types {
		listed[seen.String()] = true
	}
	for _, name := range jsonTypes(t) {
		if !listed[name] {
			t.Errorf("the type %s has JSON fields: add its command to ownJSON", name)
		}
	}

	alerts := read(t, filepath.Join(tree, "monitoring", "alerts.yml"))
	for _, m := range regexp.MustCompile(`- alert: (\w+)`).FindAllSubmatch(alerts, -1) {
		s.add("alert %s", m[1])
	}
	literals := map[string]bool{} // the page could keep a code that the product has renamed
	for _, layer := range []string{"admin", "failover", "health"} {
		for text := range strings.SplitSeq(goSource(t, filepath.Join(tree, "internal", layer)), `"`) {
			literals[text] = true
		}
	}
	findings := read(t, filepath.Join(tree, "docs", "findings.md"))
	for _, m := range regexp.MustCompile(`\n### ([a-z0-9_]+)\n`).FindAllSubmatch(findings, -1) {
		if !literals[string(m[1])] {
			t.Errorf("findings.md has the code %s, which the product lacks", m[1])
		}
		s.add("finding %s", m[1])
	}
}

// jsonTypes returns the structs with JSON fields in this package and in those below it, as PACKAGE.NAME.
func jsonTypes(t *testing.T) (names []string) {
	t.Helper()
	var pkg string
	for declaration := range strings.SplitSeq(goSource(t, "."), "\ntype ") {
		name, _, _ := strings.Cut(declaration, " ")
		fields, _, _ := strings.Cut(declaration, "\n}")
		if strings.HasPrefix(fields, name+" struct {\n") && strings.Contains(fields, "`json:") {
			names = append(names, pkg+"."+name)
		}
		for _, m := range packageClause.FindAllStringSubmatch(declaration, -1) { // further files begin here
			pkg = m[1]
		}
	}
	if !slices.Contains(names, "main.buildInfo") || !slices.Contains(names, "cli.Changed") {
		t.Errorf("the search for types with JSON fields has found only %q", names)
	}
	return names
}

var packageClause = regexp.MustCompile(`(?m)^package (\w+)$`)

// goSource returns the text of all Go files below a directory, without the tests.
func goSource(t *testing.T, dir string) string {
	t.Helper()
	var all strings.Builder
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") {
			all.Write(read(t, filepath.Join(dir, name)))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}

// addDefaults adds the default of each flag of a command, and of the commands below it.
func (s surface) addDefaults(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		value := f.DefValue
		if value == "[]" { // a flag may become repeatable
			value = ""
		}
		s.add("default %s --%s=%s", cmd.CommandPath(), f.Name, value)
	})
	for _, sub := range cmd.Commands() {
		s.addDefaults(sub)
	}
}

// addType adds the JSON type of a value, and of all values in it. seen collects the structs.
func (s surface) addType(at string, t reflect.Type, seen map[reflect.Type]bool) {
	switch kind := t.Kind(); {
	case kind == reflect.Pointer:
		s.addType(at, t.Elem(), seen)
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		s.add("%s: string", at)
	case kind == reflect.Slice, kind == reflect.Array:
		s.addType(at+" []", t.Elem(), seen)
	case kind == reflect.Map:
		s.addType(at+" {}", t.Elem(), seen)
	case kind == reflect.Struct:
		seen[t] = true
		for field := range t.Fields() {
			s.addMember(at, field, seen)
		}
	case kind >= reflect.Int && kind <= reflect.Uint64:
		s.add("%s: integer", at)
	default:
		s.add("%s: %s", at, kind)
	}
}

func (s surface) addMember(at string, field reflect.StructField, seen map[reflect.Type]bool) {
	tag := strings.Split(field.Tag.Get("json"), ",")
	name, options, t := tag[0], tag[1:], field.Type
	if field.Anonymous && name == "" {
		s.addType(at, t, seen)
		return
	}
	if !field.IsExported() || name == "-" {
		return
	}
	at += " ." + cmp.Or(name, field.Name)
	if !slices.Contains(options, "omitempty") && !slices.Contains(options, "omitzero") {
		s.add("%s is always there", at)
	}
	if slices.Contains(options, "string") {
		t = reflect.TypeFor[string]()
	}
	s.addType(at, t, seen)
}
