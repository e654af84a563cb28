package health_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
)

const hardSchema = `CREATE DATABASE d; USE d; CREATE USER app; SET GLOBAL event_scheduler = ON;
	CREATE TABLE old (a INT) ENGINE = MyISAM; CREATE TABLE cache (a INT) ENGINE = MEMORY;
	CREATE TABLE parent (a INT PRIMARY KEY); CREATE TABLE keyed (a INT NOT NULL UNIQUE); CREATE VIEW v AS SELECT 1;
	CREATE TABLE log (a INT UNIQUE, b INT, FOREIGN KEY (a) REFERENCES parent (a) ON DELETE SET NULL,
		FOREIGN KEY (b) REFERENCES keyed (a));
	CREATE EVENT of_root ON SCHEDULE AT NOW() + INTERVAL 1 DAY DO DO 0;
	CREATE EVENT resting ON SCHEDULE AT NOW() + INTERVAL 1 DAY DISABLE DO DO 0;
	CREATE DEFINER = app EVENT of_app ON SCHEDULE AT NOW() + INTERVAL 1 DAY DO DO 0;
	CREATE USER u IDENTIFIED BY 'secret'; GRANT REFERENCES, EVENT ON *.* TO u; GRANT SELECT ON mysql.* TO u`

// TestRealSchema reads what can defeat a rejoin, beside similar objects that cannot.
func TestRealSchema(t *testing.T) {
	usual := []mysqltest.Flavour{mysqltest.MySQL84, mysqltest.MariaDB118}
	for _, flavour := range need.More(t, usual, append(usual, mysqltest.MySQL80, mysqltest.MySQL97)) {
		inst := mysqltest.Start(t, mysqltest.Options{Flavour: flavour})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour) // so that the queries have a limit
		t.Cleanup(cancel)
		if err := inst.Exec(ctx, hardSchema); err != nil {
			t.Fatal(err)
		}
		var st instance.State
		server := mysqlctl.Server{Host: inst.Host, Port: uint16(inst.Port), User: "u", Password: "secret"}
		err := mysqlctl.Patiently(nil).On(ctx, server, func(c mysqlctl.Conn) (err error) {
			st, err = instance.Need(ctx, c, instance.Settings|instance.Privileges|instance.Schema|instance.Keyless)
			return err
		})
		want := "{[d.old] [d.cache] [d.parent] []}"
		if flavour.MariaDB() {
			want = "{[d.old] [d.cache] [d.parent] [d.of_root]}"
		} else if st.Release().AtLeast(9, 7, 0) {
			want = "{[d.old] [d.cache] [] []}"
		}
		if got := fmt.Sprint(st.Schema, st.Keyless); err != nil || got != want+" [{d.log 16384}]" {
			t.Errorf("%s: got %s, %v; want %s and d.log", flavour, got, err, want)
		}
	}
}
