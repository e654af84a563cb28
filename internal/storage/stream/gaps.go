package stream

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
)

// A source can purge files that kingbus has not read. If its GTIDs show that a transaction is missing, kingbus stops.
// But they say nothing about transactions from a time without GTIDs, or about a deleted domain of MariaDB. So kingbus
// goes on then, and records that it cannot vouch for that place.

// GapsKey is the key of the setting with the gaps, oldest first.
const GapsKey = "gaps"

// maxGaps limits the length of that list. Beyond it, the oldest gaps are merged.
const maxGaps = 64

// PurgeGap is a place at which the binlog may lack transactions.
type PurgeGap struct {
	// From is the end of the stream before the gap. At is the same, unless several gaps were merged, and then is the
	// place of the last one. Executed has the transactions before At.
	From     binlog.Position `json:"from"`
	At       binlog.Position `json:"at"`
	Executed gtid.Set        `json:"executed"`
	// Noticed is when kingbus recorded the gap, which can be long after the purge.
	Noticed time.Time `json:"noticed"`
}

func (g PurgeGap) String() string {
	return fmt.Sprintf("the source has purged binlog files that kingbus had not read, after %s and before %s, and "+
		"they may have had transactions without GTIDs", g.From, g.Noticed.Format(time.RFC3339))
}

// Ended returns a time before which all that the gap may lack was committed.
func (g PurgeGap) Ended(files Files) time.Time {
	i := slices.IndexFunc(files, func(f File) bool { return binlog.Position{File: f.Name}.After(g.At) })
	if i < 0 || files[i].Created == 0 {
		return g.Noticed
	}
	return time.Unix(int64(files[i].Created)+1, 0)
}

// PurgeGaps are gaps, oldest first.
type PurgeGaps []PurgeGap

func parseGaps(value json.RawMessage) (list PurgeGaps) {
	_ = json.Unmarshal(value, &list) // the setting is missing in most clusters
	return list
}

// Between reports whether a gap is between two positions.
func (list PurgeGaps) Between(from, to binlog.Position) bool {
	return slices.ContainsFunc(list, func(g PurgeGap) bool { return !from.After(g.At) && to.After(g.From) })
}

// NoteGap records a gap at the end of the stream, and returns when that is applied.
func (l *Link) NoteGap(ctx context.Context) error {
	st := l.s.Status()
	err := meta.Decide(meta.Automatic(ctx), l.s, func(now meta.Settings) (map[string]json.RawMessage, error) {
		list := parseGaps(now.Values[GapsKey])
		if err := l.Err(); err != nil || len(list) > 0 && list[len(list)-1].At == st.End {
			return nil, err
		}
		list = append(list, PurgeGap{st.End, st.End, st.Executed, st.Now.UTC().Truncate(time.Second).Add(time.Second)})
		if len(list) > maxGaps {
			list[1].From, list = list[0].From, list[1:]
		}
		return map[string]json.RawMessage{GapsKey: meta.Encode(list)}, nil
	})
	if err != nil {
		return fmt.Errorf("record the gap in the binlog: %w", err)
	}
	return nil
}
