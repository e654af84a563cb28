package mysqlctl

import (
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/mysqltest"
)

// TestEnableEvents enables an event after a promotion. It must keep its definer, whose privileges
// it needs, and its sql_mode.
func TestEnableEvents(t *testing.T) {
	inst := mysqltest.Start(t, mysqltest.Options{})
	user := mysqltest.User{Name: "u", Password: secret, Grants: instance.ManageGrants}
	if err := inst.CreateUser(t.Context(), user); err != nil {
		t.Fatal(err)
	}
	err := inst.Exec(t.Context(), `CREATE USER 'app o''x'@'%'; CREATE DATABASE d; SET sql_mode = 'ANSI_QUOTES';
		CREATE DEFINER = 'app o''x'@'%' EVENT d.e ON SCHEDULE EVERY 1 DAY DO DELETE FROM "d"."t";
		ALTER DEFINER = 'app o''x'@'%' EVENT d.e DISABLE ON REPLICA`)
	if err != nil {
		t.Fatal(err)
	}
	s := Server{Name: "db1", Host: "127.0.0.1", Port: uint16(inst.Port), User: "u", Password: secret}
	definer, disabled := "SET_ANY_DEFINER", "REPLICA_SIDE_DISABLED"
	if !inst.Server.AtLeast(8, 2) {
		definer, disabled = "SET_USER_ID", "SLAVESIDE_DISABLED"
	}
	for _, tc := range []struct{ grant, refused, want string }{
		{"PROCESS", definer, disabled}, {definer, "", "ENABLED"},
	} {
		if err := inst.Exec(t.Context(), "GRANT "+tc.grant+" ON *.* TO u"); err != nil {
			t.Fatal(err)
		}
		err := On(t.Context(), s, func(c Conn) error {
			return c.EnableEvents(t.Context(), map[string]bool{"`d`.`e`": true})
		})
		if tc.refused == "" && err != nil || tc.refused != "" && !strings.Contains(fmt.Sprint(err), tc.refused) {
			t.Errorf("with the privilege %s: %v", tc.grant, err)
		}
		got, err := inst.QueryValue(t.Context(), `SELECT CONCAT_WS(' ', status, sql_mode, definer, event_definition)
			FROM information_schema.events`)
		if want := tc.want + ` ANSI_QUOTES app o'x@% DELETE FROM "d"."t"`; err != nil ||
			strings.Trim(got, ";") != want {
			t.Errorf("the event is %s, want %s; %v", got, want, err)
		}
	}
}

// TestEventKeepsCharset enables an event that a client with latin1 has created. It must keep its
// character set and its other attributes: the body is stored in that character set.
func TestEventKeepsCharset(t *testing.T) {
	inst, s := startManaged(t, mysqltest.Options{})
	must(t, inst, `CREATE USER 'päul'; CREATE DATABASE d; SET NAMES latin1 COLLATE latin1_general_cs`)
	create := latin1(t, `SET time_zone = '+05:00'; CREATE DEFINER = 'päul' EVENT d.säubern ON SCHEDULE EVERY 1 DAY
		DO INSERT INTO d.t VALUES ('a' = 'A', 'ä'); ALTER DEFINER = 'päul' EVENT d.säubern DISABLE ON REPLICA`)
	must(t, inst, "SET character_set_client = latin1, collation_connection = latin1_general_cs; "+create)
	const how = "SELECT CONCAT_WS(' ', character_set_client, collation_connection, time_zone, sql_mode, definer, " +
		"event_definition) FROM information_schema.events"
	before, err := inst.QueryValue(t.Context(), how)
	if err != nil || !strings.Contains(before, "latin1 latin1_general_cs +05:00") || !strings.Contains(before, "'ä'") {
		t.Fatalf("the event is %q: %v", before, err)
	}
	err = On(t.Context(), s, func(c Conn) error {
		return c.EnableEvents(t.Context(), map[string]bool{"`d`.`säubern`": true})
	})
	if err != nil {
		t.Fatal(err)
	}
	if after, err := inst.QueryValue(t.Context(), how); err != nil || after != before {
		t.Errorf("the event has %q after the promotion, and had %q: %v", after, before, err)
	}
	awaitValue(t, inst, "SELECT status FROM information_schema.events", "ENABLED")
}

// latin1 returns text in latin1.
func latin1(t *testing.T, text string) string {
	t.Helper()
	var out []byte
	for _, r := range text {
		if r > 0xff {
			t.Fatalf("%q is not in latin1", r)
		}
		out = append(out, byte(r))
	}
	return string(out)
}

// TestDisabledEvent leaves events disabled that the operator had disabled, and those whose state is not
// known.
func TestDisabledEvent(t *testing.T) {
	inst, s := startManaged(t, mysqltest.Options{})
	must(t, inst, `CREATE USER app; CREATE DATABASE d`)
	for _, name := range []string{"enabled", "disabled", "unknown"} {
		must(t, inst, fmt.Sprintf(
			"CREATE DEFINER = app EVENT d.%s ON SCHEDULE EVERY 1 DAY DISABLE ON REPLICA DO DO 1", name))
	}
	err := On(t.Context(), s, func(c Conn) error {
		return c.EnableEvents(t.Context(), map[string]bool{"`d`.`enabled`": true, "`d`.`disabled`": false})
	})
	if err == nil || !strings.Contains(err.Error(), "`d`.`unknown`") ||
		strings.Contains(err.Error(), "`d`.`disabled`") {
		t.Errorf("the error should name only the event whose state is not known: %v", err)
	}
	got, err := inst.QueryValue(t.Context(), "SELECT GROUP_CONCAT(event_name) FROM information_schema.events "+
		"WHERE status = 'ENABLED'")
	if err != nil || got != "enabled" {
		t.Errorf("the enabled events are %s: %v", got, err)
	}
}
