package placement

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// Status says how far the voters are from the source.
type Status struct {
	// Mode is the setting leader-placement.
	Mode string `json:"mode"`
	// Distances has the voters that have measured their round trips.
	Distances []Distance `json:"distances,omitempty"`
	// Nearer is a voter that would have been a clearly faster leader for the last minute.
	Nearer string `json:"nearer,omitempty"`
	// Stays is why the leadership does not move there.
	Stays string `json:"stays,omitempty"`
	// SuspendedSeconds is the rest of the hour after `kingbus node transfer`.
	SuspendedSeconds float64 `json:"suspended_seconds,omitempty"`
}

// Distance has the fastest round trips of a voter in the last 30 s.
type Distance struct {
	Node   string `json:"node"`
	Leader bool   `json:"leader,omitempty"`
	// SourceSeconds is the round trip to the source.
	SourceSeconds float64 `json:"source_seconds"`
	// MajoritySeconds is the round trip to the nearest majority of the voters.
	MajoritySeconds float64 `json:"majority_seconds"`
	// SyncSeconds is the median time of a sync. It is missing while it is unknown. A node that has handed over
	// because of its disk reports no lower time for an hour.
	SyncSeconds float64 `json:"sync_seconds,omitempty"`
	// SlowDiskSeconds is how much longer its sync takes than that of the followers which it would need as the
	// leader. It is missing unless the difference is known and large.
	SlowDiskSeconds float64 `json:"slow_disk_seconds,omitempty"`
}

// Commit returns how long a commit waits for the network, and for a slow disk, while the voter leads.
func (d Distance) Commit() time.Duration {
	return time.Duration((d.SourceSeconds + d.MajoritySeconds + d.SlowDiskSeconds) * float64(time.Second))
}

// Millis returns a round trip as text.
func Millis(seconds float64) string { return fmt.Sprintf("%.1f ms", 1000*seconds) }

// Detour compares the leader with Nearer. It returns "" if no voter is nearer.
func (s Status) Detour() string {
	leader := slices.IndexFunc(s.Distances, func(d Distance) bool { return d.Leader })
	nearer := slices.IndexFunc(s.Distances, func(d Distance) bool { return d.Node == s.Nearer })
	if leader < 0 || nearer < 0 {
		return ""
	}
	from, to := s.Distances[leader], s.Distances[nearer]
	if gain := s.DiskGain(to.Node); gain > 0 {
		return fmt.Sprintf("a commit waits %s longer for the disk of the leader %s than it would for that of %s",
			Millis(gain.Seconds()), from.Node, to.Node)
	}
	return fmt.Sprintf("the round trips of a commit take %s through the leader %s, and would take %s through %s",
		Millis(from.Commit().Seconds()), from.Node, Millis(to.Commit().Seconds()), to.Node)
}

// Status returns what this node knows now.
func (p *Placer) Status() Status {
	all, leader, source := p.reports(), p.cfg.Group.LeaderName(), p.cfg.Fleet.Host.Link().Address
	s := Status{
		Mode: p.cfg.Fleet.Host.Variables().LeaderPlacement, SuspendedSeconds: all[p.cfg.Name].Suspended.Seconds(),
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		r := all[name]
		if r == nil || r.Address == "" || r.Address != source {
			continue
		}
		s.Distances = append(s.Distances, Distance{
			Node:            name,
			Leader:          name == leader,
			SourceSeconds:   r.Source.Seconds(),
			MajoritySeconds: r.Majority.Seconds(),
		})
		if name == leader {
			s.Nearer, s.Stays = r.Nearer, r.Stays
		}
	}
	p.weighDisks(s.Distances, all)
	return s
}
