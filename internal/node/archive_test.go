package node

import (
	"log/slog"
	"testing"
	"time"

	"kingbus/internal/replication/source"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/stream"
)

func TestReceivedUntil(t *testing.T) {
	heard, event := time.Unix(2000, 0), time.Unix(1000, 0)
	for name, c := range map[string]struct {
		change func(*source.Status)
		want   time.Time
	}{
		"idle":           {func(*source.Status) {}, heard},
		"disconnected":   {func(s *source.Status) { s.Connected = false }, time.Time{}},
		"catching up":    {func(s *source.Status) { s.LastEventAge = time.Minute }, heard.Add(-time.Minute)},
		"not committed":  {func(s *source.Status) { s.End.Pos++ }, event},
		"just connected": {func(s *source.Status) { s.Since = heard }, event},
	} {
		var link source.Status
		link.Connected, link.Since, link.LastHeard = true, heard.Add(-time.Hour), heard
		c.change(&link)
		if got := receivedUntil(link, stream.Status{LastEventTime: uint32(event.Unix())}); !got.Equal(c.want) {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

// TestSingleNodeHasNoArchivePeers: a node without peers has no name among the members. If it took
// itself for a silent peer, the archive's key would never change.
func TestSingleNodeHasNoArchivePeers(t *testing.T) {
	cfg, err := config.Load(config.Input{Flags: map[string]string{"data-dir": t.TempDir(), "node-name": "k1"}})
	if err != nil {
		t.Fatal(err)
	}
	n, err := New(cfg, slog.New(slog.DiscardHandler), nil, "")
	if err == nil {
		err = n.openStream()
	}
	if err == nil {
		_, err = n.stream.Lead(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	if peers := n.archivePeers(); len(peers) != 0 {
		t.Errorf("the peers are %+v", peers)
	}
	if err := n.stop(true); err != nil {
		t.Error(err)
	}
}
