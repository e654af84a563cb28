package install

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"kingbus/internal/base/setupnote"
	"kingbus/internal/mysql/optionfile"
	"kingbus/internal/mysql/portable"
	"kingbus/internal/mysql/service"
	"kingbus/internal/mysql/sysvar"
)

// OptionFiles says how a server finds its options. It has no secret, so that the node can read it.
type OptionFiles struct {
	MariaDB bool     `json:"mariadb,omitempty"`
	Files   []string `json:"files"`
	Groups  []string `json:"groups"`
	// Copies has the variables in each file with the source's options, which the node may not read.
	Copies map[string][]string `json:"copies,omitempty"`
}

// writeNote tells the node what the machine has after this run.
func (p *plan) writeNote() error {
	n := p.Node
	note := setupnote.Server{
		Unit: p.Unit, Port: p.port(), Name: p.Name, NoHandover: p.NoHandover,
		NoMemoryLimit: n != nil && n.Limit == 0 && (n.Wanted == 0 || n.Wanted >= n.Running),
	}
	files := OptionFiles{p.now.MariaDB, p.now.Files, p.now.Groups, map[string][]string{}}
	for _, path := range p.ourPaths() {
		text, err := os.ReadFile(path)
		if err != nil || filepath.Ext(path) != ".cnf" && !isCopy(path) {
			continue
		}
		note.Files = append(note.Files, path)
		lines, _ := optionfile.Parse(path, string(text)) // the lines before an !include are enough
		for _, l := range lines {
			if isCopy(path) {
				files.Copies[path] = append(files.Copies[path], p.now.Resolve(l).Variable)
			}
		}
	}
	p.keepLostCopies(&note, files)
	note.Options, _ = json.Marshal(files) // it has only strings
	return note.Write(p.Root)
}

// keepLostCopies lets the node go on reporting a deleted copy of the source's options, until a run gets these again.
func (p *plan) keepLostCopies(note *setupnote.Server, files OptionFiles) {
	earlier, _, _ := setupnote.Read(p.Root) // the new note replaces a corrupt one
	for _, e := range earlier {
		var had OptionFiles
		if e.Unit != p.Unit || p.sourceOptions.fit != nil || json.Unmarshal(e.Options, &had) != nil {
			continue
		}
		for _, path := range slices.Sorted(maps.Keys(had.Copies)) {
			if !slices.Contains(note.Files, path) && filepath.Base(path) != lastFile {
				note.Files, files.Copies[path] = append(note.Files, path), had.Copies[path]
			}
		}
	}
}

// Loser is a line of an option file that has no effect.
type Loser struct {
	// Place is FILE:LINE. Text names it and what wins, but no value, because that can be a secret.
	Variable, Place, Text, Fix string
	// Needed means that kingbus needs the winning value, so the line is only misleading.
	Needed bool
}

// needed matches the variables that kingbus sets for safety, besides those that sysvar knows as such.
var needed = regexp.MustCompile(`^((super_)?read_only|rpl_semi_sync_.*|gtid_mode|server_id|skip_slave_start|` +
	`init_slave|(replica|slave)_(net_timeout|preserve_commit_order)|relay_log_recovery|` +
	`binlog_row_(metadata|value_options)|sync_binlog|innodb_flush_log_at_trx_commit)$`)

// Losing returns the operator's lines that a file of kingbus or a persisted variable overrides. It reads the files
// that this process may read, and runs no binary. persisted is performance_schema.persisted_variables.
func (o OptionFiles) Losing(persisted map[string]string) (all []Loser) {
	files := optionfile.Server{Groups: o.Groups, Planned: map[string]string{}}
	for path, variables := range o.Copies {
		if _, err := os.Stat(path); err == nil { // no line has the same value as ?
			files.Planned[path] = "[mysqld]\n" + strings.Join(variables, " = ?\n") + " = ?"
		}
	}
	for _, path := range o.Files {
		_ = files.Read(path) // the server reports a corrupt file itself
	}
	for _, name := range slices.Sorted(maps.Keys(persisted)) {
		files.Lines = append(files.Lines, optionfile.Line{Name: name, Value: persisted[name], HasValue: true})
	}
	ours := func(l optionfile.Line) bool { return l.File == "" || isCopy(l.File) || hasOurName(l.File) }
	// MariaDB accepts abbreviations. Only those of our names matter, so these stand in for the binary's list.
	options := service.Options{Server: &service.Server{MariaDB: o.MariaDB, Defaults: map[string]string{}}}
	for _, l := range files.Lines {
		if l.File == "" || hasOurName(l.File) && !isCopy(l.File) {
			options.Defaults[l.Name] = ""
		}
	}
	theirs := service.Options{}
	for _, l := range files.Lines {
		options.All = append(options.All, options.Resolve(l))
		if !ours(l) {
			theirs.All = append(theirs.All, options.Resolve(l))
		}
	}
	for _, line := range theirs.All {
		winner, _ := options.Last(line.Variable)
		last, _ := theirs.Last(line.Variable)
		if line == last && !service.Same(line.Setting, winner.Setting) && !portable.AddsUp(line.Variable) &&
			!portable.Packaged(line) && !isReplaced(line, winner) {
			all = append(all, lose(line, winner))
		}
	}
	for _, path := range slices.Sorted(maps.Keys(files.Planned)) {
		if !slices.ContainsFunc(files.Lines, func(l optionfile.Line) bool { return l.File == path }) &&
			filepath.Base(path) == includedFile && readsAll(o.Files) {
			all = append(all, Loser{Place: path, Text: "no option file includes " + path, Fix: includeAdvice(path)})
		}
	}
	return all
}

// readsAll reports whether this process may read the main option files.
func readsAll(paths []string) bool {
	return !slices.ContainsFunc(paths, func(path string) bool {
		_, err := os.ReadFile(path)
		return os.IsPermission(err) && filepath.Base(path) != ".my.cnf"
	})
}

func includeAdvice(path string) string {
	return "add `!include " + path + "` as the first line of my.cnf, or the server loses the source's options"
}

// isReplaced reports whether the operator has asked to override a line: the packages listen only on loopback.
func isReplaced(line, winner service.Option) bool {
	return line.Variable == "bind_address" && winner.File != "" && !isRemote(line.Setting)
}

func lose(line, winner service.Option) Loser {
	l := Loser{Variable: line.Variable, Place: line.Place()}
	l.Needed = needed.MatchString(l.Variable) || sysvar.NeverCopied(l.Variable) == sysvar.SetByKingbus
	if slices.Contains(durable, l.Variable+" = "+line.Setting) { // then the winner is not ours
		l.Needed = false
	}
	by := winner.Place()
	l.Fix = "remove the line in " + winner.File
	switch {
	case winner.File == "":
		by, l.Fix = "a persisted variable", "run RESET PERSIST "+winner.Name
	case isCopy(winner.File):
		by, l.Needed = winner.File, false
		l.Fix += ", and run `kingbus server install`"
	}
	l.Text = l.Place + " has no effect, because " + by + " overrides its " + l.Variable
	l.Fix += ". Then restart the server"
	if l.Needed {
		l.Fix = "kingbus needs its own value, so remove your line"
	}
	return l
}
