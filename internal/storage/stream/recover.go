package stream

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/raftlog/segment"
)

// RecoveredKey is the key of a setting: the GTIDs that the binlog had after the last recovery. The lost cluster may
// have sent later transactions to replicas.
const RecoveredKey = "recovered"

// Recovered returns the value of RecoveredKey, and whether the cluster comes from a recovery.
func Recovered(s meta.Settings) (had gtid.Set, recovered bool) {
	value := s.Values[RecoveredKey]
	_ = json.Unmarshal(value, &had)
	return had, value != nil
}

// noteRecovery sets RecoveredKey and OwnFilesKey for a log that ends with the entry last. The lost nodes may have begun
// later files, either after this node's last one, or from the lowest number on.
func (s *state) noteRecovery(last uint64) error {
	end, _ := s.coordinates()
	lowest := max(skipFrom(end.File), skipAfter(uint64(s.lowestOwnFile())))
	settings, err := s.settings.Apply(last, meta.Change{
		Revision: s.settings.Revision,
		Values:   map[string]json.RawMessage{OwnFilesKey: meta.Encode(lowest), RecoveredKey: meta.Encode(s.executed)},
	})
	if err != nil {
		return fmt.Errorf("record the recovery in the settings: %w", err)
	}
	s.settings = settings
	return nil
}

// RecoverPlan is what Recover would do to the folder of a stopped node.
type RecoverPlan struct {
	cluster.RecoverPlan
	// End and Executed are what replicas will find afterwards. They cover the whole log, also
	// entries that this node did not know to be committed.
	End      binlog.Position
	Executed gtid.Set
	// Source is End in the source's coordinates.
	Source binlog.Position
	// Gone lists the oldest binlog files, whose beginning is no longer in the log. They were purged,
	// or lost through damage.
	Gone []string
	Lost Lost
	// Unreadable lists the gaps in the rest of the log, oldest first.
	Unreadable []Gap
	// Identity and Settings are those of the cluster. The recovery keeps them.
	Identity Identity
	Settings meta.Settings
}

// Gap is a part of the log that stays, although it cannot be read. Nobody had read it since it was
// damaged. Replicas that need it cannot continue, and a new node cannot join while it is stored.
type Gap struct {
	First uint64 `json:"first_entry"`
	Last  uint64 `json:"last_entry"`
	// From and To say where it is in the binlog. They are the same if it holds no events.
	From binlog.Position `json:"from"`
	To   binlog.Position `json:"to"`
	// Next is the first file after the gap, "" if the gap is in the current file. A purge up to Next
	// removes the gap.
	Next string `json:"next_file"`
}

// Lost describes the end of the binlog that is lost because the log is damaged. It says what is
// still legible there, so more may be lost.
type Lost struct {
	To           binlog.Position `json:"to"` // where the binlog ended; File is "" if that is not known
	Transactions uint64          `json:"transactions"`
	GTIDs        gtid.Set        `json:"gtids"`
}

// Recover turns the folder of a stopped node into a new cluster of one node, after the majority of
// the old cluster was lost for good. All entries in the node's log count as committed. The new
// cluster has a new id, so that no node of the old one can join it by accident. It skips file names, as
// OwnFilesKey explains. confirm receives the plan before anything is changed. If it returns false, nothing
// changes, and done is false.
func Recover(cfg Config, confirm func(RecoverPlan) bool) (done bool, err error) {
	cfg.TailBytes = 1 // there are no readers
	s := New(cfg)
	cfg = s.cfg
	if err := cfg.FS.MkdirAll(s.indexDir()); err != nil {
		return false, err
	}
	var failed error
	done, err = cluster.Recover(
		cluster.Config{
			FS: cfg.FS, Dir: cfg.Dir, Machine: machine{s}, Log: cfg.Log, Peering: cfg.Cluster.Peering,
			DataKey: cfg.Cluster.DataKey,
		},
		func(p cluster.RecoverPlan) bool {
			plan := RecoverPlan{RecoverPlan: p, Executed: s.state.executed.Clone()}
			plan.Identity, plan.Settings = s.state.identity, s.state.settings
			if failed = s.state.noteRecovery(p.Last); failed != nil {
				return false
			}
			if len(p.Damaged) > 0 {
				plan.Lost = s.lostAfter(p.Keys, p.Last)
			}
			plan.Unreadable = s.gaps(p.Keys, p.First, p.Last)
			plan.Gone = s.state.dropMissing(p.First, p.Last)
			plan.End, plan.Source = s.state.coordinates()
			return confirm(plan)
		},
	)
	return done, errors.Join(failed, err)
}

// gaps reads the entries first…last, and returns the parts that cannot be read.
func (s *Stream) gaps(keys *datakey.Ring, first, last uint64) (gaps []Gap) {
	names := map[uint32]string{}
	for _, f := range s.state.files {
		names[f.number] = f.name
	}
	var at binlog.Position // the end of what was read
	next, open := first, false
	note := func(index uint64, begin, end binlog.Position) {
		if index > next {
			gaps, open = append(gaps, Gap{First: next, Last: index - 1, From: at, To: at}), true
		}
		next = index + 1
		if begin.File == "" || s.state.skipDead(index) != index {
			return
		}
		if open {
			open, gaps[len(gaps)-1].To = false, begin
		}
		at = end
	}
	dir := filepath.Join(s.cfg.Dir, "log")
	err := segment.InspectFrom(s.cfg.FS, dir, keys, first, func(f segment.Finding) error {
		if f.Entry == nil || f.Entry.Index < next || f.Entry.Index > last {
			return nil
		}
		begin, end := span(f.Entry.Payload, names)
		note(f.Entry.Index, begin, end)
		return nil
	})
	if err != nil {
		s.log.Warn("cannot read the whole log", "dir", dir, "error", err)
	}
	end, _ := s.state.coordinates()
	note(last+1, end, end)
	for i := range gaps {
		after := slices.IndexFunc(s.state.files, func(f file) bool { return f.first > gaps[i].Last })
		if after >= 0 {
			gaps[i].Next = s.state.files[after].name
		}
	}
	return gaps
}

// span returns where an entry begins and ends in the binlog, or zero positions if it has no place
// there. names has the files by number.
func span(payload []byte, names map[uint32]string) (begin, end binlog.Position) {
	if len(payload) == 0 {
		return begin, end
	}
	k, err := parseKind(payload)
	if err == nil && k == kindRotate {
		var c rotateCommand
		if _, err = parseCommand(payload, &c); err == nil && names[c.File+1] != "" {
			begin = binlog.Position{File: names[c.File+1], Pos: binlog.MagicSize}
		}
		return begin, begin
	}
	if err != nil || k != kindEvents {
		return begin, end
	}
	if e, err := parseEvents(payload); err == nil && names[e.file] != "" {
		begin = binlog.Position{File: names[e.file], Pos: e.pos}
		end = binlog.Position{File: begin.File, Pos: e.pos + uint64(len(e.events))}
	}
	return begin, end
}

// lostAfter reads what is legible of the log after the entry last, at which the state is.
func (s *Stream) lostAfter(keys *datakey.Ring, last uint64) (lost Lost) {
	names := map[uint32]string{}
	for _, f := range s.state.files {
		names[f.number] = f.name
	}
	note := func(payload []byte) error {
		k, err := parseKind(payload)
		if err != nil {
			return err
		}
		if k == kindRotate {
			var c rotateCommand
			_, err := parseCommand(payload, &c)
			names[c.File+1] = c.Name
			return err
		}
		if k != kindEvents {
			return nil
		}
		e, err := parseEvents(payload)
		if err != nil {
			return err
		}
		lost.To = binlog.Position{File: names[e.file], Pos: e.pos + uint64(len(e.events))}
		if e.version == entryVersion { // it does not list its transactions
			return nil
		}
		var sum Summary
		if err := sum.decode(e.summary, len(e.events)); err != nil {
			return err
		}
		lost.Transactions += sum.Transactions
		for _, g := range sum.GTIDs {
			lost.GTIDs.AddAfter(g, s.state.executed)
		}
		lost.GTIDs.AddSet(sum.Previous.Subtract(s.state.executed))
		return nil
	}
	dir := filepath.Join(s.cfg.Dir, "log")
	err := segment.InspectFrom(s.cfg.FS, dir, keys, last+1, func(f segment.Finding) error {
		if f.Entry == nil || f.Entry.Index <= last || len(f.Entry.Payload) == 0 {
			return nil
		}
		if err := note(f.Entry.Payload); err != nil {
			s.log.Warn("cannot read an entry after the corruption", "entry", f.Entry.Index, "error", err)
		}
		return nil
	})
	if err != nil { // the disk cannot read it
		s.log.Warn("cannot read the log after the corruption", "dir", dir, "error", err)
	}
	if lost.To.File == "" {
		lost.To = binlog.Position{}
	}
	return lost
}
