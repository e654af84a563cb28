package node

import (
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/streamtest"
)

// TestKeptBeforeProgress: a new cluster has two files, and no leader has noted the archive's
// progress yet. The files stay only if there is an archive.
func TestKeptBeforeProgress(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for url, removed := range map[string]int{"": 1, "file://" + t.TempDir(): 0} {
		cfg, err := config.Load(config.Input{Flags: map[string]string{"data-dir": t.TempDir()}})
		must(err)
		cfg.Archive.URL = url
		n := openCore(t, cfg)
		_, err = n.stream.Lead(t.Context())
		must(err)
		w := binlogtest.Writer{UUID: gtid.UUID{1}, ServerID: 7, Time: 1700000000, Checksum: binlog.ChecksumCRC32}
		source := stream.Source{UUID: w.UUID.String(), ServerID: 7}
		link, err := n.stream.StartLink(t.Context(), source)
		must(err)
		feed, err := streamtest.NewFeed(link)
		must(err)
		for _, name := range []string{"binlog.000001", "binlog.000002"} {
			must(feed.Rotate(t.Context(), name))
			events := w.Transaction(w.Begin(nil), 10)
			must(feed.Append(t.Context(), append(make([]byte, stream.RunHeader), events...)))
		}
		_, err = n.stream.StartLink(t.Context(), source) // when this is applied, all events are
		must(err)
		if plan, err := n.stream.PlanPurge("binlog.000002", stream.When{}); err != nil || len(plan.Remove) != removed {
			t.Errorf("archive %q: %d files would be removed: %v", url, len(plan.Remove), err)
		}
	}
}
