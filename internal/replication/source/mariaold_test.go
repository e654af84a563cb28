package source

import (
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/storage/stream"
)

// TestMariaLinkID: a stream of an older release has no name for its source. The next server that
// answers may be another one, which only the format description of its file shows.
func TestMariaLinkID(t *testing.T) {
	s := standing{
		at:     binlog.Position{File: "binlog.000008", Pos: 550},
		source: stream.Source{ServerID: 1, Version: "11.8.3-MariaDB"},
	}
	f := &facts{maria: true, serverID: 2}
	if got := f.linkID(s, plan{at: s.at}); got != MariaUUID(1) {
		t.Errorf("the stored files count as those of %s", got)
	}
}
