package roster

import (
	"context"
	"fmt"
	"slices"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
)

// Former describes a server that kingbus itself has left without a role: a replaced source, or a rewound
// server. kingbus rejoins no other server by itself. The record ends when the server has been a replica.
type Former struct {
	// Had are the transactions that it shared with kingbus.
	Had gtid.Set `json:"had"`
	// File and Pos are up to where kingbus had read its binlog at a failover. 0.5.0 stores File only without a Doubt.
	File string `json:"file,omitempty"`
	Pos  uint64 `json:"pos,omitempty"`
	// Doubt is why clients may have got a confirmation for its errant transactions, or "".
	Doubt string `json:"doubt,omitempty"`
	// Doubts has the code of each doubt. Doubt describes the first one that no operator can accept, if there is one.
	Doubts []string `json:"doubts,omitempty"`
	// Fenced are its transactions after the fence, if it had completed none that kingbus lacks until then.
	Fenced *gtid.Set `json:"fenced,omitempty"`
	// Vanished means that no node has seen its process end, so its machine may have lost power.
	Vanished bool `json:"vanished,omitempty"`
	// Rewound means that a rewind has ended. The server then becomes a replica with any setting.
	Rewound bool `json:"rewound,omitempty"`
	// Left is why kingbus has left the server to an operator, when it had the transactions Errant. With Final, kingbus
	// does not try again.
	Left   string   `json:"left,omitempty"`
	Errant gtid.Set `json:"errant"`
	Final  bool     `json:"final,omitempty"`
}

// The codes of doubts.
const (
	// DoubtUnseen means that no node has seen the process end. It is the only doubt that an operator can accept.
	DoubtUnseen    = "unseen"
	DoubtShutdown  = "shutdown"
	DoubtUnwatched = "unwatched"
	DoubtEmergency = "emergency"
	DoubtBypass    = "bypass"
)

// InEmergency is the text for DoubtEmergency.
const InEmergency = "it has confirmed commits in an emergency"

// AddDoubt adds a doubt, unless its text is "".
func (f *Former) AddDoubt(code, text string) {
	if text == "" || slices.Contains(f.Doubts, code) {
		return
	}
	if f.Doubt == "" || f.OnlyUnseen() {
		f.Doubt = text
	}
	f.Doubts = append(slices.Clip(f.Doubts), code)
}

// OnlyUnseen reports whether DoubtUnseen is the only doubt. A record of 0.5.0 does not show that.
func (f Former) OnlyUnseen() bool { return slices.Equal(f.Doubts, []string{DoubtUnseen}) }

// End returns File and Pos.
func (f Former) End() binlog.Position { return binlog.Position{File: f.File, Pos: f.Pos} }

// putFormer adds the record of the old source to the change that stores a step.
func (s *Switch) putFormer(now *Roster, values Change) {
	f, noted := now.Former(s.From)
	switch key := FormerPrefix + s.From; {
	case s.Step == StepFence && s.Former != nil:
		values[key] = meta.Encode(s.Former)
		if r := now.Of(s.From); r.Examined && r.Crashed == "" { // the acceptance was for an earlier crash
			values[CrashedPrefix+s.From] = nil
		}
	case noted && s.Step == StepDone && s.Error != "":
		f.Had, _ = gtid.ParseAnySet(s.Executed) // catchUp has checked it
		values[key] = meta.Encode(f)
	case noted && s.Ended():
		values[key] = nil
	}
	if _, noted := now.Former(s.To); noted && s.Step == StepDone {
		values[FormerPrefix+s.To] = nil
	}
}

// TakeOver keeps the leader from rejoining a server whose data an operator replaces.
func (s *Store) TakeOver(ctx context.Context, server mysqlctl.Server) error {
	return s.Update(ctx, func(now *Roster) (Change, error) {
		if w, unfinished := now.Unfinished(server); unfinished && w.Error == "" {
			return nil, fmt.Errorf("%s: %w", server.Name, w.Bar(server))
		}
		if now.Values[FormerPrefix+server.Name] == nil {
			return nil, nil
		}
		return Change{FormerPrefix + server.Name: nil}, nil
	})
}
