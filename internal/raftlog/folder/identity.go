package folder

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"

	"kingbus/internal/raftlog/segment"
	"kingbus/internal/raftlog/vfs"
)

// Identity is the content of the file "node", in JSON. It is created once, together with the folder.
// A Raft id belongs to a folder and never to a name. So a node with a new folder never votes with its
// old id.
type Identity struct {
	// Format is the version of the folder. It defines the files in the folder, and the meaning of
	// the log entries.
	Format int `json:"format"`
	// Cluster is 0 until the folder belongs to a cluster. After that, it never changes.
	Cluster uint64 `json:"cluster_id,string"`
	Raft    uint64 `json:"raft_id,string"`
}

// The versions of the folder that SaveIdentity writes. Releases without encryption refuse the second one, so
// they never take an encrypted file for a corrupted one.
const (
	identityFormat  = 1
	encryptedFormat = 2
)

// Encrypted reports whether the folder may have encrypted files.
func (id Identity) Encrypted() bool { return id.Format == encryptedFormat }

// Identity reads the identity. The error is fs.ErrNotExist if the folder has none, because it was not
// created completely.
func (d Dir) Identity() (id Identity, err error) {
	name := d.path(identityFile)
	b, err := vfs.ReadFile(d.FS, name, 1<<16)
	if errors.Is(err, syscall.EIO) {
		return Identity{}, fmt.Errorf("the disk cannot read the identity of this node: %w; restore the file from a "+
			"backup, or "+AddAgain, err)
	}
	if err != nil {
		return Identity{}, err
	}
	if err := json.NewDecoder(bytes.NewReader(b)).Decode(&id); err != nil {
		return Identity{}, fmt.Errorf("%s is corrupted: %w", name, err)
	}
	if id.Format != identityFormat && !id.Encrypted() {
		return Identity{}, newerError(fmt.Sprintf(
			"data directory %s has format %d, but this kingbus supports only up to %d: install "+
				"the version that wrote it, or a "+
				"newer one",
			d.Path, id.Format, encryptedFormat))
	}
	if id.Raft == 0 {
		return Identity{}, fmt.Errorf("%s is corrupted: it names no node", name)
	}
	return id, nil
}

// SaveIdentity writes the identity. This is the last step of creating the folder: a start that finds
// no identity creates the folder again.
func (d Dir) SaveIdentity(id Identity) error {
	id.Format = identityFormat
	if d.Keys != nil {
		id.Format = encryptedFormat
	}
	b, err := json.MarshalIndent(id, "", "  ")
	if err == nil {
		err = vfs.WriteFile(d.FS, d.path(identityFile), append(b, '\n'))
	}
	if err != nil {
		return fmt.Errorf("write identity: %w", err)
	}
	return nil
}

// emptySegment is the size in bytes of a segment file without entries. segmentLock is the only
// other file in the log's folder.
const (
	emptySegment = 4096
	segmentLock  = "LOCK"
)

// ClearUnfinished removes the remains of a folder whose creation was interrupted by a crash. Nothing
// in it was ever acknowledged, because the identity is written last. If a folder without an identity
// contains more than that, ClearUnfinished returns an error.
func (d Dir) ClearUnfinished() error {
	notOurs := fmt.Errorf(
		"data directory %s has a log, but the file %q with the node's identity is "+
			"missing: restore this file, or use an "+
			"empty directory",
		d.Path, identityFile)
	err := segment.InspectFrom(d.FS, d.LogDir(), d.Keys, 0, func(f segment.Finding) error {
		if f.Entry != nil || f.Size > emptySegment {
			return notOurs
		}
		return nil
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	state, _ := d.readHardState() // an unreadable hard state is a torn write
	checkpoints, err := d.Checkpoints()
	if err != nil {
		return err
	}
	if state.Commit > FirstIndex || len(checkpoints) > 0 && checkpoints[len(checkpoints)-1] > FirstIndex {
		return notOurs
	}
	err = removeFiles(d.FS, d.LogDir(), func(name string) bool { return name != segmentLock })
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return removeFiles(d.FS, d.Path, func(name string) bool {
		return name == hardStateFile || strings.HasSuffix(name, checkpointSuffix)
	})
}

// removeFiles removes the files of a folder for which which returns true.
func removeFiles(fsys vfs.FS, dir string, which func(name string) bool) error {
	names, err := fsys.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if which(name) {
			if err := fsys.Remove(filepath.Join(dir, name)); err != nil {
				return err
			}
		}
	}
	return fsys.SyncDir(dir)
}
