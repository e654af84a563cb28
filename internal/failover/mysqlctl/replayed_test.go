package mysqlctl

import (
	"context"
	"strings"
	"testing"

	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/instancetest"
)

// failingReplay is a MariaDB that applies more transactions, and then stops, just before one of the queries.
type failingReplay struct {
	Client
	server *instancetest.Server
	before int
}

func (f *failingReplay) MariaDB() bool { return true }

func (f *failingReplay) Query(ctx context.Context, sql string) (*wire.Result, error) {
	f.before--
	if f.before == 0 {
		f.server.Applied = "0-1-7"
		f.server.Replicate("kingbus", 3307, false)["Last_SQL_Errno"] = "1032"
	}
	if strings.Contains(sql, "wsrep_on") {
		return instancetest.Result([]string{"Variable_name", "Value"}, nil), nil
	}
	return f.server.Query(ctx, sql)
}

// TestReplayedAfterError: the GTIDs of a stopped replay say which transaction has failed.
func TestReplayedAfterError(t *testing.T) {
	for before, stopped := 1, 0; ; before++ {
		f := &failingReplay{server: instancetest.MariaDB("2"), before: before}
		f.server.Grants, f.server.Applied = MariaReplayGrants, "0-1-4"
		f.server.Replicate("kingbus", 3307, true)["Last_SQL_Errno"] = "0"
		st, err := Conn{Client: f}.Replayed(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if !st.Running {
			stopped++
			if got := st.Executed.Position().String(); got != "0-1-7" {
				t.Errorf("after a stop before query %d, the server is at %s", before, got)
			}
		}
		if f.before > 0 { // there are no more queries
			if stopped == 0 {
				t.Error("no stop was seen")
			}
			return
		}
	}
}
