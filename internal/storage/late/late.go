// Package late knows when the transactions of a MariaDB were committed, if that was long after their time in the
// binlog. MariaDB logs only when the last statement began.
//
// The leader looks at the transactions when they arrive, and keeps a List in the settings of the cluster. The list
// says how far the leaders have looked. So a new leader continues there, and a reader knows what the list lacks.
package late

import (
	"encoding/json"
	"slices"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/raftlog/meta"
)

// Span says when the transactions that have arrived together were committed. The first one begins at Position.
type Span struct {
	Position binlog.Position `json:"position"`
	// Earliest and Latest are in Unix milliseconds, by the source's clock. They are equal if the time is known.
	Earliest int64 `json:"earliest"`
	Latest   int64 `json:"latest"`
}

// List has the late transactions, and the periods about which nothing is known. The zero value knows nothing.
type List struct {
	// Spans is the value of formats.LateKey, in the order of the binlog. The first span covers all earlier times.
	Spans []Span
	// Read is the value of formats.LateReadKey: the boundary up to which Spans is complete.
	Read binlog.Position
}

// Parse returns the list in some settings, or the zero List if they have no valid one.
func Parse(values map[string]json.RawMessage) (l List) {
	if json.Unmarshal(values[formats.LateKey], &l.Spans) != nil || len(l.Spans) == 0 ||
		json.Unmarshal(values[formats.LateReadKey], &l.Read) != nil {
		return List{}
	}
	return l
}

// Cut removes from some settings what they say about the binlog after end. A recovered cluster may get other
// transactions there.
func Cut(values map[string]json.RawMessage, end binlog.Position) {
	if l := Parse(values); l.Read.After(end) {
		spans := slices.DeleteFunc(l.Spans, func(s Span) bool { return !end.After(s.Position) })
		values[formats.LateKey], values[formats.LateReadKey] = meta.Encode(spans), meta.Encode(end)
	}
}

// First returns the first span that begins after from and before end, and was committed at t or later. The boundary
// for t is then its position, and not end.
func (l List) First(t time.Time, from, end binlog.Position) (Span, bool) {
	for _, s := range l.Spans {
		if s.Position.After(from) && end.After(s.Position) && !time.UnixMilli(s.Earliest).Before(t) {
			return s, true
		}
	}
	return Span{}, false
}

// Unknown returns a span before end that may have been committed before or after t.
func (l List) Unknown(t time.Time, end binlog.Position) (Span, bool) {
	for _, s := range l.Spans {
		if end.After(s.Position) && time.UnixMilli(s.Earliest).Before(t) && !time.UnixMilli(s.Latest).Before(t) {
			return s, true
		}
	}
	return Span{}, false
}
