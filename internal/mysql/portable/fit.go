package portable

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sort"
	"strings"

	"kingbus/internal/mysql/service"
	"kingbus/internal/mysql/sysvar"
)

// Each line of a list adds an element. Each line of a set of switches changes only those that it names.
var (
	lists    = []string{"plugin_load_add", "performance_schema_instrument", "ignore_db_dirs"}
	switches = []string{"optimizer_switch", "optimizer_trace", "optimizer_trace_features"}
)

// AddsUp reports whether a later line for an option leaves an earlier one in effect.
func AddsUp(variable string) bool {
	return slices.Contains(lists, variable) || slices.Contains(switches, variable)
}

// packaged has the portable lines that the packages of Debian, Ubuntu and Red Hat bring, by the names of their files.
// A package manager cannot tell them from the operator's lines once somebody has edited such a file.
var packaged = map[string][]string{
	"50-server.cnf": {
		"character_set_server=utf8mb4", "collation_server=utf8mb4_general_ci",
		"character_set_collations=utf8mb4=uca1400_ai_ci", "expire_logs_days=10",
	},
	"mysqld.cnf":         {"max_binlog_size=100M", "myisam_recover_options=BACKUP"},
	"mariadb-server.cnf": {"character_set_server=utf8mb4"},
	"mysql-default-authentication-plugin.cnf": {"default_authentication_plugin=mysql_native_password"},
}

// Packaged reports whether a line is a default of the distribution, which nobody has chosen.
func Packaged(o service.Option) bool {
	return slices.Contains(packaged[filepath.Base(o.File)], o.Variable+"="+o.Setting)
}

// Fit says how a server gets the values of some copied lines, although it reads its own options after them.
type Fit struct {
	// First are the copied lines whose values the server would otherwise lack.
	First []service.Option
	// Disabled are the Packaged lines that must go.
	Disabled []service.Option
	// Conflicts are the other own lines that stand in the way. The copied lines in Last would override them.
	Conflicts []Conflict
	Last      []service.Option

	want    result
	builtIn map[string]string
}

// Conflict is an own line that gives a variable another value.
type Conflict struct {
	Variable string
	Line     service.Option
}

// result is what a server makes of some options.
type result struct {
	*service.Options
	printed map[string]string
}

// value returns the value of a variable as the binary prints it, or else as the options spell it.
func (r result) value(variable string) (value string, known bool) {
	last, set := r.Last(variable)
	if printed := r.printed[variable]; printed != "" && (!set || harmless(last)) {
		return printed, true
	}
	_, known = r.Defaults[variable]
	return r.Get(variable), known || set
}

// harmless reports whether the binary may get a line outside of a real start.
func harmless(o service.Option) bool {
	return sysvar.NeverCopied(o.Variable) == "" && !sysvar.IsSecret(o.Variable, o.Value)
}

// evaluate lets the binary print the values that result from some options.
func (r Replica) evaluate(ctx context.Context, s *service.Server, options ...[]service.Option) (result, error) {
	all, text := slices.Concat(options...), "[mysqld]\n"
	for _, o := range all {
		line, _ := sysvar.Line(o.Name, o.Value) // it has come from a line
		if !o.HasValue {
			line = "loose_" + o.Name
		}
		if harmless(o) {
			text += line + "\n"
		}
	}
	help, err := r.ask(ctx, text, "--verbose", "--help")
	printed := service.Values(help)
	if len(printed) == 0 { // other errors, such as a missing plugin, leave the values alone
		return result{}, errors.Join(errors.New("the server cannot start with its options"), err)
	}
	delete(printed, "max_connections") // the binary lowers it to fit our limit of open files
	if mode, has := printed["old_mode"]; has && !strings.Contains(mode, "UTF8_IS_UTF8MB3") {
		for _, name := range []string{"character_set_server", "collation_server"} {
			printed[name] = strings.TrimSuffix(strings.Replace(printed[name]+"_", "utf8_", "utf8mb4_", 1), "_")
		}
	}
	return result{&service.Options{Server: s, All: all}, printed}, nil
}

// Has reports whether a variable should have a value. It is false only if both spellings of that differ from it.
func (f Fit) Has(variable, value string) bool {
	want, _ := f.want.value(variable)
	return service.Same(value, want) || service.Same(value, f.want.Get(variable))
}

// Hides reports whether no output may show a value.
func (f Fit) Hides(variable, value string) bool {
	return sysvar.MayBeSecret(variable, value, f.builtIn)
}

// Wants describes the value that a variable should have, without a secret.
func (f Fit) Wants(variable string) string {
	value, _ := f.want.value(variable)
	if f.Hides(variable, value) || AddsUp(variable) {
		return "another " + variable
	}
	return fmt.Sprintf("%s = %.300q", variable, value)
}

// lacks reports whether a result differs from the wanted one in the variable of a copied line.
func (f Fit) lacks(have result, o service.Option) bool {
	if slices.Contains(lists, o.Variable) {
		return !slices.Contains(have.elements(o.Variable), o.Value) &&
			slices.Contains(f.want.elements(o.Variable), o.Value)
	}
	want, _ := f.want.value(o.Variable)
	value, known := have.value(o.Variable)
	return !known || !service.Same(value, want) || sysvar.IsSecret(o.Variable, want) && value != want
}

// elements returns those of a list, and the lines that have added them.
func (r result) elements(list string) (all []string) {
	for _, o := range r.All {
		switch {
		case list == "plugin_load_add" && o.Variable == "plugin_load":
			all = pluginsOf(o.Value)
		case o.Variable == list:
			all = append(append(all, o.Value), pluginsOf(o.Value)...)
		}
	}
	return all
}

// Fit finds out which copied lines the server needs besides its own options, so that their variables get the values
// that the options in wanted give them. The binary judges each step, because it alone knows the spellings of a value,
// and which options change others.
func (r Replica) Fit(ctx context.Context, s *service.Server, copied, own, wanted []service.Option) (f Fit, err error) {
	f.builtIn = s.Defaults
	if f.want, err = r.evaluate(ctx, s, wanted); err != nil {
		return f, err
	}
	own = slices.Clone(own)
	placed := map[service.Option]*[]service.Option{}
	for changed := true; changed; {
		changed, f.First, f.Last = false, nil, nil
		for _, o := range copied {
			if to := placed[o]; to != nil {
				*to = append(*to, o)
			}
		}
		have, err := r.evaluate(ctx, s, f.First, own, f.Last)
		if err != nil {
			return f, err
		}
		lacking := slices.DeleteFunc(slices.Clone(copied), func(o service.Option) bool {
			return placed[o] == &f.Last || !f.lacks(have, o)
		})
		ownOnly := service.Options{All: slices.Clone(own)}
		for _, o := range lacking {
			by, set := ownOnly.Last(o.Variable)
			switch {
			case !set && o.Variable == "collation_server" && slices.ContainsFunc(lacking, setsCharset):
				// A collation that follows from the character set would keep a server with a later one from starting.
			case placed[o] == nil && (!set || AddsUp(o.Variable)):
				placed[o], changed = &f.First, true
			default:
				if !set || AddsUp(o.Variable) {
					by = r.culprit(ctx, f, ownOnly.All, o)
				}
				own, changed = f.settle(own, by, o, placed), true
			}
		}
	}
	return f, nil
}

func setsCharset(o service.Option) bool {
	return o.Variable == "character_set_server" || o.Variable == "character_set_collations"
}

// settle decides between an own line and a copied one, and returns the own lines that remain.
func (f *Fit) settle(own []service.Option, by, o service.Option, placed map[service.Option]*[]service.Option,
) []service.Option {
	if !Packaged(by) {
		placed[o] = &f.Last
		if c := (Conflict{o.Variable, by}); !slices.Contains(f.Conflicts, c) {
			f.Conflicts = append(f.Conflicts, c)
		}
	} else if at := slices.Index(own, by); at >= 0 {
		own, f.Disabled = slices.Delete(own, at, at+1), append(f.Disabled, by)
	}
	return own
}

// culprit returns the first own line with which a copied one loses its effect. It can have another name, as
// expire_logs_days changes binlog_expire_logs_seconds.
func (r Replica) culprit(ctx context.Context, f Fit, own []service.Option, o service.Option) service.Option {
	at := sort.Search(len(own), func(i int) bool {
		have, err := r.evaluate(ctx, f.want.Server, f.First, own[:i+1], f.Last)
		return err == nil && f.lacks(have, o)
	})
	if at == len(own) {
		return o
	}
	return own[at]
}
