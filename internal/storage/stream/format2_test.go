package stream

import (
	"fmt"
	"path/filepath"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/cluster"
	"kingbus/test/kit/bubble"
	"kingbus/test/kit/child"
	"kingbus/test/kit/need"
)

// TestClusterOfFormat2 opens a cluster that 00c2ead has left in format 2. One voter is down at first, and
// misses the raise of the format. All nodes have everything. Its single node is in cmd/kingbus.
func TestClusterOfFormat2(t *testing.T) {
	need.RaceInSoak(t)
	for _, hold := range []uint16{0, 2} {
		bubble.Run(t, fmt.Sprint("hold=", hold), func(t *testing.T) { testClusterOfFormat2(t, hold) })
	}
}

func testClusterOfFormat2(t *testing.T, hold uint16) {
	dir := t.TempDir()
	if err := child.Unpack("testdata/format2/three-nodes.tar.zst", dir); err != nil {
		t.Fatal(err)
	}
	var hosts addressBook
	open := func(i int) *Stream {
		name := fmt.Sprint("n", i+1)
		p := hosts.peering(t, name)
		p.HoldFormat = hold
		hosts.mu.Lock()
		hosts.where[fmt.Sprintf("127.0.0.1:%d", 44031+i)] = hosts.where[hosts.address(name)] // as in the log
		hosts.mu.Unlock()
		return openGolden(t, Config{Dir: filepath.Join(dir, "c3", name), Cluster: cluster.Config{Peering: p}})
	}
	nodes := []*Stream{open(0), open(1)}
	passFloor(t, nodes[0], 2, hold, func() {})
	nodes = append(nodes, open(2))
	for _, s := range nodes {
		await(t, s, "everything, in the present format", func(st Status) bool {
			return st.Executed.String() == "15da6849-ff49-11f1-beb3-02fc00000001:1-48" &&
				st.Node.Format == formats.Newest
		})
		st := s.Status()
		if len(s.Settings().Values) != 4 {
			t.Errorf("%s has the settings %v", st.Node.Name, s.Settings().Values)
		}
	}
}
