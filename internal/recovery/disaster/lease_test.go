package disaster

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/peer"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/historytest"
	"kingbus/test/kit/memfs"
)

// TestNodesRun: a cluster that writes nothing, as without a leader, still shows itself at the addresses of its nodes.
func TestNodesRun(t *testing.T) {
	secret, err := peer.SecretTLS(peer.NewSecret())
	if err != nil {
		t.Fatal(err)
	}
	for name, peering := range map[string]cluster.Peering{"clear": {}, "TLS": {PeerTLS: secret}} {
		t.Run(name, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			peering.Name, peering.Address, peering.Listener = "n1", l.Addr().String(), l
			old, err := stream.Open(stream.Config{
				FS: memfs.New(1), Dir: "data", Cluster: cluster.Config{SegmentBytes: 4 << 20, Peering: peering},
			})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = old.Close() })
			if _, err := old.Lead(t.Context()); err != nil {
				t.Fatal(err)
			}
			in := store.Folder(t.TempDir())
			historytest.WriteTen(t, old)
			archiving(t, old, in)()

			r := Recovery{Archive: archive.New(archive.Config{Store: in}), Progress: func(uint64, uint64) {}}
			found, err := r.Look(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			r.Dir, found.Activity.Last = t.TempDir(), time.Time{} // the lease has ended
			_, err = r.Begin(t.Context(), found)
			if !errors.Is(err, ErrNodesRun) || !strings.Contains(err.Error(), peering.Address) {
				t.Fatalf("got %v, want %v", err, ErrNodesRun)
			}
			if err := (&Recovery{TakeOver: true}).awaitStop(t.Context(), found); err != nil {
				t.Errorf("with TakeOver: %v", err)
			}
			other := found
			other.Owner.ClusterID++
			if err := r.awaitStop(t.Context(), other); err != nil && peering.PeerTLS == nil {
				t.Errorf("the address belongs to another cluster: %v", err)
			}
			_ = old.Close()
			if _, err := r.Begin(t.Context(), found); err != nil {
				t.Errorf("after the stop of the node: %v", err)
			}
		})
	}
}
