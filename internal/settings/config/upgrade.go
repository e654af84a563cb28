package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml/ast"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/input"
)

// spellingsSince is the data format of the first release that accepts lists, nulls, other spellings of values, and
// the user's own variables. That release also added the URLs for notifications.
const spellingsSince = 9

// sourceTLS is a setting of the nodes that is much older than its variable.
const sourceTLS = "source-tls"

// novelty is something in a node's settings with which the releases before a data format do not start.
type novelty struct {
	since uint16
	text  string
}

// Newer names the given settings and variables with which the release of a data format would not start.
func (c *Config) Newer(format uint16) (out []string) {
	for _, n := range c.newer {
		if n.since > format {
			out = append(out, n.text)
		}
	}
	return out
}

// readUpgrade sets HoldFormat and newer. A wrong hold is an error, because the node would end the way back.
func (c *Config) readUpgrade(environ []string, file *settingsFile) error {
	add := func(since uint16, text string) { c.newer = append(c.newer, novelty{max(since, spellingsSince), text}) }
	for i, s := range Settings() {
		switch origin, since := c.given[i].Origin, Since(s.Key); {
		case slices.Contains(file.newForms, s.Key) && file.values[s.Key].text != "": // its removal would admit all
			add(since, fmt.Sprintf("the spelling of %s (%s:%d; keep the values, in one line with "+
				"commas and without brackets)", s.Key, file.name, file.values[s.Key].line))
		case slices.Contains(file.newForms, s.Key):
			add(since, "the list or null of "+s.Key+" ("+file.name+")")
		case origin == OriginDefault:
		case valueSince(s.Key, c.texts[s.Key]) > spellingsSince:
			add(valueSince(s.Key, c.texts[s.Key]), "the value of "+s.Key+" ("+origin+")")
		case s.Key == sourceTLS && !c.Variables.SourceTLS.Named():
			add(formats.Permissions, "the value auto of "+s.Key+" ("+origin+")")
		case since > 0:
			add(since, s.Key+" ("+origin+")")
		case olderText(s, c.texts[s.Key]) != "":
			add(since, "the spelling of "+s.Key+" ("+origin+"; write "+olderText(s, c.texts[s.Key])+")")
		}
	}
	for _, kv := range environ {
		switch name, text, _ := strings.Cut(kv, "="); {
		case strings.HasPrefix(name, userPrefix):
			add(spellingsSince, "$"+name)
		case name == formats.HoldEnv && text != "":
			format, err := strconv.ParseUint(strings.TrimSpace(text), 10, 16)
			if err != nil || format < formats.Settings || format > formats.Newest {
				return fmt.Errorf("%s=%.20q: give the data format that `kingbus version` printed before the upgrade, "+
					"such as %d", name, text, formats.Newest-1)
			}
			c.HoldFormat = uint16(format)
		}
	}
	return nil
}

// Since returns the data format of the first release that has a setting. It returns 0 for the settings of 0.6.0,
// which is the oldest release from which an upgrade can be held.
func Since(key string) uint16 {
	if slices.Contains(URLKeys(), strings.TrimSuffix(key, "-file")) {
		return spellingsSince
	}
	for _, v := range formats.Variables() {
		if v.Key() == key && v.Since >= spellingsSince && key != sourceTLS {
			return v.Since
		}
	}
	return 0
}

// valueSince returns the data format that has added a value to a setting, or 0.
func valueSince(key, text string) uint16 {
	for _, v := range formats.Variables() {
		if v.Key() == key {
			return v.Later[input.Word(text)]
		}
	}
	return 0
}

// isNewNode reports whether 0.6.0 refuses the type of a value in the file.
func isNewNode(s Setting, value ast.Node) bool {
	list, isList := value.(*ast.SequenceNode)
	return value.Type() == ast.NullType ||
		isList && (len(list.Values) == 0 || len(list.Values) > 1 && s.Value == "NETWORKS")
}

// olderText returns the spelling of a value that 0.6.0 needs, or "" if it accepts text.
func olderText(s Setting, text string) string {
	if s.Key == "audit-log" {
		var c Config
		if _, err := input.Bool(text); err == nil && setAuditLog(&c, text) == nil && c.AuditLog != input.Word(text) {
			return c.AuditLog
		}
	}
	if digits := input.Digits(text); digits != text && slices.Contains([]string{"N", "SIZE", "LEVEL"}, s.Value) {
		return digits
	}
	return ""
}
