package backup

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kingbus/internal/admin/api"
	"kingbus/internal/health/verdict"
	"kingbus/test/kit/mysqltest"
	"kingbus/test/kit/rig"
)

// TestRetention: after the leader has removed all that it may, the oldest second in its status can be restored.
// A pinned backup stays without its binlog.
func TestRetention(t *testing.T) {
	rig.Declare(t)
	t.Parallel()
	for flavour := range strings.SplitSeq(*faultFlavours, ",") {
		t.Run(flavour, func(t *testing.T) {
			dir := t.TempDir()
			s := newSite(t, mysqltest.Flavour(flavour), "file://"+dir)
			pinned := s.create(s.source, "--copy-bandwidth", "200MiB", "--upload-bandwidth", "200MiB")
			s.must(rig.Command(t.Context(), t, append([]string{"backup", "pin", pinned}, s.archive...)...).Run())
			s.query(s.source, "INSERT INTO d.quiet VALUES (3); FLUSH BINARY LOGS")
			s.query(s.source, "INSERT INTO d.ledger VALUES (1); FLUSH BINARY LOGS")
			id := s.create(s.source)
			s.query(s.source, "DO SLEEP(1); INSERT INTO d.ledger VALUES (2); FLUSH BINARY LOGS; FLUSH BINARY LOGS")
			files, err := s.source.BinlogFiles(t.Context())
			s.must(err)
			s.node.Await("all files are archived", func(st api.Status) bool {
				return st.Archive != nil && st.Archive.Files == len(files)-1
			})
			holds, _ := filepath.Glob(filepath.Join(dir, "backups", "*", "hold-*"))
			s.must(errors.Join(os.Remove(holds[0]), os.Remove(holds[1])))
			s.ask("config", "set", "archive-retain-size=1B", "--yes")
			s.node.Stop()
			s.node.Start() // a new leader applies the retention at once
			var from time.Time
			s.node.Await("the binlog begins with the backup's last transaction", func(st api.Status) bool {
				if st.Verdict == nil || st.Verdict.Restorable.Code != verdict.RestorableBackups {
					return false
				}
				from = st.Verdict.Restorable.From
				return st.Archive.Files == 3
			})
			o := s.restore(id, "--to", from.Format(time.RFC3339))
			rig.AwaitValue(t, s.startRestored("restored", o), "SELECT COUNT(*) FROM d.ledger", "1")

			rig.Wants(t, s.run(0, nil, "backup", "test", "--backup", pinned), "no longer has its binlog", "passed")
			rig.Wants(t, s.run(1, nil, "restore", "--into", s.target(), "--backup", pinned, "--to", "latest"),
				"--to backup")
			s.node.Stop()
			for _, name := range []string{"binlog", "parts", "state", "cluster"} {
				s.must(os.RemoveAll(filepath.Join(dir, name)))
			}
			o = s.restore(pinned, "--backup", pinned)
			rig.AwaitValue(t, s.startRestored("alone", o), "SELECT COUNT(*) FROM d.ledger", "0")
		})
	}
}
