package portable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"kingbus/internal/base/input"
	"kingbus/internal/base/textfile"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/optionfile"
	"kingbus/internal/mysql/service"
	"kingbus/internal/mysql/sysvar"
)

// MaxSize limits an option file, in bytes.
const MaxSize = 1 << 20

// Replica is the server on this machine that would get an option file.
type Replica struct {
	// Conn is nil if the server does not run.
	Conn instance.Conn
	// Mysqld is its binary. PluginDir may be "" if the server runs, or has the default.
	Mysqld, PluginDir string
	// Replaced means that a copy of the source replaces its data before the file takes effect.
	Replaced bool
}

// Checked is an option file with which a replica can start.
type Checked struct {
	// Text is the file without a byte order mark or CR.
	Text     string
	Warnings []string
}

// check is one run of Check.
type check struct {
	Replica
	Checked
	// given has the last option of the file for each variable.
	given     map[string]service.Option
	obstacles []error
}

// Check judges the output of Read, which somebody may have edited. The error has all obstacles.
func Check(ctx context.Context, text string, r Replica) (Checked, error) {
	c := check{Replica: r, given: map[string]service.Option{}}
	c.Text = strings.TrimRight(textfile.Trim(text), "\n") + "\n"
	lines, err := parse(c.Text)
	if err != nil {
		return Checked{}, err
	}
	server, err := service.New(ctx, service.Command{Binary: r.Mysqld})
	if err != nil {
		return Checked{}, err
	}
	var state instance.State
	if r.Conn != nil {
		if state, err = instance.Read(ctx, r.Conn, instance.Settings); err != nil {
			return Checked{}, err
		}
	}
	c.PluginDir = cmp.Or(r.PluginDir, state.Variables["plugin_dir"], server.Defaults["plugin_dir"])
	c.Warnings = lacking(c.Text, lines, server)
	harmless := strings.Split(c.Text, "\n") // the binary gets no line that is refused, and no secret
	for i, line := range harmless {
		if library, is := strings.CutPrefix(line, needsLibrary); is {
			c.plugin(i+1, library)
		}
	}
	for _, l := range lines {
		o, found := server.Resolve(l), len(c.obstacles)
		secret := sysvar.IsSecret(o.Variable, o.Value)
		c.option(o, secret)
		switch {
		case len(c.obstacles) > found:
			harmless[l.Number-1] = ""
		case secret:
			harmless[l.Number-1] = l.Name + " ="
		default:
			c.given[o.Variable] = o
		}
	}
	help, err := c.validate(ctx, server, strings.Join(harmless, "\n"))
	switch {
	case err != nil, r.Replaced:
	case r.Conn == nil:
		c.Warnings = append(c.Warnings, "the server does not run, so it is unknown whether it has the time zone and "+
			"the storage engine of the options, and whether they fit its data directory")
	default:
		err = c.data(ctx, state, help)
	}
	if err = errors.Join(append(c.obstacles, err)...); err != nil {
		return Checked{}, fmt.Errorf("this server cannot take the options:\n%w", err)
	}
	return c.Checked, nil
}

// parse returns the options of a text. It refuses all that a server could read differently.
func parse(text string) ([]optionfile.Line, error) {
	const maxLine = 4094
	if len(text) > MaxSize {
		return nil, fmt.Errorf("the options have more than %d bytes: check that this is the right file", MaxSize)
	}
	for i, line := range strings.Split(text, "\n") {
		switch {
		case len(line) >= maxLine,
			strings.ContainsFunc(line, func(r rune) bool { return r != '\t' && unicode.IsControl(r) }):
			return nil, fmt.Errorf("line %d of the options is too long for a server, or has a control character", i+1)
		case strings.IndexAny(line, "!?") == 0, strings.HasPrefix(line, "[") && !strings.EqualFold(line, "[mysqld]"):
			return nil, fmt.Errorf("line %d of the options includes a file or begins another group: put all options "+
				"under [mysqld]", i+1)
		}
	}
	lines, err := optionfile.Parse("the options", text)
	if err != nil || len(lines) == 0 {
		return nil, errors.New("the options must be [mysqld] and at least one line after it: use the output of " +
			"`kingbus server options --all`, and check that this command has succeeded")
	}
	if strings.Contains(text, firstLine) && !strings.Contains(text, lastLine) {
		return nil, fmt.Errorf("the options are cut off, because they lack the line %q: run "+
			"`kingbus server options --all` again, and check that it has succeeded", lastLine)
	}
	for _, l := range lines {
		if !optionName().MatchString(l.Name) {
			return nil, fmt.Errorf("line %d of the options does not begin with the name of an option", l.Number)
		}
	}
	return lines, nil
}

// notCopied matches a comment of sysvar.Options.Remarks, with its further lines.
var notCopied = regexp.MustCompile(`(?m)^# ([\w.]+) is not copied, because (.*(?:\n#   .*)*)`)

// lacking returns a warning for each setting that the file only names, because nobody may have read its comments.
func lacking(text string, lines []optionfile.Line, server *service.Server) (warnings []string) {
	for _, m := range notCopied.FindAllStringSubmatch(text, -1) {
		added := func(l optionfile.Line) bool { return server.Resolve(l).Variable == sysvar.OptionName(m[1]) }
		if !slices.ContainsFunc(lines, added) {
			warnings = append(warnings, fmt.Sprintf("the options lack %.100s, so check that this server has the "+
				"source's value. It was not copied, because %.500s", m[1], strings.ReplaceAll(m[2], "\n#  ", "")))
		}
	}
	return warnings
}

func (c *check) refuse(line int, format string, args ...any) {
	c.obstacles = append(c.obstacles, fmt.Errorf("line %d: %s", line, fmt.Sprintf(format, args...)))
}

// option judges one line by itself.
func (c *check) option(o service.Option, secret bool) {
	switch reason := sysvar.NeverCopied(o.Variable); {
	case reason != "":
		c.refuse(o.Number, "%s must not be copied, because %s. Remove the line. If this server needs the option, set "+
			"it in another file", o.Variable, reason)
	case o.Variable == "plugin_load":
		c.refuse(o.Number, "plugin_load would unload the other plugins of this server. Write plugin_load_add")
	case o.Variable == "plugin_load_add":
		for _, plugin := range pluginsOf(o.Value) {
			c.plugin(o.Number, plugin)
		}
	case !secret && filepath.IsAbs(o.Value) && !strings.HasPrefix(o.Value, "/*"):
		path := o.Value
		if strings.Contains(o.Variable, "log") || strings.Contains(o.Variable, "audit") { // the server creates it
			path = filepath.Dir(path)
		}
		if _, err := os.Stat(path); err != nil {
			c.refuse(
				o.Number,
				"%s needs %.300q, which this machine lacks. Copy it from the source's machine, with its "+
					"owner and mode, or change the line",
				o.Variable,
				path,
			)
		}
	}
}

func (c *check) plugin(line int, plugin string) {
	library := libraryOf(plugin)
	if reason := neverLoaded(plugin); reason != "" {
		c.refuse(line, "the plugin %.100q must not be copied, because %s. Remove it from the file", library, reason)
	} else if _, err := os.Stat(filepath.Join(c.PluginDir, library)); err != nil || !optionName().MatchString(library) {
		c.refuse(line, "the source has the plugin %.100q, which is not in %s. Install its package on this machine, or "+
			"remove the line if nothing needs the plugin", library, c.PluginDir)
	}
}

// ask lets the binary read a text as its only option file. It returns the output, and the errors that the binary has
// logged, because the exit code does not show each wrong value.
func (r Replica) ask(ctx context.Context, text string, args ...string) (string, error) {
	dir, err := os.MkdirTemp("", "kingbus-options-")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(dir) }() // it has no secret
	file := filepath.Join(dir, "options.cnf")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, r.Mysqld, append([]string{
		"--defaults-file=" + file, "--datadir=" + dir, "--plugin-dir=" + r.PluginDir,
		"--secure-file-priv=", // its default directory may be missing
	}, args...)...)
	var log strings.Builder
	cmd.Dir, cmd.Stderr = dir, &log
	out, err := cmd.Output()
	var refusals []error
	for line := range strings.Lines(log.String()) {
		if _, why, is := strings.Cut(line, "[ERROR] "); is && !strings.Contains(why, "Aborting") {
			refusals = append(refusals, fmt.Errorf("the server's binary says: %.400s", strings.TrimSpace(why)))
		}
	}
	if len(refusals) == 0 && err != nil {
		refusals = append(refusals, fmt.Errorf("the server's binary has failed: %w: %.400s", err, log.String()))
	}
	return string(out), errors.Join(refusals...)
}

// validate lets the binary judge the options, and returns its help. MariaDB refuses an unknown name there. MySQL does
// that only with --validate-config, which knows no component and no plugin of the data directory.
func (c *check) validate(ctx context.Context, server *service.Server, text string) (string, error) {
	out, err := c.ask(ctx, text, "--verbose", "--help")
	if _, has := server.Defaults["validate_config"]; has && err == nil && !server.MariaDB {
		_, err = c.ask(ctx, text, "--validate-config")
	}
	if err != nil {
		return "", fmt.Errorf("%w\nCorrect or remove that option, or install the source's version of the server. The "+
			"option of an installed plugin or component needs the prefix loose_", err)
	}
	help := strings.ReplaceAll(out, "-", "_")
	var unknown []string
	for name := range c.given {
		if !strings.Contains(help, "__"+strings.TrimPrefix(name, "maximum_")) {
			unknown = append(unknown, name)
		}
	}
	slices.Sort(unknown)
	if len(unknown) > 0 {
		c.Warnings = append(
			c.Warnings,
			"this server ignores these options, unless a plugin or a component in its data "+
				"directory has them: "+strings.Join(unknown, ", "),
		)
	}
	return help, nil
}

var plainName = input.Pattern(`^[\w/+:-]{1,64}$`)

// data judges the options that depend on the data directory.
func (c *check) data(ctx context.Context, s instance.State, help string) (failed error) {
	const replace = "If the server has no data that you need, "
	finds := func(query string) bool {
		rows, err := instance.Column(ctx, c.Conn, query)
		failed = cmp.Or(failed, err)
		return len(rows) > 0
	}
	for _, name := range layout {
		o, given := c.given[name]
		if !given || !s.Has(name) || service.Same(o.Setting, s.Variables[name]) {
			continue
		}
		// MariaDB does not store this value, and only fails to find names with capitals.
		if name == "lower_case_table_names" && s.MariaDB() && !finds("SELECT 1 FROM information_schema.schemata WHERE "+
			"BINARY schema_name <> LOWER(schema_name) UNION SELECT 1 FROM information_schema.tables WHERE "+
			"table_schema <> 'information_schema' AND BINARY table_name <> LOWER(table_name)") {
			continue
		}
		c.refuse(o.Number, "%s is %.200q, but the data directory of this server was created with %q. "+replace+
			"stop it, put that line into its configuration, and initialize a new data directory. If a restore will "+
			"replace its data, give --before-copy", name, o.Setting, s.Variables[name])
	}
	if o, given := c.given["default_time_zone"]; given && !strings.EqualFold(o.Value, "SYSTEM") &&
		(!plainName().MatchString(o.Value) ||
			!finds("SELECT 1 FROM DUAL WHERE CONVERT_TZ(NOW(), '+00:00', '"+o.Value+"') IS NOT NULL")) {
		c.refuse(o.Number, "this server does not know the time zone %.100q, and would not start. Load the zones with "+
			"`mysql_tzinfo_to_sql /usr/share/zoneinfo | mysql --init-command='SET sql_log_bin = 0' mysql`", o.Value)
	}
	for _, name := range []string{"default_storage_engine", "default_tmp_storage_engine", "enforce_storage_engine"} {
		o := c.given[name]
		if o.Value != "" && !strings.Contains(help, "__"+strings.ToLower(o.Value)+"[") &&
			(!plainName().MatchString(o.Value) ||
				!finds("SELECT 1 FROM information_schema.engines WHERE support <> 'NO' AND engine = '"+o.Value+"'")) {
			c.refuse(o.Number, "this server lacks the storage engine %.100q, and would not start. Install it with "+
				"INSTALL PLUGIN", o.Value)
		}
	}
	return failed
}
