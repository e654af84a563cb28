package stream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/segment"
)

const (
	// MaxRun is the size in bytes at which a run is cut: at its last boundary or, inside a
	// transaction, at the end of an event. Each run has a fixed cost on every node, among others for
	// a write, a sync and Raft's messages. Three nodes need a fifth less CPU time for small
	// transactions than with half the size. Larger runs save little, but need more memory.
	MaxRun = 1 << 20
	// RunHeader is how many bytes a run must leave free at its beginning.
	RunHeader = eventsHeaderSize
)

// Resume says where a link continues.
type Resume struct {
	// Source is the last boundary in the source's binlog. File is "" if nothing of this source is
	// stored.
	Source binlog.Position
	// End is the last boundary in the stream.
	End      binlog.Position
	Executed gtid.Set
	// Position is the last GTID of each domain, if the source is a MariaDB. It is not known before the first
	// GTID_LIST event from format 5 on: then Listed is false.
	Position gtid.Position
	Listed   bool
	// Renumbered reports whether the file names and positions of the stream are its own: see
	// Status.Renumbered.
	Renumbered bool
	// OwnFiles is the lowest number for a file that the stream numbers itself: see OwnFilesKey.
	OwnFiles uint32
	// FormatDescription is the stored format description event of the current file. It is nil if
	// there is none yet, or if it cannot be read: see Link.LearnFormat.
	FormatDescription []byte
	// Types are the event types that the cluster can store at present. Do not append events of
	// other types, unless they have binlog.FlagIgnorable: nodes of an older release would stop at
	// them.
	Types binlog.Types
	// Newest are the event types that the cluster can store once every node has this release.
	Newest binlog.Types
}

// Link is the only way to write to the stream. It works as long as its epoch is the current one.
// Only one goroutine may use it, except for Lost, Err and Applied.
type Link struct {
	s            *Stream
	epoch        uint64
	stopWatching func() bool // context of the leadership
	resume       Resume

	name       string // position in the current file
	sourceName string
	file       uint32 // number of the current file, or of the newest file ever begun
	pos        uint64
	sourcePos  uint64
	maria      bool      // whether the summaries name MariaDB's GTIDs
	writer     string    // UUID of the source, stored with each file that the link begins
	checked    time.Time // when the disk's free space was last checked
	unchecked  int       // bytes appended since then
	room       int       // how many bytes may be appended before the next check

	lostOnce sync.Once
	lost     chan struct{}
	err      error
}

// StartLink opens an epoch: from now on only runs of this link count. It returns when the new epoch
// is applied. A transaction that was open is dropped.
func (s *Stream) StartLink(ctx context.Context, src Source) (*Link, error) {
	lead := s.node.Leading()
	if lead == nil {
		return nil, fmt.Errorf("start link: %w", cluster.ErrDropped)
	}
	format := s.node.Status().Format
	// The difference was measured with this node's clock, which may be wrong.
	src.ClockAhead += int64(s.cfg.Now().Sub(s.clock()).Round(time.Second) / time.Second)
	s.mu.RLock()
	restart := s.state.empty()
	executed := s.state.executed
	other := !s.state.empty() && !executed.IsEmpty() && executed.IsMaria() != binlog.IsMariaDB(src.Version)
	s.mu.RUnlock()
	if other {
		return nil, ErrOtherGTIDs
	}
	epoch, err := s.command(ctx, kindLink, linkCommand{Source: src, Restart: restart})
	if err != nil {
		return nil, fmt.Errorf("start link: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state.epoch != epoch {
		return nil, fmt.Errorf("start link: %w: another link has started", ErrLinkLost)
	}
	l := &Link{
		s:         s,
		epoch:     epoch,
		file:      s.state.begun,
		lost:      make(chan struct{}),
		writer:    src.UUID,
		pos:       s.state.end,
		sourcePos: s.state.sourceEnd,
	}
	l.resume.Executed = s.state.executed.Clone()
	l.resume.Types, l.resume.Newest = s.cfg.typesOf(format), s.cfg.typesOf(0)
	l.resume.Position, l.resume.Listed = l.resume.Executed.Position().Clone(), s.state.listed != 0
	l.maria = l.resume.Listed
	l.resume.End, l.resume.Source = s.state.coordinates()
	l.resume.Renumbered = renumbered(s.state.followed, l.resume.End, l.resume.Source)
	l.resume.OwnFiles = s.state.lowestOwnFile()
	if f := s.state.current(); f != nil {
		l.name, l.sourceName = f.name, f.sourceName
	}
	watched := make(chan struct{})
	l.stopWatching = context.AfterFunc(lead, func() {
		<-watched // lose calls stopWatching, which must be set first
		if errors.Is(context.Cause(lead), cluster.ErrClosed) {
			<-s.node.Stopped() // after a failure, Stream.Err returns the reason by then
		}
		l.lose(fmt.Errorf("%w: %w", ErrLinkLost, context.Cause(lead)))
	})
	close(watched)
	s.link = l
	return l, nil
}

// Resume returns where the source's events must continue.
func (l *Link) Resume() (Resume, error) {
	r := l.resume
	if l.name != "" && l.pos > binlog.MagicSize {
		format, _, err := l.s.head(l.file)
		var corrupt *segment.CorruptError
		if errors.As(err, &corrupt) { // perhaps no other node has it
			l.s.log.Warn("cannot read the stored format description; continuing with that of the source",
				"file", l.name, "error", err)
			return r, nil
		}
		if err != nil {
			return Resume{}, fmt.Errorf("read the format description of %s: %w", l.name, err)
		}
		r.FormatDescription = format
	}
	return r, nil
}

// LearnFormat takes the format description that the source sends for the current file. Readers get
// it while the stored one cannot be read.
func (l *Link) LearnFormat(ev []byte) {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	l.s.learned = learnedFormat{file: l.file, event: slices.Clone(ev)}
}

// learnedFormat is the format description of a file, as its source has sent it again.
type learnedFormat struct {
	file  uint32
	event []byte
}

func (l *Link) lose(err error) {
	l.lostOnce.Do(func() {
		l.err = err
		close(l.lost)
	})
	l.stopWatching() // otherwise the leadership context would keep every link in memory
}

// Lost is closed when the link was lost. If the stream has failed, Stream.Failed was closed before.
func (l *Link) Lost() <-chan struct{} { return l.lost }

// Err returns why the link was lost, or nil.
func (l *Link) Err() error {
	select {
	case <-l.lost:
		return l.err
	default:
		return nil
	}
}

// Rotate ends the current file, and begins the file name at position 4. The new file continues with
// the source's file sourceName. An open transaction is dropped. Rotate returns when that is
// applied.
func (l *Link) Rotate(ctx context.Context, name, sourceName string) error {
	if err := l.Err(); err != nil {
		return err
	}
	if err := checkName(name); err != nil {
		return err
	}
	c := rotateCommand{
		Epoch: l.epoch, File: l.file, Pos: l.pos, Name: name, SourceName: sourceName, Source: l.writer,
		Time: l.s.clock().Unix(),
	}
	_, err := l.s.command(ctx, kindRotate, c)
	switch {
	case errors.Is(err, errVoid), errors.Is(err, cluster.ErrDropped), errors.Is(err, cluster.ErrDeposed):
		l.lose(fmt.Errorf("%w: rotate to %s: %w", ErrLinkLost, name, err))
		return l.err
	case err != nil:
		return fmt.Errorf("rotate to %s: %w", name, err)
	}
	l.name, l.sourceName, l.file = name, sourceName, l.file+1
	l.pos, l.sourcePos = binlog.MagicSize, binlog.MagicSize
	return nil
}

// Buffer returns a buffer for a run, with arbitrary content. It has room for a run of MaxRun and
// binlog.MaxWhole more bytes. Append also accepts runs in other buffers.
func (l *Link) Buffer() []byte { return l.s.spare.get() }

// Append proposes a run and its summary. A run consists of RunHeader free bytes, then raw events of
// the current file. The events must begin where the last run ended. A run ends at a boundary, or
// lies wholly inside one transaction. An event larger than binlog.MaxWhole may be cut, after at
// least that many bytes. The stream owns run after the call; the caller keeps sum.
//
// The entry names MariaDB's GTIDs from the stream's first GTID_LIST event on. Before that, as in the rest of
// a file that was begun before format 5, it is not known which transactions are missing.
//
// Append returns when the leader's log has taken the run, which does not mean that it is committed.
// It blocks while too many bytes are in flight.
func (l *Link) Append(ctx context.Context, run []byte, sum *Summary) error {
	if err := l.Err(); err != nil {
		return err
	}
	if l.name == "" || len(run) <= RunHeader {
		return fmt.Errorf("append %d bytes to file %q: nothing to append, or no file", len(run)-RunHeader, l.name)
	}
	if err := l.checkSpace(len(run)); err != nil {
		return err
	}
	n := uint64(len(run) - RunHeader)
	source := l.sourcePos + n
	if sum.SourceEnd != 0 {
		source = sum.SourceEnd
	}
	eventsHeader{version: summaryVersion, file: l.file, epoch: l.epoch, pos: l.pos, sourceEnd: source}.put(run)
	l.maria = l.maria || sum.Listed
	if l.maria {
		run = sum.encode(run)
	} else {
		unlisted := sum.withoutMaria()
		run = unlisted.encode(run)
	}
	err := l.s.node.ProposeHere(ctx, run)
	switch {
	case errors.Is(err, cluster.ErrDropped):
		l.lose(fmt.Errorf("%w: %w", ErrLinkLost, err))
		return l.err
	case err != nil:
		return fmt.Errorf("append at %s:%d: %w", l.name, l.pos, err)
	}
	l.pos += n
	l.sourcePos = source
	for _, o := range l.s.cfg.Hooks.Storage {
		o.AfterPropose(binlog.Position{File: l.sourceName, Pos: l.sourcePos})
	}
	return nil
}

// checkSpace returns the error of checkReserves. It checks once a second and every 8 MiB, and more
// often near the reserve. The bytes that can be in flight between two checks are fewer than the
// reserve.
func (l *Link) checkSpace(n int) error {
	l.unchecked += n
	now := l.s.cfg.Now()
	if now.Sub(l.checked) < time.Second && l.unchecked < l.room {
		return nil
	}
	space, err := l.s.cfg.FS.Space(l.s.cfg.Dir)
	if err != nil {
		return fmt.Errorf("look at the free space of %s: %w", l.s.cfg.Dir, err)
	}
	if err := l.s.checkReserves(space.Free); err != nil {
		return err
	}
	l.checked, l.unchecked, l.room = now, 0, int(min(8<<20, (space.Free-l.s.cfg.DiskReserve)/2))
	return nil
}

// checkReserves returns ErrDiskFull if less than the reserve is free, on this node or on so many
// others that the rest is no majority. If events used up the reserve there, not even a purge could
// be committed. free is the free space of this node.
func (s *Stream) checkReserves(free uint64) error {
	if free < s.cfg.DiskReserve {
		return fmt.Errorf("%s has %d bytes free, the reserve is %d: %w",
			s.cfg.Dir, free, s.cfg.DiskReserve, ErrDiskFull)
	}
	if full, most := s.node.FullVoters(); most {
		return fmt.Errorf("no majority of the nodes has space; too little is free on %s: %w",
			strings.Join(full, ", "), ErrDiskFull)
	}
	return nil
}

// Watched reports whether a reader on any node waits for transactions.
func (l *Link) Watched() bool { return l.s.node.Watched() }

// Epoch returns the epoch that the link has opened.
func (l *Link) Epoch() uint64 { return l.epoch }

// Applied returns the last committed and applied boundary, in the source's coordinates, and a
// channel that is closed when there is a newer one.
func (l *Link) Applied() (binlog.Position, <-chan struct{}) {
	changed := l.s.Changed()
	l.s.mu.RLock()
	defer l.s.mu.RUnlock()
	_, source := l.s.state.coordinates()
	return source, changed
}
