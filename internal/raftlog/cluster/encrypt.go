package cluster

import (
	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/folder"
)

// beginEncryption makes an unlocked folder use Config.DataKey. id has no Format if the folder is new. Each
// step is durable before the next one:
//
//  1. The data keys are written.
//  2. The identity says that the folder is encrypted.
//  3. From then on, entries and checkpoints are encrypted. Older files stay as they are.
func (n *Node) beginEncryption(id folder.Identity) (err error) {
	switch {
	case len(n.cfg.DataKey) == 0 || n.cfg.KeepKeys:
	case n.dir.Keys == nil:
		n.dir.Keys, err = datakey.Create(n.cfg.FS, n.cfg.Dir, n.cfg.DataKey)
	default:
		if err := n.dir.Keys.Rotate(n.cfg.DataKey); err != nil { // a full disk must not prevent the start
			n.log.Warn("cannot rotate the data keys; the present ones stay in use", "error", err)
		}
	}
	if err != nil || n.dir.Keys == nil || id.Format == 0 || id.Encrypted() {
		return err
	}
	return n.dir.SaveIdentity(id)
}

// Keys returns the data keys, or nil if the folder is not encrypted.
func (n *Node) Keys() *datakey.Ring { return n.dir.Keys }

// PlainBytes returns the size of the files that may have rows or passwords as plain text. It reads the disk.
func (n *Node) PlainBytes() (int64, error) {
	sum, err := n.dir.PlainBytes()
	for _, s := range n.segments.Segments() {
		if !s.Encrypted && s.Last >= s.First {
			sum += s.Bytes
		}
	}
	return sum, err
}
