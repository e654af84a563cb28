package restore

import (
	"context"
	"errors"
	"strings"
	"testing"

	"kingbus/internal/mysql/wire"
	"kingbus/internal/mysqlctl"
	"kingbus/internal/settings/account"
	"kingbus/test/kit/historytest"
)

// memoryServer is a MySQL whose replay lacks a row of a MEMORY table, until it ignores all conflicts.
type memoryServer struct {
	mysqlctl.Client
	has string
}

func (*memoryServer) MariaDB() bool { return false }

func (s *memoryServer) Exec(_ context.Context, sql string) (wire.OK, error) {
	if strings.HasSuffix(sql, "IDEMPOTENT") {
		s.has = "1-12"
	}
	return wire.OK{}, nil
}

func (s *memoryServer) Query(_ context.Context, sql string) (*wire.Result, error) {
	res := &wire.Result{Rows: [][][]byte{nil}}
	for _, answer := range [][3]string{
		{"VERSION()", "version", "8.4.2"}, {"VERSION()", "gtid_mode", "ON"}, {"VERSION()", "performance", "1"},
		{"VERSION()", "executed", sourceUUID + ":" + s.has},
		{"SHOW GRANTS", "", "GRANT ALL PRIVILEGES ON *.* TO a"},
		{"STATUS", "Last_SQL_Error", "Could not execute Update_rows event on table d.m; Can't find record"},
		{"MEMORY", "", "d"}, {"MEMORY", "", "m"},
	} {
		if strings.Contains(sql, answer[0]) {
			res.Columns = append(res.Columns, wire.Column{Name: answer[1]})
			res.Rows[0] = append(res.Rows[0], []byte(answer[2]))
		}
	}
	return res, nil
}

// TestMemoryTable: a replay never ignores the conflicts that a skipped transaction may cause.
func TestMemoryTable(t *testing.T) {
	with := func(context.Context, account.Account) (mysqlctl.Replication, error) {
		return mysqlctl.Replication{Nodes: []mysqlctl.Node{{Host: "k1", Port: 1}}}, nil
	}
	for skip, want := range map[string]error{"": nil, sourceUUID + ":11": ErrApply} {
		historytest.RunBubble(t, skip, func(t *testing.T) {
			g, err := forkedRig(t).Locate(t.Context(), Moment{Latest: true, Options: Options{Skip: set(t, skip)}})
			if err != nil {
				t.Fatal(err)
			}
			c := mysqlctl.Conn{Client: &memoryServer{has: "1-9"}}
			warnings, err := g.Replay(t.Context(), c, with, func(_, _ uint64) {})
			if !errors.Is(err, want) || err == nil && len(warnings) != 1 {
				t.Errorf("got %q and %v, want %v", warnings, err, want)
			}
		})
	}
}
