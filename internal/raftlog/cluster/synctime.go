package cluster

import (
	"slices"
	"sync"
	"time"
)

// syncTimes has the mean time of a sync in each of the last seconds with a sync. They do not expire, because a
// slow disk must not look repaired while nothing is written.
type syncTimes struct {
	mu      sync.Mutex
	seconds [15]syncSecond
	newest  int
}

type syncSecond struct {
	unix, count int64
	sum         time.Duration
}

func (s *syncTimes) add(began time.Time, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seconds[s.newest].unix != began.Unix() {
		s.newest = (s.newest + 1) % len(s.seconds)
		s.seconds[s.newest] = syncSecond{unix: began.Unix()}
	}
	s.seconds[s.newest].count++
	s.seconds[s.newest].sum += took
}

// SyncTime returns the median time of a recent sync of the log. known is false while there were too few.
func (n *Node) SyncTime() (_ time.Duration, known bool) {
	n.syncs.mu.Lock()
	seconds := n.syncs.seconds
	n.syncs.mu.Unlock()
	var means [len(seconds)]time.Duration
	for i, s := range seconds {
		if s.count == 0 {
			return 0, false
		}
		means[i] = s.sum / time.Duration(s.count)
	}
	slices.Sort(means[:])
	return means[len(means)/2], true
}
