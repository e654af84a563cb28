package folder

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"syscall"

	"kingbus/internal/raftlog/vfs"
)

// The file has two copies of the state, which are written in turn, so a torn write never destroys
// the state before it. The valid copy with the higher sequence counts. Every write is synced before
// the next one begins. Little-endian (docs/format/hardstate.md):
//
//	copy n is at 4096*n:
//	off size field
//	  0    8 magic "kbhards\x01" (the last byte is the version)
//	  8    8 sequence
//	 16    8 term
//	 24    8 vote (Raft id, 0 = none)
//	 32    8 commit index
//	 40    4 CRC32C of bytes [0,40)
const (
	hardMagic = "kbhards\x01"
	hardSize  = 44
	hardBlock = 4096
)

// HardState is the content of the file "hardstate".
type HardState struct {
	Term, Vote uint64
	Commit     uint64 // may be older than the current commit index
	Purge      PurgeNote
}

// HardStateFile writes the file "hardstate". Only one goroutine at a time may use it.
type HardStateFile struct {
	file vfs.File
	seq  uint64
	err  error // the first failure; after it, nothing is written
}

// CreateHardState creates an empty file, which is invalid until the first Write.
func (d Dir) CreateHardState() (*HardStateFile, error) {
	file, err := d.FS.Create(d.path(hardStateFile))
	if err != nil {
		return nil, fmt.Errorf("create hard state: %w", err)
	}
	if err := d.FS.SyncDir(d.Path); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &HardStateFile{file: file}, nil
}

// OpenHardState opens the file, and returns its content.
func (d Dir) OpenHardState() (*HardStateFile, HardState, error) {
	name := d.path(hardStateFile)
	file, err := d.FS.OpenWrite(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, HardState{}, fmt.Errorf("%s is missing. A node must not vote without it: "+AddAgain, name)
	}
	if err != nil {
		return nil, HardState{}, fmt.Errorf("open hard state: %w", err)
	}
	f := &HardStateFile{file: file}
	s, err := f.recover(d)
	if err != nil {
		return nil, HardState{}, errors.Join(err, file.Close())
	}
	return f, s, nil
}

// recover reads the state, and replaces a copy that is damaged or cannot be read.
func (f *HardStateFile) recover(d Dir) (HardState, error) {
	found, err := readCopies(f.file, d.path(hardStateFile))
	if err != nil {
		return HardState{}, err
	}
	f.seq = found.seq
	for _, n := range found.unreadable { // the disk replaces a bad sector only if the whole block is written
		if _, err := f.file.WriteAt(make([]byte, hardBlock), int64(n)*hardBlock); err != nil {
			return HardState{},
				fmt.Errorf("the disk can neither read nor write a part of the hard state; replace it: %w", err)
		}
	}
	s := found.HardState
	if found.valid < 2 {
		// Damage may have hidden the newest commit index. It was at least as high as the newest
		// checkpoint when that was saved.
		checkpoints, err := d.Checkpoints()
		if err != nil {
			return HardState{}, err
		}
		if n := len(checkpoints); n > 0 {
			s.Commit = max(s.Commit, checkpoints[n-1])
		}
	}
	// After a kill or a failed sync, the newest state may be only in the system's cache. Sync it
	// before using it.
	return s, f.Write(s)
}

// copies is what can be read of a file.
type copies struct {
	HardState  // of the newest valid copy
	seq        uint64
	valid      int
	unreadable []int // copies that the disk cannot read
}

// readCopies returns what it has found even if it returns an error.
func readCopies(file vfs.File, name string) (found copies, err error) {
	newer := byte(0)
	for n := range 2 {
		b := make([]byte, hardSize)
		_, err := file.ReadAt(b, int64(n)*hardBlock)
		if errors.Is(err, syscall.EIO) { // it may pass
			_, err = file.ReadAt(b, int64(n)*hardBlock)
		}
		if errors.Is(err, syscall.EIO) { // the other copy has the same term and vote
			found.unreadable = append(found.unreadable, n)
			continue
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return found, fmt.Errorf("read hard state: %w", err)
		}
		if string(b[:7]) == hardMagic[:7] && b[7] > hardMagic[7] {
			newer = b[7]
		}
		if string(b[:len(hardMagic)]) != hardMagic ||
			crc32.Checksum(b[:40], castagnoli) != binary.LittleEndian.Uint32(b[40:]) {
			continue
		}
		found.valid++
		if seq := binary.LittleEndian.Uint64(b[8:]); seq > found.seq {
			found.seq = seq
			found.Term = binary.LittleEndian.Uint64(b[16:])
			found.Vote = binary.LittleEndian.Uint64(b[24:])
			found.Commit = binary.LittleEndian.Uint64(b[32:])
		}
	}
	found.Purge = readPurge(file)
	if found.valid == 0 && newer != 0 {
		return found, newerError(fmt.Sprintf(
			"%s has format version %d, but this kingbus supports only %d: install the version that wrote it, or a "+
				"newer one",
			name, newer, hardMagic[7]))
	}
	if found.valid == 0 {
		return found, fmt.Errorf(
			"%s is corrupted: neither of its two copies is intact. A node must not vote without it: "+AddAgain, name)
	}
	return found, nil
}

// readHardState reads the file of a folder that may be in use.
func (d Dir) readHardState() (HardState, error) {
	name := d.path(hardStateFile)
	file, err := d.FS.Open(name)
	if err != nil {
		return HardState{}, err
	}
	found, err := readCopies(file, name)
	return found.HardState, errors.Join(err, file.Close())
}

// Write writes everything but the note of a purge, to the older copy. After a failed write, the old or
// the new state may be in the file, even if the error was that the disk is full. So nothing is
// written after a failure.
func (f *HardStateFile) Write(s HardState) error {
	f.seq++
	b := make([]byte, hardSize)
	copy(b, hardMagic)
	binary.LittleEndian.PutUint64(b[8:], f.seq)
	binary.LittleEndian.PutUint64(b[16:], s.Term)
	binary.LittleEndian.PutUint64(b[24:], s.Vote)
	binary.LittleEndian.PutUint64(b[32:], s.Commit)
	binary.LittleEndian.PutUint32(b[40:], crc32.Checksum(b[:40], castagnoli))
	return f.put(b, int64(f.seq%2)*hardBlock)
}

// Err returns the first failure of a write, or nil.
func (f *HardStateFile) Err() error { return f.err }

// Close closes the file.
func (f *HardStateFile) Close() error { return f.file.Close() }

// put makes bytes of the file durable.
func (f *HardStateFile) put(b []byte, off int64) error {
	if f.err != nil {
		return f.err
	}
	_, err := f.file.WriteAt(b, off)
	if err == nil {
		err = f.file.SyncData()
	}
	if err != nil {
		if vfs.IsFull(err) { // callers must not take this for a full disk and wait
			err = errors.New(err.Error())
		}
		f.err = fmt.Errorf("term, vote and commit index can no longer be written; restart the node: %w", err)
	}
	return f.err
}

// PurgeNote says how far committed purges reach. It lies in the unused rest of the first block. So a
// full disk has space for it, also in a folder of an earlier version. Little-endian
// (docs/format/hardstate.md), at the offsets 512 and 768:
//
//	off size field
//	  0    8 magic "kbpurge\x01" (the last byte is the version)
//	  8    8 cluster id
//	 16    8 index of the first entry that is still needed
//	 24    4 CRC32C of bytes [0,24)
type PurgeNote struct {
	// Cluster is the group that has purged the entries. Recover begins another one, in which other
	// entries may get the same indexes.
	Cluster uint64
	First   uint64
}

const (
	purgeMagic = "kbpurge\x01"
	purgeSize  = 28
)

// purgeOffsets are the places of the note in the file. Each is synced before the next is written.
var purgeOffsets = [2]int64{512, 768}

func (p PurgeNote) encode() []byte {
	b := append(make([]byte, 0, purgeSize), purgeMagic...)
	b = binary.LittleEndian.AppendUint64(b, p.Cluster)
	b = binary.LittleEndian.AppendUint64(b, p.First)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodePurgeNote returns the zero value if there is no valid note. Files of earlier versions have
// zeros there.
func decodePurgeNote(b []byte) PurgeNote {
	if len(b) < purgeSize || string(b[:8]) != purgeMagic ||
		crc32.Checksum(b[:24], castagnoli) != binary.LittleEndian.Uint32(b[24:]) {
		return PurgeNote{}
	}
	return PurgeNote{Cluster: binary.LittleEndian.Uint64(b[8:]), First: binary.LittleEndian.Uint64(b[16:])}
}

// readPurge returns the newest valid note in the file. A place that cannot be read has none.
func readPurge(file io.ReaderAt) (newest PurgeNote) {
	for _, at := range purgeOffsets {
		b := make([]byte, purgeSize)
		n, _ := file.ReadAt(b, at)
		if p := decodePurgeNote(b[:n]); p.First > newest.First {
			newest = p
		}
	}
	return newest
}

// WritePurge writes a note to both places. A torn write destroys at most one of them.
func (f *HardStateFile) WritePurge(p PurgeNote) error {
	for _, at := range purgeOffsets {
		if err := f.put(p.encode(), at); err != nil {
			return err
		}
	}
	return nil
}
