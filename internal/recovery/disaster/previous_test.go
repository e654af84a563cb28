package disaster

import (
	"testing"

	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/historytest"
)

// TestShortPreviousGTIDs: MySQL has left the last GTID of a file out of the next file's PREVIOUS_GTIDS.
func TestShortPreviousGTIDs(t *testing.T) {
	for name, purge := range map[string]bool{"on the disk": false, "only in the archive": true} {
		historytest.RunBubble(t, name, func(t *testing.T) {
			old, in, w := historytest.Empty(t), store.Folder(t.TempDir()), historytest.NewWriter(t)
			src, five := historytest.MySQLSource(historytest.SourceUUID), set(t, historytest.SourceUUID+":1-5")
			historytest.Follow(t, old, src, "binlog.000001", historytest.FiveTransactions(w))
			w.Executed = set(t, historytest.SourceUUID+":1-4")
			historytest.Follow(t, old, src, "binlog.000002", historytest.FiveTransactions(w))
			archiving(t, old, in)()
			if purge { // the state then has that GTID as an unlogged one
				a := archive.New(archive.Config{Store: in})
				state, err := a.State(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				state.Unlogged = set(t, historytest.SourceUUID+":5")
				writer := archive.StateWriter{Archive: a, Writer: archive.Writer{Generation: 1, Term: 99, Node: "n1"}}
				if err := writer.Put(t.Context(), state); err != nil {
					t.Fatal(err)
				}
			}

			r := Recovery{Archive: archive.New(archive.Config{Store: in}), Dir: t.TempDir()}
			r.Progress = func(uint64, uint64) {}
			audit, err := r.Archive.Audit(t.Context())
			if err == nil {
				err = r.LoadTail(t.Context(), audit)
			}
			if err != nil {
				t.Fatal(err)
			}
			tail, err := stream.Open(stream.Config{Dir: r.Dir})
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = tail.Close() }()
			if st := tail.Status(); !st.Executed.Equal(old.Executed()) || !st.Purged.Equal(five) {
				t.Errorf("a restore knows %v, with %v before the last file", st.Executed, st.Purged)
			}

			s, err := recoverFrom(t, in, Recovery{})
			if err != nil {
				t.Fatal(err)
			}
			if st := s.Status(); !st.Executed.Equal(old.Executed()) || !st.Purged.IsEmpty() {
				t.Errorf("a new cluster has %v, and cannot serve %v", st.Executed, st.Purged)
			}
		})
	}
}
