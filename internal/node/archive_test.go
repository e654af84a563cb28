package node

import (
	"testing"

	"kingbus/internal/settings/config"
)

// TestSingleNodeHasNoArchivePeers: a node without peers has no name among the members. If it took
// itself for a silent peer, the archive's key would never change.
func TestSingleNodeHasNoArchivePeers(t *testing.T) {
	cfg, err := config.Load(config.Input{Flags: map[string]string{"data-dir": t.TempDir(), "node-name": "k1"}})
	if err != nil {
		t.Fatal(err)
	}
	n := &Node{core: openCore(t, cfg)}
	n.buildBinlog()
	if _, err := n.stream.Lead(t.Context()); err != nil {
		t.Fatal(err)
	}
	if peers := n.archiver.Peers(); len(peers) != 0 {
		t.Errorf("the peers are %+v", peers)
	}
}
