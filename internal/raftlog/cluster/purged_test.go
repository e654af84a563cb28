package cluster

import (
	"testing"

	"kingbus/internal/raftlog/folder"
	"kingbus/test/kit/bubble"
)

// TestPurgeOfAnotherCluster: after kingbus recover, other entries get the indexes of purged ones.
// The note must no longer count.
func TestPurgeOfAnotherCluster(t *testing.T) { bubble.Test(t, testPurgeOfAnotherCluster) }

func testPurgeOfAnotherCluster(t *testing.T) {
	g := newGroup(t, "n1")
	one := g.nodes["n1"].start()
	id := one.node.Status().ClusterID
	for _, tc := range []struct{ cluster, want uint64 }{{id + 1, 0}, {id, 9}} {
		if err := one.node.hard.notePurge(folder.PurgeNote{Cluster: tc.cluster, First: 9}); err != nil {
			t.Fatal(err)
		}
		if got := one.node.PurgedTo(); got != tc.want {
			t.Errorf("a note of cluster %d, in cluster %d: purged to %d, want %d", tc.cluster, id, got, tc.want)
		}
	}
}
