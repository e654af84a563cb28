package disaster

import (
	"encoding/json"
	"slices"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/account"
	"kingbus/internal/settings/follow"
	"kingbus/internal/settings/password"
)

func TestSite(t *testing.T) {
	lost := meta.Settings{Values: map[string]json.RawMessage{
		follow.Key:              follow.Setting{Host: "r1", Port: 3306, User: "admin", Password: "works"}.Encode(),
		account.Key("cdc", "%"): nil, account.Key("kingbus-db1", "%"): nil,
	}}
	for _, name := range []string{"db1", "r1"} {
		s := mysqlctl.Server{Name: name, Host: name, Port: 3306, User: "admin", Password: "older"}
		lost.Values[roster.ServerPrefix+name] = meta.Encode(s)
	}
	for source, replica := range map[string]string{"": "db1", "db1": "r1", "new": "db1"} {
		site := SiteOf(lost, source, 3306)
		if len(site.Replicas) != 1 || site.Replicas[0].Name != replica ||
			!slices.Equal(site.Accounts, []string{"cdc@%"}) {
			t.Errorf("with the new source %q: %+v", source, site)
		}
	}
	kept, err := password.Of(meta.Settings{Values: KeepPasswords(lost)}, "admin")
	if err != nil || kept.Current != "works" {
		t.Errorf("got %+v, %v", kept, err)
	}
}
