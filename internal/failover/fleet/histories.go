package fleet

import (
	"errors"

	"kingbus/internal/failover/roster"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// A server without errant transactions can still have other data than the source: its GTIDs were reused in
// a new history, or it lacks transactions that are in no binlog of kingbus.

// outsideHistory returns why a server with a GTID set cannot continue in the newest history, or nil.
func outsideHistory(now stream.Status, executed gtid.Set) *history.Refusal {
	var refusal *history.Refusal
	errors.As(now.Histories.Admit(history.Client{Have: executed, ByGTID: true}, now.HistoryNow()), &refusal)
	return refusal
}

// NeedsCopy reports whether the nodes refuse a server with a GTID set.
func NeedsCopy(now stream.Status, executed gtid.Set) bool {
	return !executed.ContainsSet(now.Imported) || outsideHistory(now, executed) != nil ||
		roster.RewoundIn(now, executed) != nil
}

// HasAll reports whether kingbus, with the transactions in stored, has all that the source can send. A MariaDB
// that was a replica may have statements of its own between those of the old source, such as FLUSH PRIVILEGES.
// It does not send them, because kingbus already had a later transaction of their domain.
func HasAll(stored, source gtid.Set) bool {
	if !source.IsMaria() {
		return stored.ContainsSet(source)
	}
	return gtid.Progress{Logged: stored}.HasPosition(source.Position())
}
