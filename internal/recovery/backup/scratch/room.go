package scratch

import (
	"context"
	"fmt"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/raftlog/vfs"
)

const (
	// usualReserve is the default of disk-reserve.
	usualReserve = 64 << 20
	// smallestDisk is the size below which a file system holds neither a server nor a node.
	smallestDisk = 4 * usualReserve
	// fastestDisk is the rate at which a disk may fill, in bytes per millisecond.
	fastestDisk = 4 << 20
	// leeway is what a command may use of a disk that is already low. So it gets as far as removing an old copy.
	leeway = 8 << 20
	// binlogRoom is the space for two binlog files of the default size.
	binlogRoom = 2 << 30
)

// Room is the disk space that a backup or a test leaves to others. It applies to each disk, because the files of a
// server or a node can be hidden from the command. A nil Room leaves nothing.
type Room struct {
	// DataDir and Reserve are the settings of the node on this machine, as far as they are known.
	DataDir string
	Reserve uint64
}

// NoRoom is the error of a backup or a test that has ended to leave its Room.
type NoRoom struct {
	Dir   string
	floor uint64
}

func (e *NoRoom) Error() string {
	return fmt.Sprintf("the disk of %s is nearly full, and %d MiB must stay free for servers and nodes. "+
		"Free some space, or choose a directory on another disk", e.Dir, e.floor>>20)
}

// measure returns the free space of a directory, and how much must stay. Both are 0 if they are unknown.
func (r *Room) measure(dir string) (free, floor uint64) {
	space, err := vfs.OS{}.Space(dir)
	if r == nil || err != nil || space.Total < smallestDisk {
		return 0, 0
	}
	if same, err := vfs.SameFileSystem(dir, r.DataDir); err == nil && !same {
		return space.Free, space.Floor(usualReserve)
	}
	return space.Free, space.Floor(max(r.Reserve, usualReserve))
}

// Low reports whether the disk of a directory has less free space than must stay.
func (r *Room) Low(dir string) bool {
	free, floor := r.measure(dir)
	return free < floor
}

// Need returns an error if a directory cannot get that many bytes.
func (r *Room) Need(dir string, bytes uint64) error {
	_, floor := r.measure(dir)
	err := NeedSpace(dir, bytes+floor)
	if err != nil && floor > 0 {
		err = fmt.Errorf("%w. The figure includes %d MiB that stay free for servers and nodes", err, floor>>20)
	}
	if err != nil {
		return NoSpace{err}
	}
	return nil
}

// TempDir returns the directory for the temporary copies of binlog files. That is usual, unless its disk is nearly
// full and that of workDir has more room. So a full root disk neither ends a backup nor gets fuller.
func (r *Room) TempDir(usual, workDir string) string { return roomier(usual, workDir, r.measure) }

func roomier(usual, other string, measure func(string) (free, floor uint64)) string {
	free, floor := measure(usual)
	otherFree, otherFloor := measure(other)
	if free < floor+binlogRoom && otherFree > otherFloor+leeway+free-min(free, floor) {
		return other
	}
	return usual
}

// Guard returns a context that ends with a *NoRoom before the disk of a directory is full. It ignores "". stop does
// not wait, because a network file system can hang.
func (r *Room) Guard(ctx context.Context, dirs ...string) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	for _, dir := range dirs {
		if dir != "" {
			go func() { cancel(watchSpace(ctx, dir, r.measure)) }()
		}
	}
	return ctx, func() { cancel(nil) }
}

// watchSpace returns a *NoRoom, or nil when ctx ends. It measures more often as the disk fills.
func watchSpace(ctx context.Context, dir string, measure func(string) (free, floor uint64)) error {
	for most := uint64(0); ; {
		free, floor := measure(dir)
		most = max(most, free)
		if free < floor && free+leeway < most {
			return &NoRoom{dir, floor}
		}
		milliseconds := min(max(10, (free-min(free, floor))/fastestDisk), 1000)
		if !notify.Pause(ctx, time.Duration(milliseconds)*time.Millisecond) {
			return nil
		}
	}
}

// NoSpace says that the directory cannot take a backup and its binlog.
type NoSpace struct{ error }

func (n NoSpace) Unwrap() error { return n.error }
