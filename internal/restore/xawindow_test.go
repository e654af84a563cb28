package restore

import (
	"testing"

	"kingbus/internal/stream"
	"kingbus/test/kit/historytest"
	"kingbus/test/kit/streamtest"
)

// TestXAWindow: the search for open XA transactions begins some bytes before the end, which is
// usually inside an event.
func TestXAWindow(t *testing.T) {
	historytest.InBubble(t, func(t *testing.T) {
		r, w := emptyRig(t), historytest.NewWriter(t)
		link, err := r.stream.StartLink(t.Context(), historytest.MySQLSource(sourceUUID))
		if err != nil {
			t.Fatal(err)
		}
		feed, err := streamtest.NewFeed(link)
		if err == nil {
			err = feed.Rotate(t.Context(), "binlog.000001")
		}
		for events := w.Begin(make([]byte, stream.RunHeader)); err == nil && w.Pos < xaWindow+1<<20; {
			err = feed.Append(t.Context(), w.Transaction(events, 100_000))
			events = make([]byte, stream.RunHeader)
		}
		if err != nil {
			t.Fatal(err)
		}
		for changed := r.stream.Changed(); r.stream.End().Pos != w.Pos; changed = r.stream.Changed() {
			<-changed
		}
		if warnings := r.endWarnings(t.Context(), r.stream.End()); len(warnings) > 0 {
			t.Error(warnings)
		}
	})
}
