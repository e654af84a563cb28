package source

import (
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// If MariaDB's crash recovery finds an incomplete transaction, and then reads earlier files, it takes one of their
// GTIDs for the last one of its domain (seen with 10.11 and 11.8). Each GTID_LIST has that stale GTID until the
// next commit in the domain. Readers of the stream and of the archive trust the lists, so replicas would miss
// transactions. So kingbus stores the true GTID. The event keeps its length.

// correctList corrects a GTID_LIST in place. Only a stream with the source's own files needs that.
func (r *receiver) correctList(h *binlog.Header, ev []byte) {
	if r.logged == nil || h.Type != binlog.TypeMariaGTIDList {
		return
	}
	list, err := binlog.ParseGTIDList(ev, r.sum())
	if err != nil { // the caller parses it, too
		return
	}
	listed := gtid.FromBinlogState(list)
	r.logged.AddSet(listed.Subtract(*r.logged))
	right := withoutStale(list, *r.logged)
	if b := binlog.AppendGTIDList(nil, *h, right, false, r.sum()); !slices.Equal(right, list) && len(b) == len(ev) {
		copy(ev, b)
		r.s.p.here().Warn("the source lists an old GTID as its last one, as after a crash; kingbus stores the last "+
			"one that it has. Without sync_binlog=1, the source may have lost transactions: "+
			"`kingbus server compare` compares it with a managed replica",
			"listed", listed.Position(), "stored", gtid.FromBinlogState(right).Position())
	}
}

// withoutStale returns the entries of a GTID_LIST, given all transactions before it.
func withoutStale(list []gtid.GTID, logged gtid.Set) []gtid.GTID {
	right := slices.Clone(list)
	for _, g := range gtid.FromBinlogState(list).Position().All() {
		last, _ := logged.Position().Last(domainOf(g.SID))
		i := slices.IndexFunc(list, func(e gtid.GTID) bool { return e.SID == last.SID })
		if i >= 0 && g.GNO < last.GNO { // if g is from another server, the two entries change places
			right[i] = logged.Last(g.SID)
			right[slices.Index(list, g)] = last
		}
	}
	return right
}
