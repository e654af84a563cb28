package backup

import (
	"encoding/json"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/backups"
	"kingbus/internal/storage/stream"
)

func TestRole(t *testing.T) {
	server := func(id, host string, maria bool) *donor {
		v := map[string]string{"server_uuid": id, "server_id": id, "hostname": host}
		if maria {
			v["version"] = "11.8.2-MariaDB"
		}
		d := &donor{state: instance.Of(v, maria)}
		d.Host, d.UUID = host, d.state.UUID
		return d
	}
	for _, maria := range []bool{false, true} {
		db1, replica, galera := server("1", "db1", maria), server("3", "r3", maria), server("4", "g4", maria)
		replica.state.Channel = instance.Channel{"Replica_IO_Running": "Yes"}
		stopped, cloned := server("6", "r6", maria), server("2", "staging", maria)
		stopped.state.Channel, stopped.state.ReadOnly = instance.Channel{"Replica_IO_Running": "No"}, true
		cloned.state.Channel = instance.Channel{"Replica_IO_Running": "Connecting"}
		galera.state.Variables["wsrep_on"] = "ON"
		followed := stream.Source{UUID: "1", ServerID: 1, Version: db1.state.Version}
		want := map[*donor]backups.Role{
			db1: backups.RoleSource, replica: backups.RoleReplica, galera: backups.RoleReplica,
			server("2", "r2", maria): backups.RoleReplica, server("5", "staging", maria): backups.RoleForeign,
			stopped: backups.RoleReplica, cloned: backups.RoleForeign,
			server("2", "staging", maria): backups.RoleForeign,
		}
		if maria { // staging has a copy of a my.cnf
			followed.Variables = map[string]string{stream.NotePrefix + "node": source.NodeOf(db1.state.Variables).ID}
			want[server("1", "staging", maria)] = backups.RoleForeign
		}
		for d, role := range want {
			if got := d.role(followed, []mysqlctl.Server{db1.Server, server("2", "r2", maria).Server}); got != role {
				t.Errorf("%s at %s is %s, want %s", d.UUID, d.Host, got, role)
			}
		}
	}
}

// TestListed: a replica counts as managed by its address or by its UUID. A staging replica has neither.
func TestListed(t *testing.T) {
	state := archive.State{Servers: []archive.Server{{Name: "r1", Address: "r1:3306"}, {Address: "unnamed:3306"}}}
	state.Settings = map[string]json.RawMessage{
		formats.DistrustKey:       []byte(`{"known":{"restored":"r"}}`),
		formats.ServerSettingsKey: []byte(`[{"uuid":"r","values":{"a":"b"}},{"uuid":"removed","values":{"a":"b"}}]`),
	}
	for _, tc := range []struct {
		host, uuid  string
		known, want bool
	}{
		{"r1", "new", true, true},
		{"localhost", "r", true, true},
		{"localhost", "restored", true, true},
		{"localhost", "r", false, true},
		{"staging", "other", true, false},
		{"staging", "other", false, false},
		{"staging", "removed", true, false},
		{"unnamed", "other", true, false},
	} {
		d := donor{state: instance.State{UUID: tc.uuid}}
		d.Host, d.Port = tc.host, 3306
		var managed []mysqlctl.Server
		if tc.known {
			managed = []mysqlctl.Server{{UUID: "r"}}
		}
		if got := d.isListed(state, managed, tc.known); got != tc.want {
			t.Errorf("%+v: got %t", tc, got)
		}
	}
}
