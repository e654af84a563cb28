package semisync

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/settings/acking"
)

// TestShiftedAcks: a replica that has got unpacked transactions answers with its own positions. Its first one is
// the real end of the second transaction here, and the later ones were never sent.
func TestShiftedAcks(t *testing.T) {
	const file = "b.000001"
	s := NewAckReceiver(acking.WaitSettings{Enabled: true, Timeout: time.Hour, Replicas: 1, NoReplica: true},
		files{file: 1}, slog.New(slog.DiscardHandler))
	defer s.Close()
	d := newDump(t, s, "u", at(file, 4))
	var told []uint64
	d.Acknowledged = func(at binlog.Position) { told = append(told, at.Pos) }
	ends, aheads := []uint64{300, 500, 600, 700}, []int64{200, 200, 0, -20} // a ROTATE precedes the third
	for i, end := range ends {
		s.AfterCommit(hook.Commit{Count: 1, At: at(file, end)})
		e := hook.Sending{At: at(file, end), Ahead: aheads[i], Header: []byte{magic, 0}, Stored: true}
		if err := s.BeforeSend(d, &e); err != nil || !e.Asked {
			t.Fatalf("%+v: %v", e, err)
		}
	}
	for i, end := range ends {
		s.Received(d, ackPacket(file, end+uint64(aheads[i])))
	}
	if !slices.Equal(told, ends) || s.Status().Refused > 0 {
		t.Errorf("acknowledged %v, want %v: %+v", told, ends, s.Status())
	}
}
