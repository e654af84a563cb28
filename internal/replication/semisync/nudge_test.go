package semisync

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"kingbus/internal/hook"
	"kingbus/internal/settings/acking"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/mysqltest"
	kitwait "kingbus/test/kit/wait"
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

// nudging sends empty acknowledgements on each link, after a short silence.
type nudging struct{ *Replica }

func (n nudging) BeforeRequest(ctx context.Context, l *hook.Link) error {
	l.Silence = 30 * time.Millisecond
	return n.Replica.BeforeRequest(ctx, l)
}

// TestNudgeConfirmsNothing: a commit that kingbus has not stored still waits after MariaDB has read empty
// acknowledgements.
func TestNudgeConfirmsNothing(t *testing.T) {
	for _, flavour := range []mysqltest.Flavour{mysqltest.MariaDB1011, mysqltest.MariaDB118} {
		t.Run(string(flavour), func(t *testing.T) {
			t.Parallel()
			var disk sync.RWMutex // while locked, the disk hangs
			r := newRigOf(t, flavour, acking.ModeAuto, func() { disk.RLock(); defer disk.RUnlock() })
			r.stop()
			r.exec("SET GLOBAL ~wait_point = 'AFTER_SYNC'; " + switchOn)
			r.follow(hook.Set{Storage: []hook.Storage{r.replica}, RelayIO: []hook.RelayIO{nudging{r.replica}}})
			r.exec(makeTable)
			r.awaitState(StateWaiting)
			read := func() int {
				n, err := strconv.Atoi(r.count("get_ack"))
				if err != nil {
					t.Fatal(err)
				}
				return n
			}

			disk.Lock()
			resume := sync.OnceFunc(disk.Unlock)
			defer resume()
			committed := make(chan error, 1)
			go func() { committed <- r.src.Exec(context.Background(), "INSERT INTO d.t (b) VALUES ('waits')") }()
			r.awaitCount("wait_sessions", "1")
			want := read() + 10
			kitwait.For(t, "empty acknowledgements", func() error {
				got := read()
				return kitwait.That(got >= want, "the source has read %d, want %d", got, want)
			})
			if len(committed) > 0 {
				t.Fatalf("the commit has ended before kingbus has stored it: %v", <-committed)
			}
			resume()
			r.awaitResult(committed)
			if got := r.count("no_tx"); got != "0" {
				t.Errorf("%s commits had no acknowledgement", got)
			}
		})
	}
}
