package gtid

import "slices"

// ParseBinlogState returns the transactions in the binlog of a MariaDB, from its variables
// gtid_binlog_state and gtid_binlog_pos. Only the second one names the last transaction of each
// domain: from 10 entries on, MariaDB prints those of a domain in any order. Read the position after
// the state, so that it is not the older one.
func ParseBinlogState(state, position string) (Set, error) {
	set, err := ParseAnySet(state)
	if err != nil {
		return Set{}, err
	}
	last, err := ParsePosition(position)
	if err != nil {
		return Set{}, err
	}
	set.last = Position{}
	for _, g := range last.All() {
		set.Add(g)
	}
	return set, nil
}

// Progress is what a MariaDB knows about the transactions in its data.
//
// All servers have the transactions of a domain in the same order. So a server has a position if it
// has the last GTID of each domain, in its binlog or applied. Binlog states cannot be compared as
// sets: a server that was made from a backup knows nothing of earlier sources.
type Progress struct {
	// Logged has the transactions of the binlog, including those of purged files.
	Logged Set
	// Applied is gtid_slave_pos: the last transactions that the server has applied as a replica.
	Applied Position
}

// Has reports whether the server has a transaction, in its binlog or applied.
func (p Progress) Has(g GTID) bool { return p.Logged.Contains(g) || p.applied(g) }

// HasPosition reports whether the server has the last transaction of each domain of a position.
func (p Progress) HasPosition(at Position) bool {
	return !slices.ContainsFunc(at.All(), func(g GTID) bool { return !p.Has(g) })
}

// applied reports whether g is the last transaction that the server has applied in its domain. A later
// one does not count: the binlog may lack those in between, so nobody could continue after g.
func (p Progress) applied(g GTID) bool {
	last, there := p.Applied.Last(g.SID.domain())
	return there && last == g
}

// Lacks returns which of the transactions in set the server does not have. It lacks nothing in a
// domain whose last transaction it has.
//
// There is one exception. A source that was restored from a backup uses its GTIDs a second time. Its
// binlog then has the last GTID, but names another server with a lower number than set does.
func (p Progress) Lacks(set Set) Set {
	if !set.IsMaria() {
		return set.Subtract(p.Logged)
	}
	return set.each(func(e sidSet) intervals {
		last, _ := set.last.Last(e.sid.domain())
		applied, _ := p.Applied.Last(e.sid.domain())
		logged := p.Logged.list(e.sid)
		earlier := logged == nil && e.sid != last.SID // perhaps a source from before the backup
		lacks := e.list.subtract(logged)
		switch {
		case p.applied(last), earlier && p.Has(last):
			return nil
		case applied.Valid() && (earlier || applied.SID == e.sid):
			return lacks.subtract(intervals{{MinGNO, applied.GNO + 1}})
		}
		return lacks
	})
}

// Beyond returns the transactions of the binlog that known does not have. own is the server_id.
//
// It leaves out earlier sources: other servers that known does not name, and whose transactions come
// before one that both have. A binlog state names them for ever, but known may come from a server that
// was made from a later backup.
func (p Progress) Beyond(known Set, own uint32) Set {
	return p.Logged.each(func(e sidSet) intervals {
		domain, server, maria := e.sid.Maria()
		list := known.list(e.sid)
		if maria && server != own && list == nil && p.Logged.Last(e.sid).GNO < p.shared(known, domain) {
			return nil
		}
		return e.list.subtract(list)
	})
}

// shared returns the highest number in a domain that both the server and known have, or 0.
func (p Progress) shared(known Set, domain uint32) (highest int64) {
	applied, _ := p.Applied.Last(domain)
	for _, e := range known.ofDomain(domain) {
		has := p.Logged.Last(e.sid).GNO
		if applied.SID == e.sid {
			has = max(has, applied.GNO)
		}
		highest = max(highest, min(has, known.Last(e.sid).GNO))
	}
	return highest
}

// Position returns the last transaction that the server has in each domain. gtid_current_pos is not
// always that: it ignores transactions in the binlog that have another server_id, such as those that
// mariadb-binlog replays.
func (p Progress) Position() Position {
	reached := p.Logged.Position().Clone()
	for _, g := range p.Applied.All() {
		last, _ := reached.Last(g.SID.domain())
		if g.GNO >= last.GNO && !p.Logged.Contains(g) {
			reached.Add(g)
		}
	}
	return reached
}
