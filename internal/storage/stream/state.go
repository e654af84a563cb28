package stream

import (
	"errors"
	"fmt"
	"slices"
	"sort"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/history"
)

// state is the result of applying the log's entries. Every node that has applied the same entries
// has the same state. So this code uses no clock, no I/O and no goroutines.
type state struct {
	// types are the events that this node supports. An event of another type is an error. They
	// depend on the program, so checkpoints do not hold them.
	types binlog.Types

	// reindexing marks the state of a reindex, which skips refused entries: see reindex.refused.
	reindexing bool

	identity Identity
	source   Source
	followed []string // UUIDs of all sources, oldest first

	epoch uint64 // log index of the current "link started" entry, 0 = none yet
	files []file // oldest first, without gaps; the last one is the current file
	// numbers has the numbers of the files by name. There may be 100,000 files, and each new one must
	// have a new name.
	numbers map[string]uint32
	// begun is the number of the newest file that was ever begun, 0 = none yet. Numbers are never
	// reused.
	begun uint32
	// end is where the next run must begin in the current file. While a transaction is open, end is
	// beyond the boundary.
	end       uint64
	sourceEnd uint64
	boundary  boundary
	walk      Walk         // for runs without a summary
	openFrom  uint64       // first entry of the open transaction, 0 = none
	dead      []indexRange // entries that do not count, ascending

	summary  Summary // reused by apply
	executed gtid.Set
	purged   gtid.Set
	// histories is the value of a setting. older is purged for the history of the oldest file, if that
	// is not the newest history.
	histories history.List
	older     gtid.Set
	// listed is the number of the first file whose GTID_LIST event is known. From there on, MariaDB's GTIDs
	// are known. 0: there is none. The source is not a MariaDB, or all files are from before
	// format 5.
	listed       uint32
	deleted      DeletedDomains
	transactions uint64
	lastTime     uint32

	settings meta.Settings
	change   uint64 // random number of the last change of the settings
}

// boundary is the last position at which no transaction was open.
type boundary struct {
	index     uint64 // the entry that ended there; readers stop after it
	pos       uint64
	sourcePos uint64
}

// file is one binlog file of the stream.
type file struct {
	number     uint32 // 1, 2, 3 … in the order of the stream
	name       string
	sourceName string
	source     string   // UUID of the server that wrote the file; for "", see writer
	first      uint64   // index of the rotate entry that began it
	size       uint64   // with the magic number, up to its last boundary
	added      gtid.Set // transactions that ended in it
	created    uint32   // timestamp of its first event
	written    uint32   // newest timestamp in it
	// ended is when it ended, by kingbus's clock, in Unix seconds. 0 is the current file, or one
	// that ended before format 4 or with a wrong clock.
	ended int64
}

// indexRange is a range of log indexes, both ends included.
type indexRange struct{ from, to uint64 }

// effect is the result of an entry. The stream uses it to update its index, its readers and the
// hooks.
type effect struct {
	epoch             uint64          // the entry's epoch; 0 if no link proposed it
	void              bool            // the entry did not count
	moved             bool            // there is a new boundary
	start             bool            // the entry begins at a boundary, so a seek can find it
	file              uint32          // if start
	pos               uint64          // if start
	ended             []gtid.GTID     // GTIDs of the transactions that the entry ended; valid until the next apply
	count             uint64          // number of transactions that the entry ended, with those that have no GTID
	endPos, endSource uint64          // if count > 0: end of the last one, in the stream's and the source's file
	checksum          binlog.Checksum // of the events
	aborted           bool            // the entry dropped an open transaction
	began             binlog.Position // if aborted: where that transaction began in the source's file
	newFile           bool
	changed           uint64 // revision of the settings, if the entry changed them
	purgedTo          uint64 // after a purge: the first log index still needed
	request           uint64 // number of the command's request
	err               error  // reason why a command was refused, for its proposer
}

// errVoid is returned for a command that does not continue the stream: its epoch is over, or an
// entry before it was dropped. That is expected.
var errVoid = errors.New("the entry does not continue the stream")

func (s *state) current() *file {
	if len(s.files) == 0 {
		return nil
	}
	return &s.files[len(s.files)-1]
}

// empty reports whether nothing was stored yet: see Status.Empty.
func (s *state) empty() bool {
	return s.transactions == 0 && !slices.ContainsFunc(s.files, func(f file) bool { return f.size > binlog.MagicSize })
}

// coordinates returns the last boundary, in the stream and in the binlog of the current source.
// source is empty if nothing of the current source, or of the newest history, is stored.
func (s *state) coordinates() (stream, source binlog.Position) {
	f := s.current()
	if f == nil {
		return
	}
	stream = binlog.Position{File: f.name, Pos: s.boundary.pos}
	if s.writer(f) == s.source.UUID && s.histories.Of(f.name) == s.histories.Current() {
		source = binlog.Position{File: f.sourceName, Pos: s.boundary.sourcePos}
	}
	return stream, source
}

// writer returns the UUID of the server that wrote a file. Files from before format 3 do
// not name it. At that time a stream had only one source.
func (s *state) writer(f *file) string {
	if f.source == "" && len(s.followed) > 0 {
		return s.followed[0]
	}
	return f.source
}

// apply applies one entry to the state. An error means that this release does not support something
// that the leader's release has accepted. The node must then stop. If it skipped the entry, its
// state would differ from the other nodes' from then on.
//
// So an entry may be refused (effect.void) only for reasons that are the same in every release: the
// content of the state, and the rules of docs/format/entry.md. A source cannot stop nodes with bad
// events: before the leader proposes an event, internal/replication/source checks it with the same Tracker.
func (s *state) apply(index uint64, payload []byte) (effect, error) {
	k, err := parseKind(payload)
	if err != nil {
		return effect{}, fmt.Errorf("entry %d: %w", index, err)
	}
	var e effect
	_, opened := s.coordinates()
	open := s.openFrom != 0
	switch k {
	case kindEvents:
		entry, err := parseEvents(payload)
		if err != nil {
			return effect{}, fmt.Errorf("entry %d: %w", index, err)
		}
		if e, err = s.applyEvents(index, entry); err != nil {
			return effect{}, fmt.Errorf("entry %d: %w", index, err)
		}
	case kindRotate:
		var c rotateCommand
		if e.request, err = parseCommand(payload, &c); err == nil {
			e, err = s.applyRotate(index, c, e)
		}
	case kindLink:
		var c linkCommand
		if e.request, err = parseCommand(payload, &c); err == nil {
			e = s.applyLink(index, c, e)
		}
	case kindIdentity:
		var c identityCommand
		if e.request, err = parseCommand(payload, &c); err == nil && s.identity == (Identity{}) {
			s.identity = c.Identity
		}
	case kindPurge:
		var c purgeCommand
		if e.request, err = parseCommand(payload, &c); err == nil {
			e = s.applyPurge(c, e)
		}
	case kindSettings:
		var c meta.Change
		if e.request, err = parseCommand(payload, &c); err == nil {
			e, err = s.applySettings(index, c, e)
		}
	}
	if err != nil {
		return effect{}, fmt.Errorf("entry %d: %w", index, err)
	}
	if e.void {
		s.markDead(index, index)
	} else if open && k != kindEvents && s.openFrom == 0 {
		e.aborted, e.began = true, opened
	}
	return e, nil
}

func (s *state) applyEvents(index uint64, in eventsEntry) (effect, error) {
	f := s.current()
	size := uint64(len(in.events))
	if f == nil || in.epoch != s.epoch || in.file != f.number || in.pos != s.end || size == 0 ||
		in.version == entryVersion && in.sourceEnd != s.sourceEnd+size {
		return effect{void: true, epoch: in.epoch}, nil
	}
	if err := s.summarize(in); errors.Is(err, errRun) {
		return effect{void: true, epoch: in.epoch, err: err}, nil
	} else if err != nil {
		return effect{}, err
	}
	sum := &s.summary
	e := effect{start: s.openFrom == 0, file: f.number, pos: in.pos, moved: sum.Boundary, checksum: sum.Checksum}
	s.end += size
	s.sourceEnd = in.sourceEnd
	if f.created == 0 {
		f.created = sum.First
	}
	f.written = max(f.written, sum.Last)
	s.lastTime = max(s.lastTime, sum.Last)
	if !sum.Boundary {
		if s.openFrom == 0 {
			s.openFrom = index
		}
		return e, nil
	}
	s.openFrom = 0
	s.boundary = boundary{index: index, pos: s.end, sourcePos: s.sourceEnd}
	f.size = s.end
	s.transactions += sum.Transactions
	if sum.Listed {
		s.noteDeleted(sum.Previous)
		s.addPrevious(sum.Previous) // before the GTIDs, each of which stands for all lower numbers
		if s.listed == 0 {
			s.listed = f.number
		}
	}
	for _, g := range sum.GTIDs {
		f.added.AddAfter(g, s.executed)
		s.executed.Add(g)
		if len(s.deleted) > 0 {
			s.noteUsed(g)
		}
	}
	e.ended, e.count = sum.GTIDs, sum.Transactions
	// After the last transaction, the source's file and the stream's file have the same bytes.
	e.endPos, e.endSource = in.pos+sum.End, s.sourceEnd-(size-sum.End)
	if !sum.Listed {
		s.addPrevious(sum.Previous)
	}
	return e, nil
}

// addPrevious adds the GTIDs that a file says are before it. They can include transactions that the stream
// never had: the source purged them, or got them elsewhere. They cannot be served, so they count as purged.
func (s *state) addPrevious(set gtid.Set) {
	missing := set.Subtract(s.executed)
	s.purged.AddSet(missing)
	s.executed.AddSet(missing)
}

// summarize fills in s.summary: from the entry's summary, or from its events if it has none.
func (s *state) summarize(in eventsEntry) error {
	if in.version != entryVersion {
		return s.summary.decode(in.summary, len(in.events))
	}
	walk := s.walk // a copy, so that a refused run changes nothing
	at, err := walk.Next(s.types, in.events, &s.summary)
	if err != nil && !errors.Is(err, errRun) {
		return fmt.Errorf("this kingbus does not support the binlog event at %s:%d, which the leader accepted: %w; "+
			"install the leader's version, or a newer one, on this node", s.current().name, in.pos+uint64(at), err)
	}
	if err == nil {
		s.walk = walk
	}
	return err
}

// abort drops the open transaction. Its entries are dead, and the stream continues at the last
// boundary.
func (s *state) abort(index uint64) {
	if s.openFrom != 0 {
		s.markDead(s.openFrom, index-1)
	}
	s.openFrom = 0
	s.end, s.sourceEnd = s.boundary.pos, s.boundary.sourcePos
	s.walk.abort()
}

func (s *state) applyRotate(index uint64, c rotateCommand, e effect) (effect, error) {
	e.epoch = c.Epoch
	if c.Epoch != s.epoch || c.File != s.begun || c.Pos != s.end {
		e.void = true
		return e, nil
	}
	if err := checkName(c.Name); err != nil { // Link.Rotate has checked it on the leader
		return effect{}, fmt.Errorf("the leader accepted what this kingbus does not support: %w; "+
			"install the leader's version, or a newer one, on this node", err)
	}
	if s.number(c.Name) != 0 {
		e.void, e.err = true, fmt.Errorf("the stream already has a file %s", c.Name)
		return e, nil
	}
	s.abort(index)
	if f := s.current(); f != nil {
		f.ended = c.Time
	}
	s.begun++
	s.add(file{
		number: s.begun, name: c.Name, sourceName: c.SourceName, source: c.Source, first: index,
		size: binlog.MagicSize,
	})
	s.end, s.sourceEnd = binlog.MagicSize, binlog.MagicSize
	s.boundary = boundary{index: index, pos: s.end, sourcePos: s.sourceEnd}
	s.walk.newFile()
	e.moved, e.newFile, e.start, e.file, e.pos = true, true, true, s.begun, s.end
	return e, nil
}

// errStoredMeanwhile refuses a new source that was chosen while the stream was still empty.
var errStoredMeanwhile = errors.New("events of another source were stored in the meantime: " +
	"the new source has to be checked again")

func (s *state) applyLink(index uint64, c linkCommand, e effect) effect {
	if c.Restart && !s.reindexing && !s.empty() && !s.source.same(c.Source) {
		e.void, e.err = true, errStoredMeanwhile
		return e
	}
	if c.History != nil && !s.reindexing { // a reindex has no settings, and skips refused links
		if e.err = s.beginHistory(index, *c.History); e.err != nil {
			e.void = true
			return e
		}
		e.changed, e.moved = index, true
	}
	s.abort(index)
	s.epoch = index
	if len(s.files) == 0 || c.Restart && s.empty() && !s.source.same(c.Source) {
		// Transactions that the new source has already purged can never be fetched.
		s.purged, s.executed, s.listed = c.Source.Purged.Clone(), c.Source.Purged.Clone(), 0
		s.followed, s.deleted = nil, nil
		if len(s.files) > 0 { // another source has begun the stream
			s.markDead(s.files[0].first, index-1)
			s.files, s.numbers, s.end, s.sourceEnd, s.boundary = nil, nil, 0, 0, boundary{}
			e.moved = true
		}
	}
	s.source = c.Source
	if c.Source.UUID != "" && !slices.Contains(s.followed, c.Source.UUID) {
		s.followed = append(s.followed, c.Source.UUID)
	}
	return e
}

// applyPurge removes the oldest files. The current file always stays.
func (s *state) applyPurge(c purgeCommand, e effect) effect {
	if c.Settings != nil && *c.Settings != s.settings.Revision && !s.reindexing { // a reindex has no settings
		e.err = meta.ErrChanged
		return e
	}
	n := slices.IndexFunc(s.files, func(f file) bool { return f.name == c.Before })
	if n < 0 {
		e.err = fmt.Errorf("purge before %s: %w", c.Before, ErrNoFile)
		return e
	}
	if n == 0 {
		return e
	}
	s.drop(n)
	e.purgedTo = s.files[0].first
	s.dead = slices.DeleteFunc(s.dead, func(r indexRange) bool { return r.to < e.purgedTo })
	e.moved = true
	return e
}

// drop removes the n oldest files. Their transactions become purged.
func (s *state) drop(n int) {
	var last int64
	for i, f := range s.files[:n] {
		s.dropFirst(&s.files[i], s.file(f.number+1))
		delete(s.numbers, f.name)
		last = max(last, f.ended)
	}
	s.files = slices.Clone(s.files[n:])
	for i := range s.files {
		if f := &s.files[i]; f.ended < last { // a clock was wrong, and only the removed file shows that
			f.ended = 0
		}
	}
}

// dropMissing removes the files that begin before the log does, as a purge would. It returns their
// names. last is the last applied entry.
func (s *state) dropMissing(first, last uint64) (names []string) {
	for len(names) < len(s.files) && s.files[len(names)].first < first {
		names = append(names, s.files[len(names)].name)
	}
	s.drop(len(names))
	if len(names) > 0 && len(s.files) == 0 { // the next link begins a new file
		s.abort(last + 1)
		s.markDead(first, last)
		s.end, s.sourceEnd, s.boundary = 0, 0, boundary{}
		s.walk.newFile()
	}
	return names
}

// number returns the number of the file with that name, or 0.
func (s *state) number(name string) uint32 {
	if f := s.file(s.numbers[name]); f != nil && f.name == name {
		return f.number
	}
	return 0
}

// add adds the newest file.
func (s *state) add(f file) {
	if s.numbers == nil {
		s.numbers = map[string]uint32{}
	}
	s.numbers[f.name] = f.number
	s.files = append(s.files, f)
}

func (s *state) file(number uint32) *file {
	if len(s.files) == 0 || number < s.files[0].number || number > s.current().number {
		return nil
	}
	return &s.files[number-s.files[0].number]
}

// markDead marks the entries from…to as dead.
func (s *state) markDead(from, to uint64) {
	for n := len(s.dead); n > 0 && s.dead[n-1].to+1 >= from; n = len(s.dead) {
		from, to = min(from, s.dead[n-1].from), max(to, s.dead[n-1].to)
		s.dead = s.dead[:n-1]
	}
	s.dead = append(s.dead, indexRange{from, to})
}

// skipDead returns the first index at or after index that is not marked as dead.
func (s *state) skipDead(index uint64) uint64 {
	if n := len(s.dead); n == 0 || index > s.dead[n-1].to {
		return index
	}
	i := sort.Search(len(s.dead), func(i int) bool { return s.dead[i].to >= index })
	if s.dead[i].from > index {
		return index
	}
	return s.dead[i].to + 1 // ranges never touch
}
