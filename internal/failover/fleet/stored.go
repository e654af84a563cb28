package fleet

import (
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/stream"
)

// Stored is what a node has of the source's binlog. The leader sends it to other nodes, so the names in
// JSON must not change.
type Stored struct {
	GTIDs gtid.Set `json:"gtids"`
	// UUID is the server in whose binlog File and Pos are.
	UUID string `json:"uuid"`
	File string `json:"file"`
	Pos  uint64 `json:"pos"`
}

// StoredIn returns what a stream has.
func StoredIn(st stream.Status) Stored {
	return Stored{st.WithImported(), mysqlctl.UUIDOf(st.Source), st.SourceEnd.File, st.SourceEnd.Pos}
}

// HasWritten reports whether kingbus has all commits, including those that waited.
func (s Stored) HasWritten(c instance.Commits) bool { return HasAll(s.GTIDs, c.Written) }

// HasCompleted reports whether kingbus has all commits that the server may have confirmed.
func (s Stored) HasCompleted(c instance.Commits) bool {
	return s.GTIDs.ContainsSet(c.Completed) || s.HasWritten(c) ||
		strings.EqualFold(s.UUID, c.UUID) && c.End != (binlog.Position{}) && c.End.File == s.File && c.End.Pos <= s.Pos
}
