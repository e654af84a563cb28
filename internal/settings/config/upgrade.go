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

// readUpgrade sets HoldFormat and Newer. A wrong hold is an error, because the node would end the way back.
func (c *Config) readUpgrade(environ []string, file *settingsFile) error {
	for i, s := range Settings() {
		switch origin := c.given[i].Origin; {
		case slices.Contains(file.newForms, s.Key) && file.values[s.Key].text != "": // its removal would admit all
			c.Newer = append(c.Newer, fmt.Sprintf("the spelling of %s (%s:%d; keep the values, in one line with "+
				"commas and without brackets)", s.Key, file.name, file.values[s.Key].line))
		case slices.Contains(file.newForms, s.Key):
			c.Newer = append(c.Newer, "the list or null of "+s.Key+" ("+file.name+")")
		case origin == OriginDefault:
		case IsNew(s.Key):
			c.Newer = append(c.Newer, s.Key+" ("+origin+")")
		case olderText(s, c.texts[s.Key]) != "":
			c.Newer = append(c.Newer, "the spelling of "+s.Key+" ("+origin+"; write "+olderText(s, c.texts[s.Key])+")")
		}
	}
	for _, kv := range environ {
		switch name, text, _ := strings.Cut(kv, "="); {
		case strings.HasPrefix(name, userPrefix):
			c.Newer = append(c.Newer, "$"+name)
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

// IsNew reports whether the release before formats.Newest lacks a setting.
func IsNew(key string) bool {
	return slices.Contains(URLKeys(), strings.TrimSuffix(key, "-file")) ||
		slices.ContainsFunc(formats.Variables(), func(v formats.Variable) bool {
			return v.Since == formats.Newest && v.Key() == key
		})
}

// isNewNode reports whether the previous release refuses the type of a value in the file.
func isNewNode(s Setting, value ast.Node) bool {
	list, isList := value.(*ast.SequenceNode)
	return value.Type() == ast.NullType ||
		isList && (len(list.Values) == 0 || len(list.Values) > 1 && s.Value == "NETWORKS")
}

// olderText returns the spelling of a value that the previous release needs, or "" if it accepts text.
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
