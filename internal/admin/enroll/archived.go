package enroll

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"kingbus/internal/settings/config"
)

// Archived returns the common settings of a node for the archive, by key. The value is "" if a new machine could
// not use it: for a secret, a file or a program, and for the data key.
func Archived(cfg *config.Config) map[string]string {
	given, out := cfg.Texts(), map[string]string{}
	for _, s := range config.Settings() {
		switch value := given[s.Key]; {
		case value == "" || isLocal(s.Key, value):
		case isPlain(s, value):
			out[s.Key] = value
		default:
			out[s.Key] = ""
		}
	}
	if cfg.DataKey.Given() {
		out[dataKeySetting] = ""
	}
	return out
}

const dataKeySetting = "data-key-file"

// isPlain reports whether a setting is no secret, and names nothing on a machine.
func isPlain(s config.Setting, value string) bool {
	return !s.Secret && s.Value != "FILE" && s.Value != "COMMAND" && (s.Key != "audit-log" || !filepath.IsAbs(value))
}

// Recovered is what a new node takes from the result of Archived.
type Recovered struct {
	Settings map[string]string
	// Lost has the keys of the settings that the operator has to give again, sorted.
	Lost []string
	// Encrypted means that the lost nodes had a data key.
	Encrypted bool
}

// Recover sorts archived settings. It trusts none of them with a file or a program.
func Recover(archived map[string]string) Recovered {
	r, lost := Recovered{Settings: map[string]string{}}, maps.Clone(archived)
	_, r.Encrypted = archived[dataKeySetting]
	_, ownCA := archived["source-tls-ca"]
	for _, s := range config.Settings() {
		value := archived[s.Key]
		// These do not work without their password or their CA.
		incomplete := s.Key == "source" || s.Key == "replica-user" ||
			s.Key == "source-tls" && ownCA && strings.HasPrefix(strings.ToLower(value), "verify")
		if value != "" && isPlain(s, value) && !isLocal(s.Key, value) && !incomplete {
			r.Settings[s.Key] = value
			delete(lost, s.Key)
		}
	}
	for _, key := range []string{ // a new bundle has these
		"ca-cert", "ca-key", "peer-secret", "peer-secret-file", "admin-token-file", "admin-read-token-file",
		"archive-identity-file", "reads-password", "reads-password-file", dataKeySetting,
	} {
		delete(lost, key)
	}
	r.Lost = slices.Sorted(maps.Keys(lost))
	return r
}
