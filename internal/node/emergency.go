package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"kingbus/internal/failover/routing"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/raftlog/vfs"
)

// emergencyFile returns the file that keeps an emergency over a restart of this node.
func (n *Node) emergencyFile() string { return filepath.Join(n.cfg.DataDir, "emergency") }

// newEmergency continues an emergency, and prepares for the next one.
func (n *Node) newEmergency(router *routing.Router) (*routing.Emergency, error) {
	group := n.stream.Cluster()
	cfg := routing.EmergencyConfig{
		Majority: func() bool { return group.Leader() != 0 || group.HearsMajority() },
		Login:    n.uplink.LoginToSource, Save: n.saveEmergency, Log: n.log.With("part", "primary"),
	}
	b, err := os.ReadFile(n.emergencyFile())
	if err == nil {
		err = json.Unmarshal(b, &cfg.Record)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w. Remove the file, and repeat `kingbus source emergency` if there is "+
			"still no majority", n.emergencyFile(), err)
	}
	return router.Emergency(cfg), nil
}

func (n *Node) saveEmergency(r *routing.EmergencyRecord) error {
	if r != nil {
		return vfs.WriteFile(vfs.OS{}, n.emergencyFile(), meta.Encode(r))
	}
	if err := os.Remove(n.emergencyFile()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return vfs.OS{}.SyncDir(n.cfg.DataDir)
}
