package late

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/raftlog/meta"
	"kingbus/test/kit/formattest"
)

func at(pos uint64) binlog.Position { return binlog.Position{File: "b.000002", Pos: pos} }

func second(s float64) time.Time { return time.UnixMilli(int64(s * 1000)) }

func text(spans []Span) string {
	var all []string
	for _, s := range spans {
		all = append(all, fmt.Sprintf("%d:%g-%g", s.Position.Pos, float64(s.Earliest)/1000, float64(s.Latest)/1000))
	}
	return strings.Join(all, " ")
}

func TestRecords(t *testing.T) {
	formattest.Check[[]Span](t, formats.Setting, formats.LateKey)
	formattest.Check[binlog.Position](t, formats.Setting, formats.LateReadKey)
}

func TestWatch(t *testing.T) {
	// had is the last proof of a current link before the arrival. The positions count from 1.
	type arrival struct{ had, logged, now float64 }
	for name, tc := range map[string]struct {
		arrivals []arrival
		want     string
	}{
		"timely":                {[]arrival{{0, 110, 110.9}, {0, 120, 122}}, ""},
		"a slow statement":      {[]arrival{{119, 110, 120.5}}, " 1:120.5-120.5"},
		"two of them":           {[]arrival{{119, 110, 120}, {124, 120, 125}}, " 1:120-120 2:125-125"},
		"a busy source":         {[]arrival{{0, 120, 120.9}, {119, 110, 121.2}}, ""},
		"a stalled link":        {[]arrival{{112, 110, 120}}, " 1:112-120"},
		"a backlog":             {[]arrival{{0, 110, 120}, {0, 115, 121}, {0, 121, 122}}, " 1:110-121"},
		"two backlogs":          {[]arrival{{0, 110, 120}, {130, 125, 140}}, " 1:110-120 2:130-140"},
		"one since the start":   {[]arrival{{0, 50, 101}}, "!0:0-101"},
		"a future timestamp":    {[]arrival{{119, 900, 120}, {129, 125, 130}}, " 1:120-120 2:130-130"},
		"a clock that was fast": {[]arrival{{899, 890, 900}, {0, 120, 120}}, " 1:0-120"},
	} {
		var w Watch
		w.Reach(at(0), second(100))
		for i, a := range tc.arrivals {
			w.Reach(at(9), second(a.now))
			w.Had(second(a.had))
			w.Arrived(at(uint64(i+1)), second(a.logged), second(a.now))
		}
		want, whole := strings.CutPrefix(tc.want, "!")
		if !whole {
			want = "0:0-100" + want
		}
		if got := text(w.Spans); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

// TestForget: the times of the spans that a list has lost are unknown.
func TestForget(t *testing.T) {
	w := Watch{List: List{Spans: []Span{{}}}}
	for i := range int64(maxSpans + 1) {
		w.Spans = append(w.Spans, Span{at(uint64(i)), 1000 * (i + 1), 1000 * (i + 1)})
	}
	w.Forget("b.000002")
	if _, unknown := w.Unknown(second(2), at(1)); len(w.Spans) != maxSpans || !unknown {
		t.Errorf("the list has %d spans, and begins with %s", len(w.Spans), text(w.Spans[:2]))
	}
	w.Forget("b.000003")
	if text(w.Spans) != "0:0-4001" {
		t.Errorf("without the file, the list has %d spans", len(w.Spans))
	}
}

func TestCut(t *testing.T) {
	values := map[string]json.RawMessage{
		formats.LateKey:     meta.Encode([]Span{{Latest: 1000}, {at(10), 2000, 2000}, {at(20), 3000, 3000}}),
		formats.LateReadKey: meta.Encode(at(30)),
	}
	Cut(values, at(20))
	if l := Parse(values); text(l.Spans) != "0:0-1 10:2-2" || l.Read != at(20) {
		t.Errorf("got %+v", l)
	}
}
