package config

import (
	"fmt"
	"strconv"
	"strings"

	"kingbus/internal/base/formats"
	"kingbus/internal/base/input"
)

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
func (c *Config) readUpgrade(environ []string) error {
	add := func(since uint16, text string) { c.newer = append(c.newer, novelty{since, text}) }
	for i, s := range Settings() {
		switch origin, since := c.given[i].Origin, Since(s.Key); {
		case origin == OriginDefault:
		case valueSince(s.Key, c.texts[s.Key]) > formats.Oldest:
			add(valueSince(s.Key, c.texts[s.Key]), "the value of "+s.Key+" ("+origin+")")
		case since > 0:
			add(since, s.Key+" ("+origin+")")
		}
	}
	for _, kv := range environ {
		if name, text, _ := strings.Cut(kv, "="); name == formats.HoldEnv && text != "" {
			format, err := strconv.ParseUint(strings.TrimSpace(text), 10, 16)
			if err != nil || format < 2 || format > formats.Newest {
				return fmt.Errorf("%s=%.20q: give the data format that `kingbus version` printed before the upgrade, "+
					"such as %d", name, text, formats.Newest-1)
			}
			c.HoldFormat = uint16(format)
		}
	}
	return nil
}

// Since returns the data format of the first release that has a setting, or 0 if formats.Oldest has it.
func Since(key string) uint16 {
	for _, v := range formats.Variables() {
		if v.Key() == key && v.Since > formats.Oldest {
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
