package restore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/settings/account"
	"kingbus/test/kit/historytest"
	"kingbus/test/kit/instancetest"
)

// memoryServer is a MySQL whose replay lacks a row of a MEMORY table. With a filter for that table, it ends, or
// fails with the code in then at another table.
type memoryServer struct {
	mysqlctl.Client
	has, table, code, then string
	applies, receives      string
}

func (*memoryServer) MariaDB() bool { return false }

func (s *memoryServer) Exec(_ context.Context, sql string) (wire.OK, error) {
	switch {
	case !strings.HasSuffix(sql, "IGNORE_TABLE = (`d`.`m`)"):
	case s.then == "":
		s.has = "1-12"
	default:
		s.table, s.code = "d.other", s.then
	}
	return wire.OK{}, nil
}

func (s *memoryServer) Query(_ context.Context, sql string) (*wire.Result, error) {
	res := &wire.Result{Rows: [][][]byte{nil}}
	for _, answer := range [][3]string{
		{"VERSION()", "version", "8.4.2"}, {"VERSION()", "gtid_mode", "ON"}, {"VERSION()", "performance", "1"},
		{"VERSION()", "executed", sourceUUID + ":" + s.has},
		{"SHOW GRANTS", "", "GRANT ALL PRIVILEGES ON *.* TO a"},
		{"STATUS", "Last_SQL_Error", "Could not execute Update_rows event on table " + s.table + "; Can't find record"},
		{"STATUS", "Last_SQL_Errno", s.code},
		{"STATUS", "Replica_SQL_Running", s.applies}, {"STATUS", "Replica_IO_Running", s.receives},
		{"engine <>", "", "d"}, {"engine <>", "", "m"}, {"engine <>", "", "MEMORY"},
	} {
		if strings.Contains(sql, answer[0]) {
			res.Columns = append(res.Columns, wire.Column{Name: answer[1]})
			res.Rows[0] = append(res.Rows[0], []byte(answer[2]))
		}
	}
	if len(res.Columns) == 0 {
		res.Rows = nil
	}
	return res, nil
}

func noReplication(context.Context, account.Account) (mysqlctl.Replication, error) {
	return mysqlctl.Replication{Nodes: []mysqlctl.Node{{Host: "k1", Port: 1}}}, nil
}

// TestStoppedReceiver: a replay ends if its receiver has stopped without an error.
func TestStoppedReceiver(t *testing.T) {
	historytest.RunBubble(t, "", func(t *testing.T) {
		g, err := newRig(t).Locate(t.Context(), Moment{Latest: true})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*connectTime)
		defer cancel()
		c := mysqlctl.Conn{Client: &memoryServer{has: "1-9", code: "0", applies: "Yes", receives: "No"}}
		_, err = g.Replay(ctx, c, noReplication, func(_, _ uint64) {})
		if !strings.Contains(fmt.Sprint(err), "stopped") {
			t.Errorf("got %v", err)
		}
	})
}

// TestMemoryTable: errors of other tables still end the replay. A full disk says nothing about the backup.
func TestMemoryTable(t *testing.T) {
	for then, want := range map[string]string{"": "<nil>", "1032": ErrApply.Error(), "1114": "cannot continue"} {
		historytest.RunBubble(t, then, func(t *testing.T) {
			r, w := newRig(t), historytest.NewWriter(t)
			w.GNO, w.Executed, w.Time = 10, r.stream.Status().Executed.Clone(), began+10
			events := w.Begin(nil)
			for _, table := range []string{"m", "other"} {
				events = w.Change(events, table, binlog.TypeDeleteRows, []byte("row"))
			}
			historytest.Follow(t, r.stream, historytest.MySQLSource(sourceUUID), "binlog.000003", events)
			g, err := r.Locate(t.Context(), Moment{Latest: true})
			if err != nil {
				t.Fatal(err)
			}
			c := mysqlctl.Conn{Client: &memoryServer{has: "1-10", table: "d.m", code: "1032", then: then}}
			warnings, err := g.Replay(t.Context(), c, noReplication, func(_, _ uint64) {})
			if !strings.Contains(fmt.Sprint(err), want) || err == nil && len(warnings) != 0 {
				t.Errorf("got %q and %v, want %v", warnings, err, want)
			}
		})
	}
}

// blockedServer is a MySQL whose worker waits for a lock.
type blockedServer struct {
	memoryServer
	workers, state string
}

func (s *blockedServer) Query(ctx context.Context, sql string) (*wire.Result, error) {
	switch {
	case strings.HasSuffix(sql, "AS workers"):
		return instancetest.Result([]string{"workers"}, [][]string{{s.workers}}), nil
	case sql == "SHOW PROCESSLIST":
		return instancetest.Result([]string{"Id", "User", "State"}, [][]string{{"7", "system user", s.state}}), nil
	}
	return s.memoryServer.Query(ctx, sql)
}

// TestBlockedApplier: a replay does not wait for ever for a lock, unless another worker may have it.
func TestBlockedApplier(t *testing.T) {
	for name, tc := range map[string]struct {
		workers, state string
		want           error
	}{
		"a table":         {"1", "Waiting for table metadata lock", ErrApply},
		"a database":      {"1", "Waiting for schema metadata lock", ErrApply},
		"several workers": {"2", "Waiting for table metadata lock", context.DeadlineExceeded},
		"a long change":   {"1", "altering table", context.DeadlineExceeded},
	} {
		historytest.RunBubble(t, name, func(t *testing.T) {
			g, err := newRig(t).Locate(t.Context(), Moment{Latest: true})
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 2*connectTime)
			defer cancel()
			running := memoryServer{has: "1-9", code: "0", applies: "Yes", receives: "Yes"}
			c := mysqlctl.Conn{Client: &blockedServer{running, tc.workers, tc.state}}
			if _, err = g.Replay(ctx, c, noReplication, func(_, _ uint64) {}); !errors.Is(err, tc.want) {
				t.Errorf("got %v", err)
			}
		})
	}
}
