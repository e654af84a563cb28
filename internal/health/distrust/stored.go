package distrust

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kingbus/internal/base/formats"
)

// The Raft log gets the whole value of each changed key. So from formats.EndedRecords on, each ended record has a key
// of its own, which is named after its content, and formats.DistrustKey has only the rest of the table.

// Read returns the table of some settings. A change of a key that the stored table lacks has no time yet, so its record
// counts as old when it begins, and as recent when it ends.
func Read(values Settings) Table {
	var ended []Record
	for _, key := range endedKeys(values) {
		var r Record
		if json.Unmarshal(values[key], &r) == nil && !r.Open() {
			ended = append(ended, r)
		}
	}
	slices.SortStableFunc(ended, func(a, b Record) int {
		return cmp.Or(a.Found.Compare(b.Found), a.Until.Compare(b.Until))
	})
	t := Decode(values[formats.DistrustKey])
	t.Records = append(ended, t.Records...)
	return t.Follow(values, time.Time{})
}

// endedKeys returns the keys of the ended records, sorted.
func endedKeys(values Settings) (keys []string) {
	for key := range values {
		if strings.HasPrefix(key, formats.EndedRecordPrefix) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// Decode returns the table of a result of Encode. A malformed value counts as missing.
func Decode(value json.RawMessage) (t Table) {
	if json.Unmarshal(value, &t) != nil {
		return Table{}
	}
	return t
}

// Encode returns the whole table within its limits, or nil if it is empty. now is the time of the changes that Read has
// found in the keys of the reasons.
func (t Table) Encode(now time.Time) json.RawMessage {
	t = t.Stamp(now)
	for len(t.Records) > maxRecords && t.merge(anyPair) {
	}
	value := t.marshal()
	for len(value) > maxBytes && t.shrink() {
		for range len(t.Records) / 10 { // the next records then find room
			t.shrink()
		}
		value = t.marshal()
	}
	return value
}

func (t Table) marshal() json.RawMessage {
	if len(t.Records)+len(t.Checked)+len(t.Known)+len(t.Intended) == 0 {
		return nil
	}
	value, _ := json.Marshal(t) // it has only strings and times
	return value
}

// Changes returns the change of the settings that stores a result of Encode in a cluster with a data format. It is
// empty if the settings have that table.
func Changes(stored Settings, encoded json.RawMessage, format uint16) Settings {
	values := Settings{formats.DistrustKey: encoded}
	for _, key := range endedKeys(stored) {
		values[key] = nil
	}
	if format >= formats.EndedRecords {
		t := Decode(encoded)
		for _, r := range t.Records {
			if !r.Open() {
				value, _ := json.Marshal(r) // it has only strings and times
				values[fmt.Sprintf("%s%.12x", formats.EndedRecordPrefix, sha256.Sum256(value))] = value
			}
		}
		t.Records = slices.DeleteFunc(t.Records, func(r Record) bool { return !r.Open() })
		values[formats.DistrustKey] = t.marshal()
	}
	maps.DeleteFunc(values, func(key string, value json.RawMessage) bool { return bytes.Equal(value, stored[key]) })
	return values
}
