package disaster

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/password"
)

// Site is what the settings of a lost cluster say about its servers and clients.
type Site struct {
	// Managed reports whether the cluster had managed servers. Replicas are those other than Source.
	Managed  bool
	Source   mysqlctl.Server
	Replicas []mysqlctl.Server
	// Accounts are those of other readers of the binlog, sorted.
	Accounts []string
}

// SiteOf describes the site of a lost cluster. host and port name the new source, unless host is "".
func SiteOf(lost meta.Settings, host string, port uint16) Site {
	former, _ := follow.Decode(lost.Values[follow.Key]) // the result is only advice
	if host == "" {
		host, port = former.Host, former.Port
	}
	site := Site{Source: mysqlctl.Server{Host: host, Port: port}}
	for _, s := range roster.Read(lost).Managed() {
		site.Managed = true
		if s.Address() == site.Source.Address() {
			site.Source = s
		} else {
			site.Replicas = append(site.Replicas, s)
		}
	}
	if site.Source.Name == "" { // a machine with a new name has taken the place of the former source
		site.Replicas = slices.DeleteFunc(site.Replicas, func(s mysqlctl.Server) bool {
			return s.Host == former.Host && s.Port == former.Port
		})
	}
	for _, key := range slices.Sorted(maps.Keys(lost.Values)) {
		name, is := strings.CutPrefix(key, account.KeyPrefix)
		if is && !strings.HasPrefix(name, "kingbus-") { // kingbus creates these for managed servers
			site.Accounts = append(site.Accounts, name)
		}
	}
	return site
}

// KeepPasswords returns the settings with the passwords of the managing accounts where a rotation stores them.
// Otherwise, `kingbus server prepare` would derive them from the peer secret, which is new.
func KeepPasswords(lost meta.Settings) map[string]json.RawMessage {
	values := maps.Clone(lost.Values)
	source, _ := follow.Decode(values[follow.Key]) // ReplaceSource and the node report the error
	// The password with which the cluster has followed its source is the one that is known to work.
	logins := append([]mysqlctl.Server{{User: source.User, Password: source.Password}}, roster.Read(lost).Managed()...)
	for _, l := range logins {
		manages := slices.ContainsFunc(logins[1:], func(s mysqlctl.Server) bool { return s.User == l.User })
		if key := password.KeyPrefix + l.User; manages && l.Password != "" && values[key] == nil {
			values[key] = meta.Encode(password.Rotated{Current: l.Password})
		}
	}
	return values
}
