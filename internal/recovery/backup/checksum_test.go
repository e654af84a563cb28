package backup

import (
	"context"
	"testing"

	"kingbus/internal/failover/mysqlctl"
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
	_, err := checksum(t.Context(), mysqlctl.Conn{Client: withoutFile{}}, checksumTable("d.t"))
	wantError(t, err, "innodb_log_checkpoint_now")
}
