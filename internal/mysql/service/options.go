package service

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/mysql/optionfile"
)

// Option is a line, with its meaning for the server.
type Option struct {
	optionfile.Line
	// Variable is the full name, with underscores and without prefixes. Setting is the value, or ON or OFF for a
	// switch without one.
	Variable, Setting string
	// Persisted means that the option comes from SET PERSIST.
	Persisted bool
}

// Options are those with which a server would start.
type Options struct {
	*Server
	// All has the option files, the command line, and the persisted variables of a MySQL. Later options win.
	All []Option
	// Dirs and Ignored are those of optionfile.Server.
	Dirs, Ignored []string
	// printed is the output of --print-defaults.
	printed string
}

// Unfound is the File of an option that the binary prints, but that is in none of the files as we read them.
const Unfound = "an option file that kingbus cannot find"

// Options reads the options. planned has the texts of files that are not written yet, by their paths.
func (s *Server) Options(ctx context.Context, planned map[string]string) (*Options, error) {
	o, err := s.Configured(ctx, planned)
	if err != nil || s.MariaDB || !o.On("persisted_globals_load") {
		return o, err
	}
	path := filepath.Join(o.Get("datadir"), "mysqld-auto.cnf")
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, l := range persisted(path, text) {
		option := s.Resolve(l)
		option.Persisted = true
		o.All = append(o.All, option)
	}
	return o, nil
}

// Configured is Options without the persisted variables, which belong to the present data.
func (s *Server) Configured(ctx context.Context, planned map[string]string) (*Options, error) {
	selection := slices.DeleteFunc(slices.Clone(s.Args), func(arg string) bool { return !selectsFiles(arg) })
	if slices.Contains(selection, "--no-defaults") { // MySQL would then ignore --print-defaults, and start
		selection = []string{"--defaults-file=" + os.DevNull}
	}
	printed, err := s.run(ctx, append(selection, "--print-defaults")...)
	files := optionfile.Server{Groups: s.Groups, Planned: planned}
	for _, path := range s.Files {
		err = cmp.Or(files.Read(path), err) // our error names the line
	}
	if err != nil {
		return nil, fmt.Errorf("the server cannot read its option files: %w", err)
	}
	_, printed, _ = strings.Cut(printed, "\n")
	o := &Options{Server: s, Dirs: files.Dirs, Ignored: files.Ignored}
	o.printed = " " + strings.TrimSuffix(printed, "\n") + " "
	// A line counts only if the binary prints it. For example, the server skips a file that its user may not read.
	rest := o.printed
	for _, l := range files.Lines {
		if _, isPlanned := planned[l.File]; isPlanned || strings.Contains(o.printed, o.argument(l)) {
			o.All, rest = append(o.All, s.Resolve(l)), strings.Replace(rest, o.argument(l), " ", 1)
		}
	}
	add := func(file, arg string) {
		l := optionfile.Line{File: file}
		l.Name, l.Value, l.HasValue = strings.Cut(strings.TrimPrefix(arg, "--"), "=")
		o.All = append(o.All, s.Resolve(l))
	}
	if planned == nil && strings.TrimSpace(rest) != "" { // with planned files, the binary has read other texts
		// Binary may be a script that adds options.
		added, _ := s.run(ctx, "--defaults-file="+os.DevNull, "--print-defaults")
		for _, arg := range strings.Split(strings.TrimSpace(rest), " --") {
			if arg = strings.TrimSpace(arg); strings.Contains(added, "--"+strings.TrimPrefix(arg, "--")+" ") {
				add(s.Binary, arg)
			} else {
				add(Unfound, arg)
			}
		}
	}
	for _, arg := range slices.DeleteFunc(slices.Clone(s.Args), selectsFiles) {
		add("the command line of the unit "+s.Unit, arg)
	}
	return o, o.findDatadir(ctx)
}

// findDatadir asks the binary, unless an option has an absolute path. Distributions build different defaults in.
func (o *Options) findDatadir(ctx context.Context) error {
	if filepath.IsAbs(o.Get("datadir")) {
		return nil
	}
	args := []string{"--skip-grant-tables"} // MariaDB would open its table of plugins
	for _, name := range []string{"basedir", "datadir"} {
		if option, set := o.Last(name); set {
			args = append(args, "--"+name+"="+option.Setting)
		}
	}
	help, err := o.help(ctx, args...)
	if err != nil {
		return fmt.Errorf("ask the server for its data directory: %w", err)
	}
	dir := filepath.Clean(Values(help)["datadir"])
	if option, set := o.Last("datadir"); set {
		option.Setting = dir
		o.All = append(o.All, option)
	} else {
		o.Defaults["datadir"] = dir
	}
	return nil
}

// argument returns a line as --print-defaults prints it, with the spaces around it.
func (s *Server) argument(l optionfile.Line) string {
	switch {
	case !s.MariaDB && strings.HasPrefix(l.Name, "password"):
		return " --password=***** "
	case l.HasValue:
		return " --" + l.Name + "=" + l.Value + " "
	}
	return " --" + l.Name + " "
}

// Persisted returns the variables in the mysqld-auto.cnf of a data directory. A file that is missing, unreadable,
// corrupt or larger than 1 MiB has none.
func Persisted(dir string) map[string]string {
	f, err := os.Open(filepath.Join(dir, "mysqld-auto.cnf"))
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }() // only read
	text, _ := io.ReadAll(io.LimitReader(f, 1<<20))
	variables := map[string]string{}
	for _, l := range persisted(f.Name(), text) {
		variables[l.Name] = l.Value
	}
	return variables
}

// persisted returns the variables in a mysqld-auto.cnf. Its versions nest them in different ways.
func persisted(path string, text []byte) (lines []optionfile.Line) {
	var object map[string]json.RawMessage
	_ = json.Unmarshal(text, &object) // other values have no variables
	for _, name := range slices.Sorted(maps.Keys(object)) {
		var variable struct{ Value *string }
		if json.Unmarshal(object[name], &variable) == nil && variable.Value != nil {
			lines = append(lines, optionfile.Line{Name: name, Value: *variable.Value, HasValue: true, File: path})
		} else {
			lines = append(lines, persisted(path, object[name])...)
		}
	}
	return lines
}

// aliases are other names for the same option.
var aliases = map[string]string{"slave_parallel_workers": "slave_parallel_threads", "time_zone": "default_time_zone"}

// Resolve returns what a line means, as handle_options in mysys/my_getopt.c finds it out.
func (s *Server) Resolve(l optionfile.Line) Option {
	o := Option{Line: l, Setting: l.Value}
	if !l.HasValue {
		o.Setting = "ON"
	}
	name := strings.ReplaceAll(l.Name, "-", "_")
	if s.MariaDB { // MySQL knows no name with capitals
		name = strings.ToLower(name)
	}
	for {
		if full := s.fullName(name); full != "" {
			name = full
			break
		}
		prefix, rest, _ := strings.Cut(name, "_")
		if prefix == "skip" || prefix == "disable" || prefix == "enable" {
			o.Setting = "ON"
			if (prefix == "enable") == (l.Value == "0") {
				o.Setting = "OFF"
			}
		} else if prefix != "loose" {
			break
		}
		name = rest
	}
	o.Variable = name
	if alias := aliases[name]; alias != "" && (s.MariaDB || name == "time_zone") {
		o.Variable = alias
	}
	return o
}

// fullName returns the option that a name selects, or "". MariaDB also accepts a prefix that is unique.
func (s *Server) fullName(name string) (full string) {
	if _, known := s.Defaults[name]; known || name == "" {
		return name
	}
	for option := range s.Defaults {
		if s.MariaDB && strings.HasPrefix(option, name) {
			if full != "" {
				return ""
			}
			full = option
		}
	}
	return full
}

// Last returns the option that decides a variable.
func (o *Options) Last(variable string) (Option, bool) {
	for _, option := range slices.Backward(o.All) {
		if option.Variable == variable {
			return option, true
		}
	}
	return Option{}, false
}

// Get returns the value with which a variable would start.
func (o *Options) Get(variable string) string {
	if option, set := o.Last(variable); set {
		return option.Setting
	}
	return o.Defaults[variable]
}

// On reports whether a switch would be on.
func (o *Options) On(variable string) bool { return Same(o.Get(variable), "ON") }

// Path is Get for a path that may be relative to the data directory.
func (o *Options) Path(variable string) string {
	if path := o.Get(variable); filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(o.Get("datadir"), o.Get(variable))
}

// Confirms reports whether the binary has printed an option of a file, and no later one for its variable.
func (o *Options) Confirms(option Option) bool {
	at := strings.LastIndex(o.printed, o.argument(option.Line))
	if at < 0 {
		return false
	}
	for _, word := range strings.Fields(o.printed[at+len(o.argument(option.Line)):]) {
		name, _, _ := strings.Cut(word, "=")
		if name, is := strings.CutPrefix(name, "--"); is &&
			o.Resolve(optionfile.Line{Name: name}).Variable == option.Variable {
			return false
		}
	}
	return true
}

// Same reports whether two values mean the same, such as ON and 1, or 8M and 8388608. It knows only the usual
// spellings, so a refusal must also ask the binary.
func Same(a, b string) bool { return plain(a) == plain(b) }

var (
	sized    = regexp.MustCompile(`^(\d+)([KMGT])B?$`)
	decimal  = regexp.MustCompile(`^\d+\.\d+$`)
	wordList = regexp.MustCompile(`^[\w.]+(,[\w.]+)+$`)
)

func plain(value string) string {
	value = strings.ToUpper(value)
	switch size := sized.FindStringSubmatch(value); {
	case value == "ON", value == "TRUE":
		return "1"
	case value == "OFF", value == "FALSE":
		return "0"
	case size != nil:
		n, _ := strconv.ParseUint(size[1], 10, 64) // too many digits give the maximum
		return fmt.Sprint(n << (10 * (1 + strings.Index("KMGT", size[2]))))
	case decimal.MatchString(value):
		return strings.TrimSuffix(strings.TrimRight(value, "0"), ".")
	case wordList.MatchString(value):
		return strings.Join(slices.Sorted(strings.SplitSeq(value, ",")), ",")
	case filepath.IsAbs(value):
		return filepath.Clean(value)
	}
	return strings.Replace(value, "UTF8MB3", "UTF8", 1)
}
