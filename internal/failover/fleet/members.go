package fleet

import (
	"cmp"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/stream"
)

// A member of a Galera cluster or of a group can have all data, but not the binlog that kingbus needs next, because a
// state transfer or a CLONE begins a new binlog. Only an attempt to follow the member shows that reliably.

// lateBinlog records that the binlog of a member began after the end of the stream.
type lateBinlog struct {
	// end and stored are those of the stream. The position alone can be the same at another member, although
	// transactions have arrived.
	end    binlog.Position
	stored gtid.Set
	had    gtid.Set // the transactions of the member
	at     time.Time
}

// applies reports whether another attempt would be in vain. While the stream stands still, it always would be, so
// kingbus does not go round in circles. The time limit is for a member with transactions that no other one has.
func (b lateBinlog) applies(now stream.Status) bool {
	still := now.SourceEnd == b.end && now.Executed.Equal(b.stored)
	return still || time.Since(b.at) < time.Minute && !now.Executed.ContainsSet(b.had)
}

// markLate sets Listed.late. It returns the member that kingbus tries in vain to follow, or nil.
func (p *poller) markLate(list []Listed, link Link, now stream.Status) (stuck *Listed) {
	for i := range list {
		l := &list[i]
		if link.Refusal != "" && l.Address() == link.Address && l.group() != "" {
			stuck = l
		}
		if stuck == l && link.Refusal == source.KindLostHistory {
			p.late.Store(l.Address(), lateBinlog{now.SourceEnd, now.Executed, l.state.Executed, time.Now()})
		}
		b, known := p.late.Load(l.Address())
		followed := link.Followed && l.Address() == link.Address
		l.late = known && !followed && b.(lateBinlog).applies(now)
	}
	return stuck
}

// group returns the identity of the server's Galera cluster or group, or "".
func (l Listed) group() string {
	return cmp.Or(l.state.Member.Cluster, l.state.Variables["group_replication_group_name"])
}

// otherMember returns a member at which kingbus could continue instead of stuck. Its name is "" if there is none.
func otherMember(list []Listed, stuck Listed, followed source.Node) Listed {
	i := slices.IndexFunc(list, func(l Listed) bool {
		if l.Name == stuck.Name || l.State == nil || l.group() != stuck.group() || l.Inconsistent ||
			l.state.Member.CutOff || l.unfit(followed, true) != "" {
			return false
		}
		if !l.State.ReadOnly {
			return true
		}
		// A secondary may have left its group. It must have something new, and nothing of its own.
		group, err := gtid.ParseUUID(l.group())
		return err == nil && !l.Errant.IsEmpty() &&
			stuck.state.Executed.ContainsSet(l.Errant.Subtract(l.Errant.FilterUUID(group)))
	})
	if i < 0 {
		return Listed{}
	}
	return list[i]
}
