package formats

import "strings"

// HoldEnv is the environment variable with which a cluster keeps its data format in an upgrade. It lacks the prefix
// of the settings, because an unknown variable with that prefix stops an older node.
const HoldEnv = "HOLD_DATA_FORMAT"

// HoldKey is the setting with the last format that was held.
const HoldKey = "held-format"

// Finish is the advice for everything that waits for a newer format.
const Finish = "finish the upgrade (if it is held, with `kingbus upgrade finish`)"

// Waiting returns what a cluster of a format lacks, although all nodes have this release.
func Waiting(format uint16) (out []string) {
	for _, v := range Variables() {
		if v.Since > max(format, Oldest) {
			out = append(out, "the cluster's setting "+v.Key())
		}
	}
	return out
}

// Key returns the name that one of kingbus's own variables has as a setting.
func (v Variable) Key() string {
	return strings.ReplaceAll(strings.TrimPrefix(v.Name, "kingbus_"), "_", "-")
}
