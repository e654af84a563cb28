package sysvar

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// unset are the values that a server shows for variables without one. As options, they would mean something else.
var unset = map[string]string{"innodb_ft_server_stopword_table": "", "ft_stopword_file": "(built-in)"}

// withoutOption has the variables that only a statement can set, with the values that they have after a start.
var withoutOption = map[string]string{
	"foreign_key_checks": "ON", "check_constraint_checks": "ON", "unique_checks": "ON", "sql_auto_is_null": "OFF",
	"sql_select_limit": "18446744073709551615", "sql_safe_updates": "OFF",
}

// ofSessions are global variables that a login or another variable overrides, so they have no option. MySQL calls them
// changed after any SET SESSION, and MariaDB would take character_set_client for an abbreviation of Handshake.
var ofSessions = strings.Fields(`character_set_client character_set_connection character_set_database
	character_set_results collation_connection collation_database sql_big_selects sql_buffer_result sql_log_bin
	sql_log_off sql_notes sql_quote_show_create sql_warnings profiling`)

// maxShown is the length at which SHOW VARIABLES may have cut a value off. A shorter value also fits into one line of
// an option file, even if each of its bytes needs an escape.
const maxShown = 1020

// maxSwitches is maxShown for the optimizer_switch of a MariaDB, which is longer, and needs no escapes.
const maxSwitches = 2040

var escaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`, "\t", `\t`)

// Line returns the line of an option file that gives an option a value. ok is false if no line can hold that value.
// The prefix loose_ lets a version start that lacks the option.
func Line(option, value string) (line string, ok bool) {
	const maxLine = 4090 // a server reads the rest of a longer line as another line
	line = "loose_" + option + ` = "` + escaper.Replace(value) + `"`
	return line, len(line) < maxLine && utf8.ValidString(line) && !strings.ContainsFunc(line, unicode.IsControl)
}

// IsUnset reports whether a value only shows that its variable has none.
func IsUnset(name, value string) bool {
	shown, has := unset[name]
	return has && value == shown
}

// OptionName returns the name of the option that sets a variable, with underscores.
func OptionName(variable string) string {
	switch variable {
	case "time_zone":
		return "default_time_zone"
	case "tx_isolation":
		return "transaction_isolation"
	}
	return variable
}

// Options are the settings with which another server treats applications as the original does.
type Options struct {
	// Lines belong into the group [mysqld] of an option file. Some are comments.
	Lines     []string    `json:"lines"`
	NotCopied []NotCopied `json:"not_copied"`
	// LeftOut has the options that are never copied. Each Reason is a result of NeverCopied.
	LeftOut []NotCopied `json:"left_out,omitempty"`
	// Warnings are about values that are copied.
	Warnings []string `json:"warnings,omitempty"`
}

// NotCopied is a variable whose value the lines do not reproduce.
type NotCopied struct {
	Variable string `json:"variable"`
	// Reason also says what the operator can do instead.
	Reason string `json:"reason"`
}

// Reasons of a NotCopied.
const (
	HasSecret   = "its value can contain a secret. Give --show-secrets to include it"
	Unprintable = "its value is too long, or has unprintable characters. Copy it from the source's configuration"
)

// Original is a server whose settings are copied.
type Original struct {
	// Variables is the result of SHOW GLOBAL VARIABLES.
	Variables map[string]string
	MariaDB   bool
	// Changed names further variables to copy.
	Changed []string
	// BuiltIn is the argument of MayBeSecret. Optional.
	BuiltIn map[string]string
}

// Options returns the variables that affect or limit statements, and those in Changed. It includes default values,
// because the other server's package can have other defaults.
func (o Original) Options(withSecrets bool) Options {
	out := Options{Lines: []string{}, NotCopied: []NotCopied{}}
	skip := func(name, reason string) { out.NotCopied = append(out.NotCopied, NotCopied{name, reason}) }
	for _, name := range o.names() {
		value, has := o.Variables[name]
		initial, noOption := withoutOption[name]
		noOption = noOption && !(o.MariaDB && name == "sql_safe_updates")
		line, fits := Line(OptionName(name), value)
		switches := o.MariaDB && name == "optimizer_switch" && len(value) < maxSwitches
		switch {
		case !has, IsUnset(name, value), noOption && value == initial:
		case name == Handshake && value == "ON": // MySQL has removed the option
		case NeverCopied(name) != "":
			out.LeftOut = append(out.LeftOut, NotCopied{name, NeverCopied(name)})
		case len(value) >= maxShown && !switches, !fits:
			skip(name, Unprintable)
		case noOption && o.MariaDB:
			skip(name, "it has no option. Put `SET GLOBAL "+name+" = "+value+";` into the replica's init_file")
		case noOption:
			skip(name, "it has no option. Run `SET PERSIST "+name+" = "+value+";` at the replica")
		case MayBeSecret(name, value, o.BuiltIn) && !withSecrets:
			skip(name, HasSecret)
		case value != "" && name == "ft_stopword_file":
			skip(name, "it is a path. Copy "+value+" to the replica's machine, and set the option there")
		default:
			if text := precondition(name, value); text != "" {
				out.Lines = append(out.Lines, "# With the next line, a server "+text+".")
			}
			out.Lines = append(out.Lines, line)
		}
	}
	if step := o.Variables["auto_increment_increment"]; step != "" && step != "1" {
		out.Warnings = append(out.Warnings, "auto_increment_increment is "+step+", and auto_increment_offset is "+
			o.Variables["auto_increment_offset"]+". With the same offset, the replica generates the same IDs after a "+
			"switchover. If both servers ever take writes at the same time, each needs its own offset")
	}
	if o.Variables["time_zone"] == "SYSTEM" {
		skip("system_time_zone", "the source uses the time zone of its machine, which is now "+
			o.Variables["system_time_zone"]+". Check with timedatectl that the replica's machine has the same zone")
	}
	return out
}

// names returns the variables to copy, each once.
func (o Original) names() (names []string) {
	for _, name := range slices.Concat(With(Statements|Limit), slices.Sorted(slices.Values(o.Changed))) {
		if name == "transaction_isolation" || name == "tx_isolation" {
			name = "transaction_isolation"
			if o.Variables[name] == "" {
				name = "tx_isolation" // before MariaDB 11.1
			}
		}
		if !slices.Contains(names, name) && !slices.Contains(ofSessions, name) {
			names = append(names, name)
		}
	}
	return names
}

// precondition says what a server needs for an option, or returns "". A physical copy of the original has it.
func precondition(name, value string) string {
	switch {
	case name == "lower_case_table_names":
		return "needs a data directory that was created with the same value"
	case name == "time_zone" && value != "SYSTEM" && !strings.Contains(value, ":"):
		return "starts only if its time zone tables are loaded: see mysql_tzinfo_to_sql"
	}
	return ""
}

// Omissions returns a sentence for each reason in LeftOut, with the names of its options.
func (o Options) Omissions() (all []string) {
	names := map[string][]string{}
	for _, left := range o.LeftOut {
		if !slices.Contains(names[left.Reason], left.Variable) {
			names[left.Reason] = append(names[left.Reason], left.Variable)
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(names)) {
		all = append(all, "left out, because "+reason+": "+strings.Join(names[reason], ", "))
	}
	return all
}

// Remarks returns comments for an option file that name what its lines lack.
func (o Options) Remarks() (comments []string) {
	const width = 110 // far below the limit of a server for one line
	texts := slices.Concat(o.Omissions(), o.Warnings)
	for _, left := range o.NotCopied {
		texts = append(texts, left.Variable+" is not copied, because "+left.Reason)
	}
	for _, text := range texts {
		line := "#"
		for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }) {
			if len(line)+len(word) > width {
				comments, line = append(comments, line), "#  "
			}
			line += fmt.Sprintf(" %.500s", word)
		}
		comments = append(comments, line)
	}
	return comments
}
