package health

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/sysvar"
)

// A rule that compares a replica with its source has nothing to compare once that replica is the source, which is
// when its harm begins. So its findings name their Lacks, and the cluster stores these. After a promotion, each one
// lasts until the source changes in that respect, or an operator accepts it.

// LeftBehind is the code for what the source has not got from a former one.
const LeftBehind = "left_behind"

// Lack is one respect in which a server is not like a source. The settings of the cluster store it.
type Lack struct {
	// Server is the replica. It is missing once that has become the source, because later sources inherit the lack.
	Server string `json:"server,omitempty"`
	// Kind is one of the constants below, or of instance.InstalledKinds.
	Kind string `json:"kind"`
	Name string `json:"name"`
	// Has is the server's result of Lack.At.
	Has string `json:"has,omitempty"`
	// From is the source that had it. Was is the value of a variable there, unless that is long or secret.
	// For a plugin, it has the accounts that need it.
	From string `json:"from,omitempty"`
	Was  string `json:"was,omitempty"`
}

// The kinds of a Lack, in the words of its finding.
const (
	LacksVariable = "variables"
	LacksEvent    = "scheduled events"
	lacksAccount  = "accounts"
	lacksLogin    = "authentication plugins"
	lacksImport   = "imported transactions"
)

// MaxLacks limits the lacks of one finding.
const MaxLacks = 100

// At returns a checksum of what a server has in the respect of the lack. An event is never known, because a state does
// not show why it is disabled.
func (l Lack) At(s *instance.State) (sum string, known bool) {
	var has any
	switch kind := instance.Kind(l.Kind); l.Kind {
	case LacksVariable:
		has, known = s.Variables[l.Name], s.Has(l.Name)
	case lacksAccount:
		at := max(0, strings.LastIndexByte(l.Name, '@'))
		has, known = s.Users.Find(l.Name[:at], strings.TrimPrefix(l.Name[at:], "@")), s.Knows(instance.Users)
	case lacksLogin:
		has, known = slices.Contains(s.Logins, l.Name), s.Knows(instance.Plugins)
	case lacksImport:
		imported, _ := gtid.ParseSet(l.Name) // it is the text of a set
		has, known = imported.Subtract(s.Executed).IsEmpty(), s.Knows(instance.GTIDs)
	default:
		_, known = s.Inventory.Lists[kind]
		has = s.Inventory.Has(kind, l.Name)
	}
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(fmt.Appendf(nil, "%#v", has))), known
}

// Lasts reports whether a server is not known to have changed in the respect of the lack.
func (l Lack) Lasts(s *instance.State) bool {
	sum, known := l.At(s)
	return !known || sum == l.Has
}

// lacks returns a Lack of the replica for each name.
func (c *Case) lacks(kind string, names ...string) (all []Lack) {
	const maxValue = 200
	for _, name := range names[:min(len(names), MaxLacks)] {
		l := Lack{Server: c.Name, Kind: kind, Name: name}
		l.Has, _ = l.At(&c.State)
		was := c.Source.Variables[name]
		if kind == LacksVariable && len(was) <= maxValue && !sysvar.Is(name, sysvar.Secret) {
			l.Was = was
		} else if kind == lacksLogin {
			l.Was = some(c.Stranded[name])
		}
		all = append(all, l)
	}
	return all
}

// leftBehind has a finding for each kind.
func leftBehind(c *Case) (all Findings) {
	for _, l := range c.Inherited {
		if !l.Lasts(&c.State) {
			continue
		}
		i := slices.IndexFunc(all, func(f Finding) bool { return f.Lacks[0].Kind == l.Kind })
		if i < 0 {
			i, all = len(all), append(all, Finding{})
		}
		all[i].Lacks = append(all[i].Lacks, l)
	}
	for i := range all {
		f, kind := &all[i], all[i].Lacks[0].Kind
		var names []string
		for _, l := range f.Lacks {
			if kind == lacksLogin {
				l.Name += " (for " + l.Was + ")"
			} else if l.Was != "" {
				l.Name += " (was " + instance.Literal(l.Was) + ")"
			}
			names = append(names, l.Name)
		}
		f.Detail = kind + ": " + strings.Join(names, ", ")
		f.Text = "these " + kind + " of a former source are missing or different there: " + some(names)
		f.Next = "applications may depend on them, so restore them at all servers"
		if kind == LacksEvent {
			f.Text = "these scheduled events ran at a former source, and are still disabled there: " + some(names)
			f.Next = "as an administrator, run `ALTER DEFINER = ACCOUNT EVENT NAME ENABLE` there for each one, with " +
				"its definer from information_schema.events. If it should not run, use DISABLE instead"
		}
	}
	return all
}
