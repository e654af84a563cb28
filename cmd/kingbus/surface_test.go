package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kingbus/cmd/kingbus/internal/cli"
	"kingbus/test/kit/wait"
)

// recordSurface names the commit of a release, which must be checked out.
var recordSurface = flag.String("record-surface", "", "record the public surface of this tree as that of `COMMIT`")

// surface is everything that people and programs use of a release, a line for each thing:
// commands, flags, settings, exit codes, routes, fields with their values, metrics with labels,
// statements with columns, variables, defaults, finding codes, alerts, and the JSON of commands.
type surface map[string]bool

func (s surface) add(format string, args ...any) { s[fmt.Sprintf(format, args...)] = true }

// releasedSurface is the recorded surface of 0.10.0.
const releasedSurface = "bb26936e.txt"

// TestSurface: whatever 0.10.0 offered still exists, unless the upgrade steps name the change.
func TestSurface(t *testing.T) {
	t.Parallel()
	now := surfaceOf(t, filepath.Join("..", ".."), os.Args[0])
	if *recordSurface != "" {
		name := filepath.Join("testdata", "surface", *recordSurface+".txt")
		text := strings.Join(slices.Sorted(maps.Keys(now)), "\n") + "\n"
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil { //nolint:gosec // it is a part of the repository
			t.Fatal(err)
		}
		return
	}
	now.addHidden(rootCommand(cli.Process{Stdout: io.Discard, Stderr: io.Discard}))
	released, changed := surfaceLines(t, releasedSurface), announcedChanges(t)
	if len(released) < 1000 {
		t.Errorf("%s: only %d lines", releasedSurface, len(released))
	}
	for _, line := range released {
		if !now[line] && !slices.Contains(changed, line) {
			t.Errorf("0.10.0 had this, and it is gone or has changed: %s", line)
		}
	}
	for _, line := range changed {
		if now[line] || !slices.Contains(released, line) {
			t.Errorf("changed.txt has an exception that is not needed: %s", line)
		}
	}
}

// announcedChanges returns the exceptions in changed.txt. It requires that the upgrade steps name each of them.
func announcedChanges(t *testing.T) (changed []string) {
	t.Helper()
	_, steps, _ := strings.Cut(string(read(t, "../../docs/upgrade-steps.md")), "\n## Steps for ")
	steps, _, _ = strings.Cut(steps, "\n## ")
	for _, line := range surfaceLines(t, "changed.txt") {
		exception, words, _ := strings.Cut(line, " => ")
		if words == "" || !strings.Contains(steps, words) {
			t.Errorf("the upgrade steps for this release lack the words %q about: %s", words, exception)
		}
		changed = append(changed, exception)
	}
	return changed
}

// surfaceLines reads a file of testdata/surface without its comments.
func surfaceLines(t *testing.T, name string) []string {
	t.Helper()
	lines := strings.Split(string(read(t, filepath.Join("testdata", "surface", name))), "\n")
	return slices.DeleteFunc(lines, func(line string) bool { return line == "" || line[0] == '#' })
}

// surfaceOf returns the surface of this version, from its program and its source tree.
func surfaceOf(t *testing.T, tree, program string) surface {
	t.Helper()
	s := surface{}
	run := func(args ...string) string { return printed(t, program, nil, args...) }
	s.addHelp(run, "kingbus")
	for _, row := range tableRows(run("config", "docs")) {
		name, _, _ := strings.Cut(strings.Trim(strings.Split(row[0], ",")[0], "`"), " ")
		s.add("setting %s %s default %s", name, row[1], row[2])
	}
	for _, row := range tableRows(string(read(t, filepath.Join(tree, "docs", "metrics.md")))) {
		s.add("metric %s %s {%s}", row[0], row[1], row[2])
	}
	s.addNode(t, program)
	s.addCode(t, tree)
	return s
}

// printed runs a command, and returns its standard output.
func printed(t *testing.T, program string, env []string, args ...string) string {
	t.Helper()
	if program == os.Args[0] { // without a process of its own: see beKingbus
		r := call(t, env, args...)
		if r.code != 0 {
			t.Fatalf("%s: %s", strings.Join(args, " "), r.stderr)
		}
		return r.stdout
	}
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Env = append(environ(), env...)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v", strings.Join(args, " "), err)
	}
	return string(out)
}

// tableRows returns the cells of all rows of a Markdown table that begin with code.
func tableRows(page string) (rows [][]string) {
	for line := range strings.SplitSeq(page, "\n") {
		if strings.HasPrefix(line, "| `") {
			cells := strings.Split(strings.Trim(line, "| "), " | ")
			for i := range cells {
				cells[i] = strings.TrimSpace(cells[i])
			}
			rows = append(rows, cells)
		}
	}
	return rows
}

var (
	helpCommand = regexp.MustCompile(`(?m)^  ([a-z-]+) +[A-Z]`)
	helpFlag    = regexp.MustCompile(`(?m)^  (?:-(\w), | {4})--([\w-]+)`)
	helpCode    = regexp.MustCompile(`(?m)^  (\d)  `)
)

// addHelp adds a command, its flags and the commands below it.
func (s surface) addHelp(run func(args ...string) string, command string) {
	s.add("command %s", command)
	help := run(append(strings.Fields(command)[1:], "--help")...)
	if _, codes, has := strings.Cut(help, "\nExit codes:\n"); has {
		for _, m := range helpCode.FindAllStringSubmatch(codes, -1) {
			s.add("exit code %s", m[1])
		}
	}
	_, flags, _ := strings.Cut(help, "\nFlags:\n")
	for _, m := range helpFlag.FindAllStringSubmatch(flags, -1) {
		s.addFlag(command, m[1], m[2])
	}
	_, commands, _ := strings.Cut(help, "\nUsage:\n")
	commands, _, _ = strings.Cut(commands, "\nFlags:\n")
	for _, m := range helpCommand.FindAllStringSubmatch(commands, -1) {
		s.addHelp(run, command+" "+m[1])
	}
}

func (s surface) addFlag(command, short, name string) {
	s.add("flag %s --%s", command, name)
	if short != "" {
		s.add("flag %s -%s", command, short)
	}
}

// addHidden adds old names, which work but are in no help text.
func (s surface) addHidden(cmd *cobra.Command) {
	s.add("command %s", cmd.CommandPath())
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			s.addFlag(cmd.CommandPath(), f.Shorthand, f.Name)
		}
	})
	for _, c := range cmd.Commands() {
		s.addHidden(c)
	}
}

// addNode adds what a running node offers.
func (s surface) addNode(t *testing.T, program string) {
	t.Helper()
	d := serveProgram(t, program, t.TempDir())
	response, err := http.Get("http://" + d.admin + "/api/v1/openapi.json") //nolint:noctx // a local node
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	var api openAPI
	if err := json.NewDecoder(response.Body).Decode(&api); err != nil {
		t.Fatal(err)
	}
	s.addAPI(&api)

	password := writeFile(t, "pw", secret+"\n")
	d.want(0, nil, "user", "add", "root", "--super", "--password-file", password)
	for _, command := range []string{
		"status", "source show", "node list", "binlog list", "replica list", "user list", "config show", "config docs",
		"archive key", "node secret", "console",
	} {
		var v any
		text := printed(t, program, d.env(), append(strings.Fields(command), "--json")...)
		if err := json.Unmarshal([]byte(text), &v); err != nil {
			t.Fatalf("%s --json: %v", command, err)
		}
		s.addJSON("json kingbus "+command, v)
	}
	c := d.mustLogin("root")
	defer func() { _ = c.Close() }()
	for _, sql := range surfaceLines(t, "statements.sql") {
		ctx, cancel := context.WithTimeout(t.Context(), wait.Limit())
		result, err := c.Query(ctx, sql)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("%s: %v", sql, err)
		}
		if err != nil {
			continue
		}
		s.add("statement %s", sql)
		for _, column := range result.Columns {
			s.add("statement %s: column %s", sql, column.Name)
		}
		if sql == "SHOW VARIABLES" || sql == "SHOW STATUS" {
			for _, row := range result.Rows {
				s.add("%s: %s", sql, row[0])
			}
		}
	}
}

// addJSON adds the keys of a JSON value.
func (s surface) addJSON(at string, v any) {
	switch v := v.(type) {
	case map[string]any:
		for key, value := range v {
			s.add("%s .%s", at, key)
			s.addJSON(at+" ."+key, value)
		}
	case []any:
		for _, value := range v {
			s.addJSON(at+" []", value)
		}
	}
}

// openAPI is what the test uses of the description of the HTTP API.
type openAPI struct {
	Paths map[string]map[string]struct {
		Internal    bool `json:"x-kingbus-internal"`
		RequestBody struct{ Content map[string]media }
		Responses   map[string]struct{ Content map[string]media }
	}
	Components struct{ Schemas map[string]*apiSchema }
}

type media struct{ Schema *apiSchema }

type apiSchema struct {
	Ref                  string `json:"$ref"`
	Type                 any
	Enum                 []any
	Properties           map[string]*apiSchema
	Items                *apiSchema
	AdditionalProperties json.RawMessage // a schema, or false
}

func (s surface) addAPI(api *openAPI) {
	for path, operations := range api.Paths {
		for method, op := range operations {
			if op.Internal {
				continue
			}
			at := strings.ToUpper(method) + " " + path
			s.add("route %s", at)
			for kind, m := range op.RequestBody.Content {
				s.addField(api, at+" gets "+kind, m.Schema, 0)
			}
			for code, answer := range op.Responses {
				for kind, m := range answer.Content {
					s.addField(api, at+" answers "+code+" "+kind, m.Schema, 0)
				}
			}
		}
	}
}

// addField adds a field of a request or an answer, with its values and the fields in it.
func (s surface) addField(api *openAPI, at string, f *apiSchema, depth int) {
	if f == nil || depth > 12 {
		return
	}
	if f.Ref != "" {
		f = api.Components.Schemas[f.Ref[strings.LastIndexByte(f.Ref, '/')+1:]]
	}
	s.add("field %s: %v", at, f.Type)
	for _, value := range f.Enum {
		s.add("field %s = %v", at, value)
	}
	for name, field := range f.Properties {
		s.addField(api, at+" ."+name, field, depth+1)
	}
	s.addField(api, at+" []", f.Items, depth+1)
	var other apiSchema
	if json.Unmarshal(f.AdditionalProperties, &other) == nil {
		s.addField(api, at+" {}", &other, depth+1)
	}
}
