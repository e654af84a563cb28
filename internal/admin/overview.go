package admin

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/meter"
)

// Overview is what the first page of the console shows.
type Overview struct {
	Topology
	Slow   []SlowCommit
	before uint64 // the newest entry that a node had applied at the last look
}

// SlowCommit is one of the slowest commits.
type SlowCommit struct {
	Time string
	meter.Commit
	Why string
}

// maxSlow is how many slow commits are shown.
const maxSlow = 10

func newOverview(t Topology, seconds []meter.Second) Overview {
	out := Overview{Topology: t}
	worst := slices.Clone(seconds)
	slices.SortFunc(worst, func(a, b meter.Second) int {
		return cmp.Compare(b.Slowest.Steps.Sum(), a.Slowest.Steps.Sum())
	})
	for _, s := range worst[:min(len(worst), maxSlow)] {
		out.Slow = append(out.Slow, SlowCommit{
			time.Unix(s.At, 0).UTC().Format("15:04:05"), s.Slowest, why(s.Slowest.Steps),
		})
	}
	return out
}

// why says what took most of a commit's time.
func why(s meter.Steps) string {
	took := func(us uint64, text string) string { return fmt.Sprintf("%.1f ms: %s", float64(us)/1000, text) }
	switch s.Longest() {
	case "sync":
		return took(s.Sync, "the leader's disk was slow")
	case "quorum":
		return took(s.Quorum, "the disks of the other nodes, or the network to them, were slow")
	case "acknowledge":
		return took(s.Acknowledge, "the source was told late: replicas had to acknowledge first, or the network "+
			"was slow")
	}
	return took(s.Propose, "the leader was busy with other transactions")
}

// Lag returns how many entries of the log a node is behind what the cluster had a second ago. The nodes
// report only twice a second, so a node that has just that is up to date.
func (o Overview) Lag(applied uint64) uint64 { return max(o.before, applied) - applied }

// ReadersAt has the clients of one node.
type ReadersAt struct {
	Node    string
	Readers []Reader
	// Behind is how many of them need attention.
	Behind int
	Rate   uint64
}

// Groups returns the clients by node.
func (t Topology) Groups() (out []ReadersAt) {
	for _, m := range t.Nodes {
		g := ReadersAt{Node: m.Name}
		for _, r := range t.Readers {
			if r.Node != m.Name {
				continue
			}
			g.Readers = append(g.Readers, r)
			g.Rate += r.Rate
			if r.Late() {
				g.Behind++
			}
		}
		if len(g.Readers) > 0 {
			out = append(out, g)
		}
	}
	return out
}

// look remembers what was there at the last look, to tell what has changed.
type look struct {
	at      time.Time
	bytes   map[string]uint64
	applied uint64
}

// again fills in how much is transferred in a second, and returns the newest entry that a node had applied at
// the last look.
func (r *look) again(t *Topology) (applied uint64) {
	now := map[string]uint64{"": t.Source.Bytes}
	passed := t.Now.Sub(r.at).Seconds()
	rate := func(key string, bytes uint64) uint64 {
		if before, there := r.bytes[key]; there && bytes > before && passed > 0 {
			return uint64(float64(bytes-before) / passed)
		}
		return 0
	}
	t.Source.Rate = rate("", t.Source.Bytes)
	for i := range t.Readers {
		reader := &t.Readers[i]
		key := fmt.Sprint(reader.Node, " ", reader.Session)
		now[key], reader.Rate = reader.Bytes, rate(key, reader.Bytes)
	}
	applied, r.at, r.bytes = r.applied, t.Now, now
	for _, m := range t.Nodes {
		r.applied = max(r.applied, m.Applied)
	}
	return applied
}
