package switchover

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/mysqltest"
)

// TestRejoinLostItsOwn: an old MariaDB source has lost a transaction in its crash, and kingbus has it. As a
// replica, the server would skip it, because of its own server_id. So it becomes one only if it has everything.
func TestRejoinLostItsOwn(t *testing.T) {
	inst := mysqltest.Start(t, mysqltest.Options{Flavour: mysqltest.MariaDB118, Args: []string{"--log-slave-updates"}})
	user := mysqltest.User{Name: "u", Password: secret, Grants: instance.MariaManageGrants}
	if err := inst.CreateUser(t.Context(), user); err != nil {
		t.Fatal(err)
	}
	create := func(database string) string {
		t.Helper()
		if err := inst.Exec(t.Context(), "CREATE DATABASE "+database); err != nil {
			t.Fatal(err)
		}
		state, err := inst.QueryValue(t.Context(), "SELECT @@GLOBAL.gtid_binlog_state")
		if err != nil {
			t.Fatal(err)
		}
		return state
	}
	before, all := create("kept"), create("lost")
	old := mysqlctl.Server{Name: "db1", Host: "127.0.0.1", Port: uint16(inst.Port), User: "u", Password: secret}
	old, err := mysqlctl.Dialer(mysqlctl.Dial).Examine(t.Context(), old)
	if err != nil {
		t.Fatal(err)
	}
	source := startSocketFake(t, "db2", uuidTwo)
	c, r := newCluster(t, source, &fake{Server: old})
	if c.status.Executed, err = gtid.ParseAnySet(all); err != nil {
		t.Fatal(err)
	}
	m := r.parts()
	hostOf(r).attach = func(context.Context, string) (mysqlctl.Replication, error) {
		return mysqlctl.Replication{Nodes: []mysqlctl.Node{{Host: source.Host, Port: source.Port}}, User: "u"}, nil
	}
	for _, tc := range []struct{ has, want string }{
		{before, "lost transactions of its own"},
		{before, "crash with init_rpl_role"},
		{all, "it is set up as a replica"}, // the fake node sends no binlog
	} {
		lose := "SET SESSION TRANSACTION READ WRITE; RESET MASTER; SET GLOBAL gtid_binlog_state = '" + tc.has + "'"
		if err := inst.Exec(t.Context(), lose); err != nil {
			t.Fatal(err)
		}
		err := m.Attach(t.Context(), "db1")
		if !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("kingbus has %s, and the old source has %s: %v", all, tc.has, err)
		}
	}
}
