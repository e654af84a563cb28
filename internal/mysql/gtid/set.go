package gtid

import "slices"

// Set is a set of GTIDs. The zero value is the empty set.
//
// Like a slice, a Set is a small value that points to its contents, and copies share the contents.
// Any number of goroutines may read them. Before you call Add or AddSet on a Set that has copies,
// replace it with its Clone. The Sets that methods return share nothing with their operands.
//
// Keep a Set that several users get as Frozen. None of them can then change it for the others.
type Set struct {
	// sids is sorted by SID.Compare. Every list is canonical and not empty, so equal sets have
	// equal contents.
	sids []sidSet
	last Position // see Position
	// frozen means that the contents are copied before a change.
	frozen bool
}

// Frozen returns s as a set whose contents never change. Each copy of the result behaves like a
// Clone, but pays for that only at its first change. The caller must not change s itself
// afterwards.
func (s Set) Frozen() Set {
	s.frozen = !s.IsEmpty()
	return s
}

// thaw gives a frozen set contents of its own. Each method that changes a set calls it first.
func (s *Set) thaw() {
	if s.frozen {
		*s = s.Clone()
	}
}

type sidSet struct {
	sid  SID
	list intervals
}

// find returns the index of sid in s.sids, or the index at which to insert it.
func (s Set) find(sid SID) (int, bool) {
	lo, hi := 0, len(s.sids)
	for lo < hi {
		mid := int(uint(lo+hi) / 2)
		switch c := s.sids[mid].sid.Compare(sid); {
		case c == 0:
			return mid, true
		case c < 0:
			lo = mid + 1
		default:
			hi = mid
		}
	}
	return lo, false
}

// list returns the intervals of sid, or nil if there are none.
func (s Set) list(sid SID) intervals {
	if i, ok := s.find(sid); ok {
		return s.sids[i].list
	}
	return nil
}

// Add adds g to the set, and reports whether it was missing. It does not add a GTID that is not
// Valid. If the numbers of a SID are added in order, Add costs a binary search among the SIDs and
// no allocation. Otherwise it may move the intervals after the new one.
//
// With a GTID of MariaDB, it also adds all lower numbers of the same SID.
func (s *Set) Add(g GTID) bool {
	if !g.Valid() {
		return false
	}
	s.thaw()
	maria := g.SID.Tag == mariaTag
	s.last.Add(g)
	i, ok := s.find(g.SID)
	switch {
	case ok && maria:
		return s.sids[i].list.addTo(g.GNO)
	case ok:
		return s.sids[i].list.add(g.GNO)
	}
	one := interval{g.GNO, g.GNO + 1}
	if maria {
		one.start = MinGNO
	}
	s.sids = slices.Insert(s.sids, i, sidSet{g.SID, intervals{one}})
	return true
}

// AddSet adds all GTIDs of o to s. It takes time linear in the size of both sets. For MariaDB, those of o
// come later.
func (s *Set) AddSet(o Set) {
	if len(o.sids) == 0 {
		return
	}
	s.thaw()
	out := make([]sidSet, 0, len(s.sids)+len(o.sids))
	a, b := s.sids, o.sids
	for len(a) > 0 || len(b) > 0 {
		c := 0
		switch {
		case len(a) == 0:
			c = 1
		case len(b) == 0:
			c = -1
		default:
			c = a[0].sid.Compare(b[0].sid)
		}
		switch {
		case c < 0:
			out, a = append(out, a[0]), a[1:]
		case c > 0:
			out, b = append(out, sidSet{b[0].sid, slices.Clone(b[0].list)}), b[1:]
		default:
			list := a[0].list
			if !list.covers(b[0].list) {
				list = list.union(b[0].list)
			}
			out = append(out, sidSet{a[0].sid, list})
			a, b = a[1:], b[1:]
		}
	}
	s.sids = out
	for _, g := range o.last.last {
		s.last.Add(g)
	}
}

// Subtract returns the GTIDs of s that are not in o.
func (s Set) Subtract(o Set) Set {
	return s.each(func(e sidSet) intervals {
		if list := o.list(e.sid); list != nil {
			return e.list.subtract(list)
		}
		return slices.Clone(e.list)
	})
}

// Intersect returns the GTIDs that are in both sets.
func (s Set) Intersect(o Set) Set {
	return s.each(func(e sidSet) intervals { return e.list.intersect(o.list(e.sid)) })
}

// FilterUUID returns the GTIDs of one server, with and without tags.
func (s Set) FilterUUID(u UUID) Set {
	return s.each(func(e sidSet) intervals {
		if e.sid.UUID == u {
			return slices.Clone(e.list)
		}
		return nil
	})
}

// Clone returns an independent copy.
func (s Set) Clone() Set {
	return s.each(func(e sidSet) intervals { return slices.Clone(e.list) })
}

// each returns a Set with the list that f returns for each SID. f must return a new list. SIDs with
// an empty list are left out.
func (s Set) each(f func(sidSet) intervals) Set {
	var out Set
	for _, e := range s.sids {
		if list := f(e); len(list) > 0 {
			out.sids = append(out.sids, sidSet{e.sid, list})
		}
	}
	out.keepLast(s.last)
	return out
}

// Contains reports whether g is in the set.
func (s Set) Contains(g GTID) bool {
	return g.Valid() && s.list(g.SID).contains(g.GNO)
}

// ContainsSet reports whether every GTID of o is in s, like GTID_SUBSET(o, s) in MySQL.
func (s Set) ContainsSet(o Set) bool {
	for _, e := range o.sids {
		if !s.list(e.sid).covers(e.list) {
			return false
		}
	}
	return true
}

// Equal reports whether both sets have the same GTIDs.
func (s Set) Equal(o Set) bool {
	return slices.EqualFunc(s.sids, o.sids, func(a, b sidSet) bool {
		return a.sid == b.sid && slices.Equal(a.list, b.list)
	})
}

// IsEmpty reports whether the set has no GTID.
func (s Set) IsEmpty() bool { return len(s.sids) == 0 }

// Count returns the number of GTIDs, but at most 2^64-1.
func (s Set) Count() uint64 {
	var n uint64
	for _, e := range s.sids {
		for _, iv := range e.list {
			more := uint64(iv.end - iv.start)
			if n+more < n {
				return 1<<64 - 1
			}
			n += more
		}
	}
	return n
}

// Intervals returns the number of runs of consecutive GTIDs. Each takes 16 bytes, in memory and in
// the binary encodings.
func (s Set) Intervals() int {
	n := 0
	for _, e := range s.sids {
		n += len(e.list)
	}
	return n
}

// HasTags reports whether any GTID of the set has a tag of MySQL.
func (s Set) HasTags() bool {
	return slices.ContainsFunc(s.sids, func(e sidSet) bool { return e.sid.Tag != "" && e.sid.Tag != mariaTag })
}

// SIDs returns the SIDs that have a GTID in the set, in SID.Compare order.
func (s Set) SIDs() []SID {
	out := make([]SID, len(s.sids))
	for i, e := range s.sids {
		out[i] = e.sid
	}
	return out
}

// Last returns the GTID of a SID with the highest number, or the zero GTID if there is none.
func (s Set) Last(sid SID) GTID {
	list := s.list(sid)
	if len(list) == 0 {
		return GTID{}
	}
	return GTID{sid, list[len(list)-1].end - 1}
}

// First returns the GTID of a SID with the lowest number, or the zero GTID if there is none.
func (s Set) First(sid SID) GTID {
	list := s.list(sid)
	if len(list) == 0 {
		return GTID{}
	}
	return GTID{sid, list[0].start}
}

// From returns the GTIDs that have the SID of g, and its number or a higher one.
func (s Set) From(g GTID) Set {
	return s.each(func(e sidSet) intervals {
		if e.sid != g.SID {
			return nil
		}
		return e.list.subtract(intervals{{0, g.GNO}})
	})
}

// builder collects intervals in any order, and sorts them once at the end. So no order of the input
// can make parsing quadratic.
type builder struct {
	sids  []sidSet
	index map[SID]int
}

// sid returns the index of a SID in b.sids, and adds the SID if necessary.
func (b *builder) sid(sid SID) int {
	if i, ok := b.index[sid]; ok {
		return i
	}
	if b.index == nil {
		b.index = make(map[SID]int)
	}
	b.index[sid] = len(b.sids)
	b.sids = append(b.sids, sidSet{sid: sid})
	return len(b.sids) - 1
}

func (b *builder) add(i int, iv interval) {
	b.sids[i].list = append(b.sids[i].list, iv)
}

// set returns the Set. The builder must not be used afterwards.
func (b *builder) set() Set {
	out := b.sids[:0]
	for _, e := range b.sids {
		if len(e.list) > 0 {
			e.list = e.list.normalize()
			out = append(out, e)
		}
	}
	if len(out) == 0 {
		return Set{}
	}
	slices.SortFunc(out, func(a, b sidSet) int { return a.sid.Compare(b.sid) })
	return Set{sids: out}
}
