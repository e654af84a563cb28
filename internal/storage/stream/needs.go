package stream

import (
	"encoding/json"
	"slices"
	"time"
)

// comeBack is how long retention keeps the binlog of a client that has disconnected. By default, a
// replica notices a dead connection after 60 s, and tries to connect again up to 60 s later.
const comeBack = 5 * time.Minute

// departureStep limits the number of departures: one less than this time after another one may be
// left out.
const departureStep = 10 * time.Second

// departures are the files that disconnected clients may request again. They include only those that
// matter: none is in the same file as another one, or in a later file, and also earlier in time.
type departures []departure

type departure struct {
	file uint32
	at   time.Time
}

func (d departure) over(now time.Time) bool { return now.Sub(d.at) > comeBack+departureStep }

// covers reports whether the file of other stays as long as that of d does.
func (d departure) covers(other departure) bool {
	return d.file <= other.file && !d.at.Before(other.at)
}

// with returns the departures and one more, which may be earlier than some of them.
func (d departures) with(file uint32, at time.Time) departures {
	one, earlier := departure{file, at}, departure{file, at.Add(-departureStep)}
	if file == 0 || slices.ContainsFunc(d, func(other departure) bool { return other.covers(earlier) }) {
		return d
	}
	return append(slices.DeleteFunc(d, func(other departure) bool { return one.covers(other) || other.over(at) }), one)
}

// oldest returns the number of the oldest file that still counts, or 0.
func (d departures) oldest(now time.Time) (file uint32) {
	for _, one := range d {
		if !one.over(now) {
			file = older(file, one.file)
		}
	}
	return file
}

// needs are what retention has to know about a node, as the node reports it: the files that its
// clients need, its clock and its disk.
type needs struct {
	// Connected is the number of the oldest file that a reader is in, or 0.
	Connected uint32 `json:"needs"`
	// Departed is the number of the oldest file that a client may request again after it has
	// disconnected, or 0.
	Departed uint32 `json:"departed,omitempty"`
	// Process is a random number of the reporting process.
	Process uint64 `json:"process,string,omitempty"`
	// Clock is the node's clock, in Unix milliseconds.
	Clock int64 `json:"clock,omitempty"`
	// LowSpace reports that the disk has little more free space than its reserve.
	LowSpace bool `json:"low_space,omitempty"`
}

func (n needs) oldest() uint32 { return older(n.Connected, n.Departed) }

// older returns the smaller file number. 0 stands for no file.
func older(a, b uint32) uint32 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// peerNeeds is the last report of a node about its clients.
type peerNeeds struct {
	needs
	at time.Time
}

const (
	// peerConnected is how long the clients of a node count as connected after its last report.
	peerConnected = time.Minute
	// peerFresh is how long the last report of a node about its free space and its clock counts.
	peerFresh = 5 * time.Second
)

// ownNeedsLocked returns the needs of this node's clients.
func (s *Stream) ownNeedsLocked() needs {
	now := time.Now()
	n := needs{
		Departed: s.departed.oldest(now), Process: s.process,
		Clock: s.cfg.Now().UnixMilli(), LowSpace: s.lowSpace,
	}
	for r := range s.readers {
		if r.yields {
			continue
		}
		n.Connected = older(n.Connected, r.reached)
		n.Departed = older(n.Departed, r.finished.oldest(now))
	}
	return n
}

// notePeerNeedsLocked takes the report of another node. A process that has just started does not
// know which clients the previous one had. So their needs count on here.
func (s *Stream) notePeerNeedsLocked(node string, n needs) {
	now := time.Now()
	if last, ok := s.peerNeeds[node]; ok && last.Process != n.Process {
		s.departed = s.departed.with(last.oldest(), last.at)
	}
	s.peerNeeds[node] = peerNeeds{n, now}
	for name, p := range s.peerNeeds {
		if now.Sub(p.at) > comeBack {
			delete(s.peerNeeds, name)
		}
	}
}

// connectedLocked returns the number of the oldest file that a client of any node reads, or 0.
func (s *Stream) connectedLocked() uint32 {
	oldest := s.ownNeedsLocked().Connected
	for _, p := range s.peerNeeds {
		if time.Since(p.at) <= peerConnected {
			oldest = older(oldest, p.Connected)
		}
	}
	return oldest
}

// departedLocked returns the number of the oldest file that a disconnected client of any node may
// request again, or 0.
func (s *Stream) departedLocked() uint32 {
	oldest := s.ownNeedsLocked().Departed
	for _, p := range s.peerNeeds {
		if time.Since(p.at) <= comeBack {
			oldest = older(oldest, p.oldest())
		}
	}
	return oldest
}

// lowSpaceLocked reports whether a node's disk has little more free space than its reserve.
func (s *Stream) lowSpaceLocked() bool {
	low := s.lowSpace
	for _, p := range s.peerNeeds {
		low = low || p.LowSpace && time.Since(p.at) <= peerFresh
	}
	return low
}

// wakeRetentionLocked makes the leader check at once for files to remove, if space runs low.
func (s *Stream) wakeRetentionLocked() {
	if s.lowSpaceLocked() {
		s.spaceRunsLow.Set()
	}
}

// peerReport is what a node reports to the others.
type peerReport struct {
	needs
	// Variables are the source's that have changed. Only the leader reports them.
	Variables *changedVariables `json:"variables,omitempty"`
	// Others is the report of the other parts of the node: see Config.Reports.
	Others json.RawMessage `json:"told,omitempty"`
}

func (s *Stream) reportToPeers() json.RawMessage {
	s.mu.RLock()
	report := peerReport{needs: s.ownNeedsLocked()}
	if s.node != nil && s.node.Leading() != nil {
		report.Variables = s.variables
	}
	s.mu.RUnlock()
	report.Others = s.cfg.Reports.Own()
	b, _ := json.Marshal(report) // cannot fail
	return b
}

// receivePeerReport takes another node's report.
func (s *Stream) receivePeerReport(node string, extra json.RawMessage) {
	var p peerReport
	if json.Unmarshal(extra, &p) != nil {
		return
	}
	s.mu.Lock()
	s.notePeerNeedsLocked(node, p.needs)
	s.wakeRetentionLocked()
	if p.Variables != nil {
		s.setVariablesLocked(p.Variables)
	}
	s.mu.Unlock()
	if len(p.Others) == 0 {
		return
	}
	if err := s.cfg.Reports.Receive(node, p.Others); err != nil {
		s.log.Debug("cannot read the report of a node", "peer", node, "error", err)
	}
}
