package folder

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/vfs"
)

// Content describes the content of a data folder, apart from its log.
type Content struct {
	Identity
	HardState
	Checkpoints []InspectedCheckpoint // the intact ones
	// Installing means that the node was fetching its log from other nodes, and has only a part of
	// it.
	Installing bool
	// LogDir is the folder with the segments.
	LogDir string
	// Keys is nil if the folder is not encrypted.
	Keys *datakey.Ring
	// Problems lists damaged or unreadable files. Each text contains the path.
	Problems []error
}

// InspectedCheckpoint is a checkpoint with its file.
type InspectedCheckpoint struct {
	Checkpoint
	File string
	Size int64 // bytes
}

// Inspect reads a data folder, which may be in use. It locks and changes nothing. Damage is
// reported in Content.Problems. An error means that this is not a data folder, or that key does not open it.
func Inspect(fsys vfs.FS, dir string, key datakey.Identities) (Content, error) {
	d := Dir{FS: fsys, Path: dir}
	found := Content{LogDir: d.LogDir()}
	names, err := fsys.ReadDir(dir)
	if err != nil {
		return Content{}, err
	}
	problem := func(err error) { found.Problems = append(found.Problems, err) }
	known := 0
	for _, name := range names {
		if name == identityFile || name == hardStateFile || name == logDir {
			known++
		}
		found.Installing = found.Installing || name == installFile
	}
	if known == 0 {
		return Content{}, fmt.Errorf("%s is not a data directory of kingbus: it contains neither %q nor %q nor %q",
			dir, identityFile, hardStateFile, logDir)
	}
	if b, err := vfs.ReadFile(fsys, d.path(identityFile), 1<<16); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%s is missing: the directory is incomplete, or the file was lost", d.path(identityFile))
		}
		problem(err)
	} else if err := json.Unmarshal(b, &found.Identity); err != nil {
		problem(fmt.Errorf("%s is corrupted: %w", d.path(identityFile), err))
	} else if found.Identity.Format != identityFormat && !found.Encrypted() {
		problem(fmt.Errorf("%s: the directory has format %d, but this kingbus supports only up to %d",
			d.path(identityFile), found.Identity.Format, encryptedFormat))
	}
	if err := d.Unlock(found.Identity, key); err != nil {
		return Content{}, err
	}
	found.Keys = d.Keys
	if found.HardState, err = d.readHardState(); err != nil {
		problem(err)
	}
	checkpoints, err := d.Checkpoints()
	if err != nil {
		problem(err)
	}
	for _, index := range checkpoints {
		c, size, err := d.readCheckpoint(index)
		switch {
		case errors.Is(err, fs.ErrNotExist): // a newer checkpoint has replaced it in the meantime
		case err != nil:
			problem(fmt.Errorf("%s: %w", d.CheckpointFile(index), err))
		default:
			found.Checkpoints = append(found.Checkpoints, InspectedCheckpoint{c, d.CheckpointFile(index), int64(size)})
		}
	}
	return found, nil
}
