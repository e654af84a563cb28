package switchover

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"kingbus/internal/failover/detect"
	"kingbus/internal/failover/fleet"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/memfs"
)

// TestReachEnds: the watch of the source ends with its context, even if no other node can take over
// leadership.
func TestReachEnds(t *testing.T) { bubble.Test(t, testReachEnds) }

func testReachEnds(t *testing.T) {
	reports := &meta.Reports{}
	s, err := stream.Open(stream.Config{
		FS: memfs.New(1), Dir: "data", Reports: reports,
		Cluster: cluster.Config{Peering: cluster.Peering{Heartbeat: 10 * time.Millisecond}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, err := s.Lead(t.Context()); err != nil {
		t.Fatal(err)
	}
	watched := make(chan struct{}, 1)
	r := detect.NewReach(detect.ReachConfig{
		Log: slog.New(slog.DiscardHandler), Stream: s, Reports: reports,
		Host: &stubHost{link: func() fleet.Link {
			select {
			case watched <- struct{}{}:
			default:
			}
			return fleet.Link{}
		}},
	})
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	<-watched
	stop()
	select {
	case err := <-ended:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(time.Minute):
		t.Fatal("the watch still runs")
	}
}
