package integrity

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
)

// withoutFile is a MariaDB that lacks the file of a table.
type withoutFile struct{ mysqlctl.Client }

func (withoutFile) MariaDB() bool { return true }

func (withoutFile) Query(context.Context, string) (*wire.Result, error) {
	return &wire.Result{
		Columns: []wire.Column{{Name: "Message"}},
		Rows:    [][][]byte{{[]byte("Tablespace is missing for table 'd/t'")}},
	}, nil
}

func TestChecksumAfterImport(t *testing.T) {
	_, err := QueryChecksum(t.Context(), mysqlctl.Conn{Client: withoutFile{}}, ChecksumStatement("d.t"))
	wantError(t, err, "innodb_log_checkpoint_now")
}

// sessions counts the connections that have set their time zone.
type sessions struct {
	mysqlctl.Client
	count atomic.Int32
}

func (s *sessions) On(_ context.Context, f func(mysqlctl.Conn) error) error {
	return f(mysqlctl.Conn{Client: s})
}

func (s *sessions) Exec(context.Context, string) (wire.OK, error) {
	s.count.Add(1)
	return wire.OK{}, nil
}

// TestChecksumsInParallel: a large table delays no other one, and an error ends its reading.
func TestChecksumsInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tables := make([]lexer.TableName, 100)
		for i := range tables {
			tables[i] = lexer.TableName{Schema: "d", Table: fmt.Sprint(i)}
		}
		var s sessions
		sum := func(ctx context.Context, _ mysqlctl.Conn, t lexer.TableName) (string, error) {
			switch t.Table {
			case "0":
				<-ctx.Done()
				return "", ctx.Err()
			case "99":
				return "", errors.New("corrupt")
			}
			return t.Table, nil
		}
		sums, err := sumTables(t.Context(), &s, tables, func(string, string, uint64, uint64) {}, sum)
		wantError(t, err, "`d`.`99`: corrupt")
		if len(sums) != 98 || sums["`d`.`7`"] != "7" || int(s.count.Load()) != tableReaders() {
			t.Errorf("%d connections: %v", s.count.Load(), sums)
		}
	})
}
