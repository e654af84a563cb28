package mysqlctl

import (
	"strconv"
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/need"
)

// administered starts a server with an account that has all privileges.
func administered(t *testing.T, o mysqltest.Options) (*mysqltest.Instance, Server) {
	t.Helper()
	inst := mysqltest.Start(t, o)
	if err := inst.CreateUser(t.Context(), mysqltest.User{Name: "u", Password: secret, Grants: "ALL"}); err != nil {
		t.Fatal(err)
	}
	return inst, Server{Name: inst.Name, Host: inst.Host, Port: uint16(inst.Port), User: "u", Password: secret}
}

// TestEndOf reads files that end in each way. Their last transaction has more events than one query returns.
func TestEndOf(t *testing.T) {
	usual := []mysqltest.Flavour{mysqltest.MariaDB118}
	for _, flavour := range need.More(t, usual, append(usual, mysqltest.MySQL84)) {
		t.Run(string(flavour), func(t *testing.T) {
			ctx := t.Context()
			inst, s := administered(t, mysqltest.Options{Flavour: flavour, Own: true})
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			must(inst.Exec(ctx, `CREATE DATABASE d; CREATE TABLE d.t (a INT);
				CREATE PROCEDURE d.fill() BEGIN DECLARE i INT DEFAULT 0; START TRANSACTION;
					WHILE i < 600 DO INSERT INTO d.t VALUES (i); SET i = i + 1; END WHILE; COMMIT; END`))
			ends := map[binlog.Position]FileEnd{}
			note := func(want FileEnd) {
				files, err := inst.Query(ctx, "SHOW BINARY LOGS")
				must(err)
				size, err := strconv.ParseUint(files[len(files)-1][1], 10, 64)
				must(err)
				ends[binlog.Position{File: files[len(files)-1][0], Pos: size}] = want
			}
			fill := func(want FileEnd) {
				note(want)
				must(inst.Exec(ctx, "CALL d.fill()"))
				if !flavour.MariaDB() {
					must(inst.Exec(ctx, "SET binlog_transaction_compression = ON; CALL d.fill()"))
				}
				note(want)
			}
			fill(EndUnknown)
			must(inst.Exec(ctx, "FLUSH BINARY LOGS"))
			fill(EndStop)
			must(inst.Restart(ctx))
			fill(EndCrash)
			inst.Kill()
			must(inst.Start(ctx))
			note(EndOpen)
			ends[binlog.Position{File: "purged.000001", Pos: binlog.MagicSize}] = EndUnknown
			must(On(ctx, s, func(c Conn) error {
				for from, want := range ends {
					if got, err := c.EndOf(ctx, from); got != want || err != nil {
						t.Errorf("after %s, the end is %d, want %d: %v", from, got, want, err)
					}
				}
				return nil
			}))
		})
	}
}
