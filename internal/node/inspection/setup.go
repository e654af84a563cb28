package inspection

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"kingbus/internal/admin/check"
	"kingbus/internal/base/input"
	"kingbus/internal/base/setupnote"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/setup/install"
)

// This file finds out how the machine of a node is set up. The node has no privileges for that, so it asks systemd,
// the server, and the notes of package setupnote.

const backupTimer = "kingbus-backup.timer"

// usualUnits are those of Debian, Ubuntu and Red Hat. A note can name another one.
var usualUnits = []string{"mariadb", "mysql", "mysqld"}

// usualFiles match the option files of `kingbus server install` in the directories of these distributions.
var usualFiles = []string{"/etc/mysql/*/zz-kingbus*.cnf", "/etc/my.cnf.d/zz-kingbus*.cnf"}

// smallLimit is the default of `kingbus server install --memory-limit`, which never raises a limit.
const smallLimit = 1 << 30

// units has the properties of each unit, by its full name. An alias is missing.
type units map[string]map[string]string

func (u units) active(name string) bool { return u[name]["ActiveState"] == "active" }

func handoverOf(unit string) string { return "kingbus-handover@" + unit + ".service" }

// askSystemd returns the units that matter. self is that of this process, or "" if systemd does not run it.
func (own *Machine) askSystemd(ctx context.Context, notes []setupnote.Server) (all units, self string) {
	args := []string{
		"show", "--property=Id,ActiveState,UnitFileState,MainPID,Wants", "--",
		"kingbus.service", "kingbus@*.service", handoverOf("*"), backupTimer,
	}
	for _, unit := range usualUnits {
		args = append(args, unit+".service")
	}
	for _, note := range notes {
		args = append(args, note.Unit+".service")
	}
	shown, err := own.systemctl(ctx, args...)
	if err != nil {
		return nil, ""
	}
	all = units{}
	for block := range strings.SplitSeq(shown, "\n\n") {
		properties := map[string]string{}
		for line := range strings.SplitSeq(block, "\n") {
			name, value, _ := strings.Cut(line, "=")
			properties[name] = value
		}
		all[properties["Id"]] = properties
		if properties["MainPID"] == strconv.Itoa(os.Getpid()) {
			self = properties["Id"]
		}
	}
	return all, self
}

// setup returns nil if nothing is known. local are those of the servers that run on this machine.
func (own *Machine) setup(ctx context.Context, hostname string, servers, local []serverFiles) *check.Setup {
	notes, schedule, err := setupnote.Read(own.root)
	all, self := own.askSystemd(ctx, notes)
	if err != nil || self == "" {
		return nil
	}
	s := &check.Setup{Timer: all.active(backupTimer) && all[backupTimer]["UnitFileState"] == "enabled"}
	if schedule != nil {
		s.Scheduled, s.NoTimer = !schedule.NoTimer, schedule.NoTimer
	}
	notes = slices.DeleteFunc(notes, func(n setupnote.Server) bool { return !all.active(n.Unit + ".service") })
	for _, x := range servers {
		i := slices.IndexFunc(notes, func(n setupnote.Server) bool {
			return n.Name == x.Name || n.Port == x.Port && slices.ContainsFunc(local, x.is)
		})
		usual := slices.IndexFunc(usualUnits, func(unit string) bool { return all.active(unit + ".service") })
		switch {
		case !x.Managed:
		case i >= 0:
			s.Servers = append(s.Servers, own.installed(ctx, all, self, x, &notes[i]))
		case usual >= 0 && len(notes) == 0 && len(local) == 1 && x.is(local[0]): // only then is its unit certain
			s.Servers = append(s.Servers, own.unnoted(ctx, all, self, x, usualUnits[usual]))
		}
	}
	// A server that does not respond has no Hostname, and may be the local one.
	mayBeLocal := func(x serverFiles) bool { return x.Hostname == "" || x.Hostname == hostname }
	if len(notes) > 0 && len(s.Servers) == 0 && !slices.ContainsFunc(servers, mayBeLocal) {
		s.Servers = []check.Installed{{}}
	}
	return s
}

func (x serverFiles) is(other serverFiles) bool { return x.Name == other.Name }

// unnoted describes a server without a note. A part that it has shows that an earlier release has set it up.
func (own *Machine) unnoted(ctx context.Context, all units, self string, x serverFiles, unit string) check.Installed {
	found := own.installed(ctx, all, self, x, &setupnote.Server{Unit: unit})
	found.Earlier = all.active(handoverOf(unit)) || slices.ContainsFunc(usualFiles, func(pattern string) bool {
		paths, _ := filepath.Glob(own.root + pattern) // the patterns are valid
		return paths != nil
	})
	if found.Earlier {
		found.Lacks = append(found.Lacks, "the note of this release, without which its option files are not checked")
	} else {
		found.Lacks = append(found.Lacks, "the option files of kingbus")
	}
	return found
}

// installed compares a machine with the note about its server. The command repeats the operator's choices.
func (own *Machine) installed(
	ctx context.Context, all units, self string, x serverFiles, note *setupnote.Server,
) check.Installed {
	found := check.Installed{Name: x.Name, Command: "kingbus server install"}
	flag := func(applies bool, name, value string) {
		if applies {
			found.Command += " " + name
		}
		if applies && value != "" {
			found.Command += " " + input.Shell(value)
		}
	}
	node, isInstance := strings.CutPrefix(strings.TrimSuffix(self, ".service"), "kingbus@")
	flag(isInstance, "--instance", node)
	flag(!slices.Contains(usualUnits, note.Unit), "--unit", note.Unit)
	flag(note.Name != "", "--name", note.Name)
	flag(note.NoHandover, "--no-handover", "")
	flag(note.NoMemoryLimit, "--memory-limit", "none")

	// Without Wants, the handover would be gone after the next boot.
	handover := handoverOf(note.Unit)
	wanted := slices.Contains(strings.Fields(all[note.Unit+".service"]["Wants"]), handover)
	if !note.NoHandover && (!wanted || !all.active(handover)) {
		found.Lacks = append(found.Lacks, "the handover, without which a planned stop of the source is an outage")
	}
	if !note.NoMemoryLimit && own.DefaultLimit > smallLimit {
		found.Lacks = append(found.Lacks, "a memory limit for its node, which may take half of the memory")
		flag(true, "--restart-node", "")
	}
	var files install.OptionFiles
	described, lostCopy := json.Unmarshal(note.Options, &files) == nil, false
	for _, path := range note.Files {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			found.Lacks = append(found.Lacks, "the option file "+path)
			lostCopy = lostCopy || files.Copies[path] != nil
		}
	}
	if lostCopy { // the running server still has these values, and the command needs them to write the file
		found.Command = "kingbus server options --all --show-secrets | " + found.Command + " --options -"
	}
	if described {
		const most = 20
		losers := files.Losing(own.persisted(ctx, x.Name, files.MariaDB))
		for _, l := range losers[:min(len(losers), most)] {
			found.Overridden = append(found.Overridden, check.Overridden{Text: l.Text, Fix: l.Fix, Needed: l.Needed})
		}
	}
	return found
}

// persisted returns the persisted variables of a server. One that does not respond has its own finding.
func (own *Machine) persisted(ctx context.Context, name string, maria bool) map[string]string {
	if maria {
		return nil
	}
	values := map[string]string{}
	_ = own.OnServer(ctx, name, func(c mysqlctl.Conn) error {
		pairs, err := instance.Column(ctx, c, "SELECT CONCAT(LOWER(variable_name), '=', variable_value) AS pair "+
			"FROM performance_schema.persisted_variables")
		for _, pair := range pairs {
			variable, value, _ := strings.Cut(pair, "=")
			values[variable] = value
		}
		return err
	})
	return values
}
