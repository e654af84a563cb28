package semisync

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"kingbus/internal/hook"
	"kingbus/internal/settings/acking"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/mysqltest"
)

// TestMariaTorn: commits go on after a crash has torn the source's binlog, although MariaDB holds back the error of
// a semi-sync dump.
func TestMariaTorn(t *testing.T) {
	for _, flavour := range []mysqltest.Flavour{mysqltest.MariaDB1011, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			r := newRigWith(t, mysqltest.Options{Flavour: flavour, Own: true}, acking.ModeAuto, nil)
			r.exec(makeTable)
			r.awaitStream("the first transaction", hasGTIDs(1))
			r.stop()
			// The dump takes a while, so that MariaDB already waits for acknowledgements when it fails.
			r.exec("INSERT INTO d.t (b) VALUES ('whole'); " +
				"INSERT INTO d.t (b) SELECT REPEAT('x', 100000) FROM d.seq_1_to_60")
			files, err := r.src.BinlogFiles(t.Context())
			must(err)
			last := files[len(files)-1]
			r.src.Kill()
			must(os.Truncate(filepath.Join(r.src.DataDir, last.Name), int64(last.Size)-1))
			must(r.src.Start(t.Context()))

			r.exec("SET GLOBAL ~wait_point = 'AFTER_SYNC'; " + switchOn)
			committed := make(chan error, 1)
			go func() { committed <- r.src.Exec(context.Background(), "CREATE DATABASE waits") }()
			r.awaitCount("wait_sessions", "1")
			r.follow(hook.Set{Storage: []hook.Storage{r.replica}, RelayIO: []hook.RelayIO{r.replica}})
			r.awaitResult(committed)
			r.awaitStream("the next file", func(st stream.Status) bool { return st.SourceEnd.File > last.Name })
		})
	}
}
