// Package service finds the MySQL or MariaDB server that systemd runs on this machine, and the options with which it
// would start. It changes nothing.
//
// The server's own binary says which files and groups it reads, and which options it has. Package optionfile then
// reads these files, because only that shows the file and the line of each option.
package service

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"kingbus/internal/base/input"
	"kingbus/internal/base/machine"
	"kingbus/internal/base/textfile"
)

// usualUnits are those of Debian, Ubuntu and Red Hat. Several names can be aliases of one unit.
var usualUnits = []string{"mariadb", "mysql", "mysqld"}

var unitName = input.Pattern(`^\w[\w.@:-]{0,200}$`)

// Command is how a server is started.
type Command struct {
	// Unit has no suffix. It is "" for a server without systemd.
	Unit string
	// Running means that the unit is active, or about to be.
	Running bool
	// User is "" for root.
	User   string
	Binary string
	Args   []string
	Env    map[string]string
}

// Find returns the server of a unit. Without a name, it returns the only server of this machine, or the only one
// that runs.
func Find(ctx context.Context, unit string) (*Server, error) {
	names := usualUnits
	if unit != "" {
		names = []string{strings.TrimSuffix(unit, ".service")}
		if !unitName().MatchString(unit) {
			return nil, fmt.Errorf("%.80q is not the name of a unit", unit)
		}
	}
	found, err := commands(ctx, names)
	if err != nil {
		return nil, err
	}
	if len(found) > 1 {
		found = slices.DeleteFunc(found, func(c Command) bool { return !c.Running })
		if len(found) != 1 {
			return nil, fmt.Errorf("several of the units %s exist: choose one with --unit", strings.Join(names, ", "))
		}
	}
	switch {
	case len(found) == 0:
		return nil, fmt.Errorf("systemd has no such unit (%s): run this command on the server's machine, or name its "+
			"unit with --unit", strings.Join(names, ", "))
	case found[0].Binary == "":
		return nil, fmt.Errorf("ExecStart of the unit %s names neither mysqld nor mariadbd, so the server's options "+
			"are unknown: choose another unit with --unit, or follow docs/prepare.md#limits", found[0].Unit)
	}
	return New(ctx, found[0])
}

// commands returns how systemd starts those of some units that exist.
func commands(ctx context.Context, names []string) ([]Command, error) {
	manager, _ := machine.Systemctl(ctx, "show-environment") // the next call reports a systemd that does not work
	var found []Command
	for _, name := range names {
		shown, err := machine.Systemctl(ctx, "show",
			"--property=Id,LoadState,ActiveState,User,ExecStart,Environment,EnvironmentFiles", "--", name+".service")
		if err != nil {
			return nil, fmt.Errorf("this command needs systemd: %w", err)
		}
		c := parseUnit(shown, manager, func(path string) string {
			text, _ := textfile.Read(path, textfile.MaxSize) // most of these files are optional
			return text
		})
		if c.Unit != "" && !slices.ContainsFunc(found, func(other Command) bool { return other.Unit == c.Unit }) {
			found = append(found, c)
		}
	}
	return found, nil
}

// Installed returns the options of each server of this machine that it can read, without persisted variables. With the
// name of a unit, it returns only that server. binary, with its usual option files, stands in for a server without
// systemd, or behind a script. The error says why the list may be incomplete.
func Installed(ctx context.Context, unit, binary string) (all []*Options, failed error) {
	names := []string{strings.TrimSuffix(unit, ".service")}
	if unit == "" {
		names = slices.Clone(usualUnits)
		listed, _ := machine.Systemctl(ctx, "list-units", "--all", "--plain", "--no-legend", "--type=service",
			"mariadb@*", "mysql@*", "mysqld@*") // the next call reports a systemd that does not work
		for line := range strings.Lines(listed) {
			if name, _, is := strings.Cut(strings.TrimSpace(line), ".service "); is {
				names = append(names, name)
			}
		}
	}
	found, err := commands(ctx, names)
	if _, absent := os.Stat("/run/systemd/system"); absent == nil {
		failed = err
	}
	for _, c := range found {
		if c.Binary == "" { // the script may give the server any option
			failed = errors.Join(failed,
				fmt.Errorf("ExecStart of the unit %s names neither mysqld nor mariadbd", c.Unit))
		}
	}
	found = slices.DeleteFunc(found, func(c Command) bool { return c.Binary == "" })
	if unit == "" || len(found) == 0 {
		c := Command{Binary: binary, Env: map[string]string{}}
		for _, assignment := range os.Environ() {
			name, value, _ := strings.Cut(assignment, "=")
			c.Env[name] = value
		}
		found = append(found, c)
	}
	for _, c := range found {
		var options *Options
		s, err := New(ctx, c)
		if err == nil {
			options, err = s.Configured(ctx, nil)
		}
		if err == nil {
			all = append(all, options)
		}
		failed = errors.Join(failed, err)
	}
	return all, failed
}

// parseUnit reads the output of `systemctl show`, and of `systemctl show-environment`. Unit is "" if there is none.
func parseUnit(shown, manager string, read func(path string) string) Command {
	properties := map[string][]string{}
	for line := range strings.Lines(shown) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		properties[name] = append(properties[name], value)
	}
	one := func(name string) string { return strings.Join(properties[name], " ") }
	if one("LoadState") != "loaded" {
		return Command{}
	}
	c := Command{
		Unit: strings.TrimSuffix(one("Id"), ".service"), User: one("User"), Env: map[string]string{},
		Running: !slices.Contains([]string{"inactive", "failed"}, one("ActiveState")),
	}
	assignments := strings.ReplaceAll(manager, "=$'", "='") // show-environment quotes as bash does
	for _, word := range words(one("Environment")) {
		name, value, _ := strings.Cut(word, "=")
		assignments += "\n" + machine.Assignment(name, value)
	}
	for _, file := range properties["EnvironmentFiles"] {
		path, _, _ := strings.Cut(file, " (ignore_errors")
		assignments += "\n" + read(path)
	}
	for _, v := range machine.Variables(assignments) {
		c.Env[v.Name] = v.Value
	}
	_, line, _ := strings.Cut(one("ExecStart"), "argv[]=")
	line, _, _ = strings.Cut(line, " ; ignore_errors=")
	// Some units start the server at the end of a shell script.
	for _, word := range words(os.Expand(line, func(name string) string { return c.Env[name] })) {
		switch base := filepath.Base(word); {
		case strings.HasPrefix(word, "--"):
			c.Args = append(c.Args, word)
		case filepath.IsAbs(word) && (base == "mysqld" || base == "mariadbd") && !c.awaitsValue():
			c.Binary, c.Args = word, nil
		case c.awaitsValue():
			c.Args[len(c.Args)-1] += "=" + word
		}
	}
	return c
}

// awaitsValue reports whether the next word of the command line is the value of the last option.
func (c Command) awaitsValue() bool {
	return c.Binary != "" && len(c.Args) > 0 && !strings.Contains(c.Args[len(c.Args)-1], "=")
}

var quotedWord = regexp.MustCompile(`(?:"[^"]*"|'[^']*'|\S)+`)

// words splits a text at the spaces outside of quotes, and removes the quotes.
func words(text string) []string {
	all := quotedWord.FindAllString(text, -1)
	for i, word := range all {
		all[i] = strings.NewReplacer(`"`, "", `'`, "").Replace(word)
	}
	return all
}
