// Package folder reads and writes the files of a data folder, apart from the log:
//
//	node          whose folder it is: Identity
//	hardstate     term, vote, commit index, and how far purges reach: HardState, PurgeNote
//	*.checkpoint  the state after an entry: Checkpoint
//	install       the state that a log has to reach while it is being reset: Checkpoint
//	mend          which entries the log has lost: LostLog
//	datakeys      the keys of an encrypted folder: see package datakey
//	log/          segments: see package segment
//	lock          held while a node runs
//
// Everything that a function writes is durable when it returns. Package cluster decides when a file
// changes, and in which order. docs/format/folder.md describes all files of the folder.
package folder

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"

	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/vfs"
)

// Dir is a data folder.
type Dir struct {
	FS   vfs.FS
	Path string
	// Keys is nil if the folder is not encrypted: see Unlock.
	Keys *datakey.Ring
}

// The names of the files.
const (
	identityFile  = "node"
	hardStateFile = "hardstate"
	installFile   = "install"
	lostLogFile   = "mend"
	logDir        = "log"
)

// A new log begins with a checkpoint whose state contains only the membership.
const (
	FirstIndex = 1 // its index
	FirstTerm  = 1 // its term
)

// AddAgain is the next step for an operator if a data folder must not be used any more.
const AddAgain = "remove this node from the cluster, empty its data directory, and add it again"

// ErrFormat is the failure of a node that does not support the format of the cluster, or of a file.
var ErrFormat = errors.New(
	"the cluster writes a newer format than this kingbus supports: install the version that the other nodes use")

// newerError is the error for a file that a newer version has written. It counts as ErrFormat.
type newerError string

func (e newerError) Error() string        { return string(e) }
func (e newerError) Is(target error) bool { return target == ErrFormat }

// LogDir returns the path of the folder with the segments.
func (d Dir) LogDir() string { return d.path(logDir) }

func (d Dir) path(name string) string { return filepath.Join(d.Path, name) }

// Lock reserves the folder for this process, until the result is closed.
func (d Dir) Lock() (io.Closer, error) { return d.FS.Lock(d.path("lock")) }

// remove removes a file. It is no error if the file does not exist.
func (d Dir) remove(name string) error {
	if err := d.FS.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return d.FS.SyncDir(d.Path)
}
