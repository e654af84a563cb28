package stream

import (
	"bytes"
	"encoding/json"
	"fmt"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/history"
)

// storedState is the state in a checkpoint, as JSON (docs/format/checkpoint.md). GTID sets are text, so
// that people can read a checkpoint.
type storedState struct {
	Version      int            `json:"version"` // 1
	Identity     Identity       `json:"identity"`
	Source       Source         `json:"source"`
	Followed     []string       `json:"followed"`
	Epoch        uint64         `json:"epoch"`
	Files        []storedFile   `json:"files"`
	End          uint64         `json:"end"`
	SourceEnd    uint64         `json:"source_end"`
	Boundary     storedBoundary `json:"boundary"`
	Tracker      []byte         `json:"tracker"` // binlog.Tracker.AppendBinary
	Rest         uint32         `json:"rest"`
	Held         storedEffect   `json:"held"`
	OpenFrom     uint64         `json:"open_from"`
	Dead         [][2]uint64    `json:"dead"`
	Executed     string         `json:"executed"`
	Purged       string         `json:"purged"`
	Transactions uint64         `json:"transactions"`
	LastTime     uint32         `json:"last_time"`
	// Settings is written from format 2 of the cluster on.
	Settings *storedSettings `json:"settings,omitempty"`
	// Begun is written only if files were begun and none of them is left: see linkCommand.Restart.
	Begun uint32 `json:"begun,omitempty"`
	// Listed and Deleted are written from format 5 on.
	Listed  uint32         `json:"listed,omitempty"`
	Deleted DeletedDomains `json:"deleted,omitempty"`
	// Older is written from formats.Histories on.
	Older string `json:"older,omitempty"`
}

type storedSettings struct {
	Revision uint64                     `json:"revision"`
	Change   uint64                     `json:"change,string"`
	Values   map[string]json.RawMessage `json:"values"`
}

type storedBoundary struct {
	Index     uint64 `json:"index"`
	Pos       uint64 `json:"pos"`
	SourcePos uint64 `json:"source_pos"`
}

type storedFile struct {
	Number     uint32 `json:"number"`
	Name       string `json:"name"`
	SourceName string `json:"source_name"`
	Source     string `json:"source,omitempty"` // from format 3 on
	First      uint64 `json:"first"`
	Size       uint64 `json:"size"`
	Added      string `json:"added"`
	Created    uint32 `json:"created"`
	Written    uint32 `json:"written"`
	Ended      int64  `json:"ended,omitempty"` // from format 4 on
}

// storedEffect is the part of a binlog.Effect that is needed when a cut event is complete.
type storedEffect struct {
	Boundary bool   `json:"boundary"`
	Ended    bool   `json:"ended"`
	GTID     string `json:"gtid"`
}

const stateVersion = 1

func (s *state) encode() ([]byte, error) {
	out := storedState{
		Version: stateVersion, Identity: s.identity, Source: s.source, Followed: s.followed, Epoch: s.epoch,
		End: s.end, SourceEnd: s.sourceEnd,
		Boundary: storedBoundary{s.boundary.index, s.boundary.pos, s.boundary.sourcePos},
		Tracker:  s.walk.tracker.AppendBinary(nil), Rest: s.walk.rest,
		Held: storedEffect{Boundary: s.walk.held.Boundary, Ended: s.walk.held.Ended}, OpenFrom: s.openFrom,
		Executed: s.executed.String(), Purged: s.purged.String(), Transactions: s.transactions, LastTime: s.lastTime,
		Listed: s.listed, Deleted: s.deleted, Older: s.older.String(),
	}
	if len(s.files) == 0 {
		out.Begun = s.begun
	}
	if s.settings.Revision != 0 {
		out.Settings = &storedSettings{s.settings.Revision, s.change, s.settings.Values}
	}
	if held := s.walk.held.GTID; !held.IsZero() {
		out.Held.GTID = held.String()
	}
	for _, f := range s.files {
		out.Files = append(out.Files, storedFile{
			f.number, f.name, f.sourceName, f.source, f.first, f.size, f.added.String(), f.created, f.written, f.ended,
		})
	}
	for _, r := range s.dead {
		out.Dead = append(out.Dead, [2]uint64{r.from, r.to})
	}
	return json.Marshal(out)
}

func decodeState(b []byte) (*state, error) {
	var in storedState
	var v struct{ Version int }
	if err := json.Unmarshal(b, &v); err != nil {
		return nil, fmt.Errorf("stream state: %w", err)
	}
	if v.Version != stateVersion {
		return nil, fmt.Errorf("stream state has version %d, this kingbus supports %d; "+
			"install the version that wrote it, or a newer one", v.Version, stateVersion)
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&in); err != nil {
		return nil, fmt.Errorf("stream state: %w", err)
	}
	s := &state{
		identity:     in.Identity,
		source:       in.Source,
		followed:     in.Followed,
		epoch:        in.Epoch,
		end:          in.End,
		sourceEnd:    in.SourceEnd,
		boundary:     boundary{in.Boundary.Index, in.Boundary.Pos, in.Boundary.SourcePos},
		walk:         Walk{rest: in.Rest, held: binlog.Effect{Boundary: in.Held.Boundary, Ended: in.Held.Ended}},
		openFrom:     in.OpenFrom,
		transactions: in.Transactions,
		lastTime:     in.LastTime,
		begun:        in.Begun,
		listed:       in.Listed,
		deleted:      in.Deleted,
	}
	if in.Settings != nil {
		s.settings = meta.Settings{Revision: in.Settings.Revision, Values: in.Settings.Values}
		s.change = in.Settings.Change
	}
	var err error
	if rest, err := s.walk.tracker.Decode(in.Tracker); err != nil || len(rest) > 0 {
		return nil, fmt.Errorf("stream state: tracker: %d bytes too many, %w", len(rest), err)
	}
	if in.Held.GTID != "" {
		if s.walk.held.GTID, err = gtid.ParseGTID(in.Held.GTID); err != nil {
			return nil, fmt.Errorf("stream state: %w", err)
		}
	}
	if s.executed, err = gtid.ParseAnySet(in.Executed); err != nil {
		return nil, fmt.Errorf("stream state: executed: %w", err)
	}
	if s.purged, err = gtid.ParseAnySet(in.Purged); err != nil {
		return nil, fmt.Errorf("stream state: purged: %w", err)
	}
	if s.older, err = gtid.ParseAnySet(in.Older); err != nil {
		return nil, fmt.Errorf("stream state: older: %w", err)
	}
	if s.histories, err = history.Parse(s.settings.Values[history.Key]); err != nil {
		return nil, fmt.Errorf("stream state: %w", err)
	}
	for _, r := range in.Dead {
		s.dead = append(s.dead, indexRange{r[0], r[1]})
	}
	if err := s.addStored(in.Files); err != nil {
		return nil, err
	}
	return s, nil
}

// addStored adds the files of a checkpoint.
func (s *state) addStored(files []storedFile) error {
	for i, f := range files {
		added, err := gtid.ParseAnySet(f.Added)
		if err != nil {
			return fmt.Errorf("stream state: file %s: %w", f.Name, err)
		}
		if i > 0 && f.Number != files[i-1].Number+1 {
			return fmt.Errorf("stream state: file %s has number %d after %d", f.Name, f.Number, files[i-1].Number)
		}
		s.begun = f.Number
		s.add(file{
			f.Number, f.Name, f.SourceName, f.Source, f.First, f.Size, added, f.Created, f.Written, f.Ended,
		})
	}
	return nil
}
