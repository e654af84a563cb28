package semisync

import "slices"

// shift is a request for an acknowledgement, to a replica that counts other positions than the binlog has: see
// hook.Sending.Ahead. Taken as it is, the replica's position could confirm transactions that it lacks.
type shift struct{ counted, real place }

// maxShifted limits the open requests of such a replica.
const maxShifted = 1 << 14

// expect records a request at a place. It returns false if too many are open. A later event or heartbeat then asks.
func (r *reader) expect(at place, ahead int64) bool {
	switch {
	case ahead == 0:
	case len(r.shifted) == maxShifted:
		return false
	default:
		r.shifted = append(r.shifted, shift{place{at.file, at.pos + uint64(ahead)}, at})
	}
	return true
}

// meant returns the place in the binlog that an acknowledgement stands for. Replicas answer in order.
func (r *reader) meant(counted place) place {
	i := slices.IndexFunc(r.shifted, func(s shift) bool { return s.counted == counted })
	if i < 0 {
		return counted
	}
	at := r.shifted[i].real
	r.shifted = r.shifted[i+1:]
	return at
}
