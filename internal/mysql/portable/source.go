// Package portable gives a replica all options of its source, except those that sysvar.NeverCopied names. A list of
// variables would always be too short, and some options have no variable.
//
// Read turns a running server into an option file. Check judges such a file on the replica's machine, before it takes
// effect. Neither changes anything, and their errors and warnings have no secrets.
package portable

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/service"
	"kingbus/internal/mysql/sysvar"
)

// needsLibrary begins a comment that names a library. A copy of the data loads it, so no option has to.
const needsLibrary = "# The source has installed "

// These comments enclose the output, so that Check notices when a pipe or a full disk has cut it off.
const (
	firstLine = "# The options of the source begin here."
	lastLine  = "# The options of the source end here."
)

// layout are the variables that must fit a data directory.
var layout = []string{"lower_case_table_names", "innodb_page_size", "aria_block_size", "innodb_data_file_path"}

var optionName = input.Pattern(`^[\w.-]{1,200}$`)

// source is what Read has found.
type source struct {
	instance.State
	// start has the options of its files and of its command line, and the persisted ones.
	start []service.Option
	// defaults are the built-in values of its options.
	defaults map[string]string
	// assigned are the variables that SQL has set. At MySQL, SET SESSION counts too.
	assigned []string
	// libraries are those of its plugins, components and loadable functions.
	libraries []string
}

// Read returns the options of a server that runs on this machine. mysqld replaces the binary of its process unless it
// is "".
func Read(ctx context.Context, c instance.Conn, mysqld string, withSecrets bool) (out sysvar.Options, err error) {
	var s source
	if s.State, err = instance.Read(ctx, c, instance.Settings|instance.Channels); err != nil {
		return out, err
	}
	command, started, err := process(s.Variables, mysqld)
	if err != nil {
		return out, err
	}
	server, err := service.New(ctx, command)
	if err != nil {
		return out, fmt.Errorf("%w. --mysqld names another binary of the server", err)
	}
	options, err := server.Options(ctx, nil)
	if err != nil {
		return out, err
	}
	// If a script has added options at the start, the command line has them.
	s.start = slices.DeleteFunc(options.All, func(o service.Option) bool { return o.File == server.Binary })
	s.defaults = server.Defaults
	for _, o := range s.start {
		if o.File == service.Unfound && sysvar.NeverCopied(o.Variable) == "" {
			return out, fmt.Errorf("the copy would be incomplete: `%s --print-defaults` shows the option %.100q, but "+
				"kingbus finds no line for it. Move that line into the group [mysqld] of a file that my.cnf includes "+
				"with !include or !includedir, and repeat the command", server.Binary, o.Name)
		}
	}
	if s.assigned, err = instance.ReadChanged(ctx, c, true); err != nil {
		return out, fmt.Errorf("ask the server which variables were changed: %w", err)
	}
	if s.libraries, err = readLibraries(ctx, c); err != nil {
		return out, fmt.Errorf("ask the server for its plugins: %w", err)
	}
	out = s.options(withSecrets)
	for _, o := range s.start {
		warning := o.File + " was changed after the server's start, so some of its options may not be in effect"
		info, err := os.Stat(o.File)
		if err == nil && !o.Persisted && info.ModTime().After(started) && !slices.Contains(out.Warnings, warning) &&
			sysvar.NeverCopied(o.Variable) == "" {
			out.Warnings = append(out.Warnings, warning)
		}
	}
	if s.ReadOnly || s.Channel != nil {
		out.Warnings = append(out.Warnings, "the server on "+s.Variables["hostname"]+" is read-only or replicates, so "+
			"it may not be the source. Use this output only if that server has the options that applications need")
	}
	out.Lines = slices.Concat([]string{firstLine}, out.Lines, out.Remarks(), []string{lastLine})
	return out, nil
}

// readLibraries leaves out what the account may not read. `kingbus check` compares that later.
func readLibraries(ctx context.Context, c instance.Conn) (all []string, _ error) {
	queries := []string{
		"SELECT plugin_library FROM information_schema.plugins WHERE plugin_status = 'ACTIVE'",
		"SELECT dl FROM mysql.func",
	}
	if !c.MariaDB() {
		queries = append(queries, "SELECT REPLACE(component_urn, 'file://', '') FROM mysql.component")
	}
	for _, query := range queries {
		names, err := instance.Column(ctx, c, query)
		if err != nil && !instance.Denied(err) {
			return nil, err
		}
		all = append(all, names...)
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// options returns the options of the start in their order, and then the present values of variables. These replace the
// options for the same variable, because applications see them.
func (s source) options(withSecrets bool) sysvar.Options {
	original := sysvar.Original{
		Variables: s.Variables,
		MariaDB:   s.MariaDB(),
		Changed:   slices.Concat(s.assigned, layout),
		BuiltIn:   s.defaults,
	}
	out := original.Options(withSecrets)
	var lines, loaded []string
	for _, o := range s.start {
		name := strings.TrimPrefix(strings.ReplaceAll(strings.ToLower(o.Name), "-", "_"), "loose_")
		line, fits := sysvar.Line(name, o.Value)
		if !o.HasValue {
			line = "loose_" + name
		}
		replaces := func(l string) bool { return strings.HasPrefix(l, "loose_"+sysvar.OptionName(o.Variable)+" = ") }
		skipped := func(n sysvar.NotCopied) bool { return n.Variable == o.Variable }
		skip := func(reason string) {
			out.NotCopied = append(slices.DeleteFunc(out.NotCopied, skipped),
				sysvar.NotCopied{Variable: o.Variable, Reason: reason})
		}
		switch reason := sysvar.NeverCopied(o.Variable); {
		case o.Persisted, !optionName().MatchString(name), slices.ContainsFunc(out.Lines, replaces):
		case reason == "" && o.Variable != strings.ToLower(o.Variable):
			out.Warnings = append(out.Warnings, o.Place()+" is left out, because MySQL ignores a name with capitals")
		case o.Variable == "plugin_load": // it would also empty the list of the replica
			loaded = pluginsOf(o.Value)
		case o.Variable == "plugin_load_add":
			loaded = append(loaded, pluginsOf(o.Value)...)
		case reason != "":
			out.LeftOut = append(out.LeftOut, sysvar.NotCopied{Variable: o.Variable, Reason: reason})
		case slices.Contains(s.assigned, o.Variable): // out.NotCopied has it
		case sysvar.MayBeSecret(o.Variable, o.Value, s.defaults) && !withSecrets:
			skip(sysvar.HasSecret)
		case !fits:
			skip(sysvar.Unprintable)
		default:
			lines, out.NotCopied = append(lines, line), slices.DeleteFunc(out.NotCopied, skipped)
		}
	}
	var plugins []string
	for _, plugin := range loaded {
		if reason := neverLoaded(plugin); reason != "" {
			out.LeftOut = append(out.LeftOut, sysvar.NotCopied{Variable: libraryOf(plugin), Reason: reason})
		} else if line, fits := sysvar.Line("plugin_load_add", plugin); fits {
			plugins = append(plugins, line)
		}
	}
	for _, name := range s.libraries {
		same := func(plugin string) bool { return libraryOf(plugin) == libraryOf(name) }
		if optionName().MatchString(name) && neverLoaded(name) == "" && !slices.ContainsFunc(loaded, same) {
			plugins = append(plugins, needsLibrary+libraryOf(name))
		}
	}
	out.Lines = slices.Concat(plugins, lines, out.Lines)
	if names := s.untilRestart(); len(names) > 0 {
		out.Warnings = append(out.Warnings, "the output has the present values of these variables, but the source's "+
			"configuration may give them others at its next start: "+strings.Join(names, ", "))
	}
	return out
}

// untilRestart returns the portable variables for which SET GLOBAL or SET PERSIST_ONLY has made the present value
// differ from that of the next start.
func (s source) untilRestart() (names []string) {
	next, candidates := map[string]string{}, slices.Clone(s.assigned)
	for _, o := range s.start {
		next[sysvar.OptionName(o.Variable)] = o.Setting
		if o.Persisted {
			candidates = append(candidates, strings.Replace(o.Variable, "default_time_zone", "time_zone", 1))
		}
	}
	slices.Sort(candidates)
	return slices.DeleteFunc(slices.Compact(candidates), func(name string) bool {
		value, set := next[sysvar.OptionName(name)]
		if !set {
			value, set = s.defaults[name]
		}
		return !set || !s.Has(name) || sysvar.NeverCopied(name) != "" || service.Same(value, s.Variables[name])
	})
}

// pluginsOf splits the value of plugin_load. Each element is LIBRARY or NAME=LIBRARY.
func pluginsOf(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ';' || r == ':' || r == ' ' })
}

// libraryOf returns the file for an element of pluginsOf. MariaDB and components need no suffix.
func libraryOf(plugin string) string {
	library := plugin[strings.LastIndexByte(plugin, '=')+1:]
	if filepath.Ext(library) == "" {
		library += ".so"
	}
	return library
}

// neverLoaded is sysvar.NeverCopied for an element of pluginsOf.
func neverLoaded(plugin string) string {
	switch name := strings.ToLower(libraryOf(plugin)); {
	case strings.HasPrefix(name, "semisync_"), name == "mysql_clone.so":
		return sysvar.SetByKingbus
	case strings.HasPrefix(name, "group_replication"), strings.HasPrefix(name, "wsrep"):
		return sysvar.OfGroup
	case strings.Contains(name, "keyring"), strings.Contains(name, "_key_management"):
		return sysvar.Keys
	}
	return ""
}
