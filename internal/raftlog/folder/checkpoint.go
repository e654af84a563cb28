package folder

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"kingbus/internal/raftlog/vfs"
)

// Checkpoint is the whole state after an entry.
type Checkpoint struct {
	Index, Term uint64 // of the entry
	Group       Membership
	State       []byte // encoded by the state machine
}

// The checkpoint file, little-endian (docs/format/checkpoint.md):
//
//	off size field
//	  0    8 magic "kbcheck\x02" (the last byte is the version)
//	  8    8 index of the last entry in it
//	 16    8 term of that entry
//	 24    4 length of the membership
//	 28    4 length of the state
//	 32    . membership: JSON, see Membership (in version 1 raftpb.ConfState, protobuf)
//	  .    . state: what the state machine encoded
//	  .    4 CRC32C of all before
const (
	checkpointMagic  = "kbcheck\x02"
	checkpointHeader = 32
	checkpointSuffix = ".checkpoint"
	maxCheckpoint    = 1 << 30
)

// castagnoli is never changed. MakeTable returns the same table each time.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Encode returns the content of the file.
func (c Checkpoint) Encode() ([]byte, error) {
	group, err := json.Marshal(c.Group)
	if err != nil {
		return nil, err
	}
	b := make([]byte, checkpointHeader, checkpointHeader+len(group)+len(c.State)+4)
	copy(b, checkpointMagic)
	binary.LittleEndian.PutUint64(b[8:], c.Index)
	binary.LittleEndian.PutUint64(b[16:], c.Term)
	binary.LittleEndian.PutUint32(b[24:], uint32(len(group)))
	binary.LittleEndian.PutUint32(b[28:], uint32(len(c.State)))
	b = append(append(b, group...), c.State...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)), nil
}

// DecodeCheckpoint parses what Encode returned. State refers to b.
func DecodeCheckpoint(b []byte) (Checkpoint, error) {
	if len(b) < checkpointHeader+4 || string(b[:7]) != checkpointMagic[:7] {
		return Checkpoint{}, errors.New("not a checkpoint")
	}
	version := b[7]
	if version == 0 || version > checkpointMagic[7] {
		return Checkpoint{}, fmt.Errorf("format version %d is not known", version)
	}
	body := b[:len(b)-4]
	if crc32.Checksum(body, castagnoli) != binary.LittleEndian.Uint32(b[len(body):]) {
		return Checkpoint{}, errors.New("its checksum does not match")
	}
	groupLen, stateLen := uint64(binary.LittleEndian.Uint32(b[24:])), uint64(binary.LittleEndian.Uint32(b[28:]))
	if checkpointHeader+groupLen+stateLen != uint64(len(body)) {
		return Checkpoint{}, errors.New("its lengths do not match")
	}
	c := Checkpoint{Index: binary.LittleEndian.Uint64(b[8:]), Term: binary.LittleEndian.Uint64(b[16:])}
	c.State = body[checkpointHeader+groupLen:]
	decode := decodeMembership
	if version == 1 {
		decode = decodeMembershipV1
	}
	var err error
	c.Group, err = decode(body[checkpointHeader : checkpointHeader+groupLen])
	return c, err
}

// CheckpointFile returns the path of the checkpoint of an entry.
func (d Dir) CheckpointFile(index uint64) string {
	return d.path(fmt.Sprintf("%020d%s", index, checkpointSuffix))
}

// SaveCheckpoint writes a checkpoint to its file.
func (d Dir) SaveCheckpoint(c Checkpoint) error {
	b, err := d.encode(c)
	if err != nil {
		return fmt.Errorf("encode checkpoint: %w", err)
	}
	if err := vfs.WriteFile(d.FS, d.CheckpointFile(c.Index), b); err != nil {
		return fmt.Errorf("write checkpoint: %w", err)
	}
	return nil
}

// RemoveCheckpoints removes the checkpoints of some entries.
func (d Dir) RemoveCheckpoints(indexes []uint64) error {
	for _, index := range indexes {
		if err := d.FS.Remove(d.CheckpointFile(index)); err != nil {
			return fmt.Errorf("remove checkpoint: %w", err)
		}
	}
	return d.FS.SyncDir(d.Path)
}

// Checkpoints returns the indexes of the checkpoint files, ascending.
func (d Dir) Checkpoints() ([]uint64, error) {
	names, err := d.FS.ReadDir(d.Path)
	if err != nil {
		return nil, fmt.Errorf("list checkpoints: %w", err)
	}
	var found []uint64
	for _, name := range names { // sorted, and the names are of fixed width
		if number, ok := strings.CutSuffix(name, checkpointSuffix); ok && len(number) == 20 {
			if index, err := strconv.ParseUint(number, 10, 64); err == nil {
				found = append(found, index)
			}
		}
	}
	return found, nil
}

// readCheckpoint reads the checkpoint of an entry, and returns the length of its file.
func (d Dir) readCheckpoint(index uint64) (c Checkpoint, size int, err error) {
	b, err := vfs.ReadFile(d.FS, d.CheckpointFile(index), maxCheckpoint)
	if err == nil {
		c, err = d.decode(b)
	}
	if err == nil && c.Index != index {
		err = fmt.Errorf("it belongs to entry %d", c.Index)
	}
	return c, len(b), err
}

// NewestCheckpoint returns the newest intact checkpoint at or below the persisted commit index.
// problems has the errors of newer checkpoints.
func (d Dir) NewestCheckpoint(committed uint64) (c Checkpoint, problems []error, err error) {
	found, err := d.Checkpoints()
	if err != nil {
		return Checkpoint{}, nil, err
	}
	for i := len(found) - 1; i >= 0; i-- {
		if found[i] > committed {
			continue
		}
		c, _, err := d.readCheckpoint(found[i])
		if err == nil {
			return c, problems, nil
		}
		problems = append(problems, fmt.Errorf("checkpoint %s: %w", d.CheckpointFile(found[i]), err))
	}
	return Checkpoint{}, problems, errors.Join(append(problems, errNoCheckpoint)...)
}

var errNoCheckpoint = errors.New(
	"there is no usable checkpoint: restore the data directory, or start with an empty one",
)

// Install returns the state that the log has to reach. The error is fs.ErrNotExist if the log is not
// being reset.
func (d Dir) Install() (c Checkpoint, err error) {
	name := d.path(installFile)
	b, err := vfs.ReadFile(d.FS, name, maxCheckpoint)
	if err == nil {
		c, err = d.decode(b)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", name, err)
	}
	return c, err
}

// SaveInstall records the state that the log has to reach.
func (d Dir) SaveInstall(c Checkpoint) error {
	b, err := d.encode(c)
	if err != nil {
		return err
	}
	return vfs.WriteFile(d.FS, d.path(installFile), b)
}

// RemoveInstall records that the log is complete.
func (d Dir) RemoveInstall() error { return d.remove(installFile) }
