package source

import (
	"context"
	"errors"
	"fmt"

	"kingbus/internal/mysql/binlog"
)

// This file handles events that are not stored. They only say where the source is: the fake ROTATE,
// the format description that is repeated when a link resumes, and heartbeats.

// wireEvent reads an event that is not stored.
func (r *receiver) wireEvent(h *binlog.Header, sum binlog.Checksum) ([]byte, error) {
	if h.Length > maxWireEvent {
		return nil, r.malformedf("a %s event of %d bytes", h.Type, h.Length)
	}
	if cap(r.scratch) < int(h.Length) {
		r.scratch = make([]byte, h.Length, 2*h.Length)
	}
	ev := r.scratch[:h.Length]
	if err := r.fill(ev); err != nil {
		return nil, err
	}
	if sum == binlog.ChecksumCRC32 && !binlog.VerifyChecksum(ev) {
		return nil, r.malformed(r.badChecksum(h))
	}
	return ev, nil
}

// rotate handles a ROTATE that is in no file. It names the next file.
func (r *receiver) rotate(ctx context.Context, h *binlog.Header) error {
	sum := r.sum()
	ev, err := r.wireEvent(h, sum)
	if err != nil {
		return err
	}
	to, err := binlog.ParseRotate(ev, sum)
	if err != nil {
		return r.malformed(err)
	}
	if err := binlog.ValidName(to.Name); err != nil {
		return r.malformed(err)
	}
	if r.stage == stageRotate {
		if !r.plan.byDomain && (r.plan.at.File != "" && to.Name != r.plan.at.File || to.Position != r.plan.ask) {
			return r.malformedf("asked for %s:%d, the source begins with %s:%d",
				r.plan.at.File, r.plan.ask, printable(to.Name), to.Position)
		}
	} else if to.Name == r.file || to.Position != binlog.MagicSize {
		return r.malformedf("ROTATE from %s:%d to %s:%d", r.file, r.pos, printable(to.Name), to.Position)
	}
	if r.stage != stageRotate && precedes(to.Name, r.file) {
		return &Problem{
			Kind: KindReset, Diverged: true,
			At:     binlog.Position{File: r.file, Pos: r.pos},
			Reason: "the source returned to its file " + to.Name + ": it was reset",
			Action: otherFiles,
		}
	}
	if r.stage != stageRotate && !r.rotated && r.begunSince(to.Name) {
		return fmt.Errorf("the source sends its file %s, but %s has not ended: it may have been reset", to.Name, r.file)
	}
	r.rotated = false
	// If a transaction is open in the old file, the source crashed, and the transaction never ends.
	// Complete transactions are proposed first. Rotate then drops the rest.
	if err := r.propose(ctx, false); err != nil {
		return err
	}
	if err := r.checkNumber(to.Name); err != nil {
		return err
	}
	r.run.drop()
	r.hold, r.repeated = false, false
	// The stream may already be in that file, at this very position.
	if to.Name != r.atFile.File {
		name, err := r.nextFile(to.Name)
		if err != nil {
			return err
		}
		if err := r.link.Rotate(ctx, name, to.Name); err != nil {
			return err
		}
		r.s.progress = true
		r.s.p.replaced, r.s.p.torn = binlog.Position{}, tear{} // a later file may have the same name
		r.atFile = binlog.Position{File: to.Name, Pos: binlog.MagicSize}
		r.proposed = r.atFile
	}
	if r.stage != stageRotate {
		r.s.fileBegun.Set()
	}
	r.checksum = sum
	r.file, r.pos, r.stage = to.Name, to.Position, stageFormat
	r.boundary = r.pos
	r.tracker.NewFile()
	r.publish()
	return nil
}

// begunSince reports whether the source has begun a file since the connection began. Such a file follows
// a ROTATE event: only a server that stops ends a file without one, and then the connection ends, too.
// But after a RESET BINARY LOGS, a dump thread can go on from a position in a file that no longer exists
// to a later file with the next name. It leaves out everything in between (seen with MySQL 9.7).
func (r *receiver) begunSince(name string) bool {
	return len(r.listed) > 0 && precedes(r.listed[len(r.listed)-1].name, name)
}

// format handles a file's format description. It is stored if the stream begins the file. If the
// stream is in the middle of the file, it is compared with the stored one.
func (r *receiver) format(ctx context.Context, h *binlog.Header) error {
	if h.Type != binlog.TypeFormatDescription {
		return r.malformedf("a %s event instead of the file's format description", h.Type)
	}
	r.stage = stageEvents
	if r.file != r.plan.at.File || r.plan.at.Pos <= binlog.MagicSize {
		from := r.pos // MariaDB 11.8 may begin a dump by GTID in the middle of a file
		if h.LogPos != uint32(binlog.MagicSize+h.Length) && !(r.plan.byDomain && h.LogPos == 0) {
			return r.malformedf("the format description at the file's beginning ends at %d, not at %d",
				h.LogPos, binlog.MagicSize+h.Length)
		}
		follows := r.hasPrevious
		if n := r.numbers; n != nil && n.maria {
			follows = follows && from == binlog.MagicSize && h.LogPos != 0
			n.listFollows = follows
		}
		err := r.whole(ctx, h)
		if from > binlog.MagicSize {
			r.pos, r.boundary = from, from
		}
		if r.hold = follows; r.hold {
			r.boundary = binlog.MagicSize
			if errors.Is(err, ErrUntilReached) { // stop after the next event, which is stored together with this one
				err = nil
			}
		}
		return err
	}
	ev, err := r.wireEvent(h, binlog.ChecksumNone)
	if err != nil {
		return err
	}
	fd, err := binlog.ParseFormatDescription(ev)
	if err != nil {
		return r.malformed(err)
	}
	// If checksums are off, MariaDB sends the checksum from the file, which no longer matches.
	if fd.HasChecksum && fd.Checksum == binlog.ChecksumCRC32 && !binlog.VerifyChecksum(ev) {
		return r.malformed(r.badChecksum(h))
	}
	same := r.stored == nil && r.plan.at == r.atFile // the stored one cannot be read
	if same {
		r.link.LearnFormat(ev)
	} else if same, err = sameFormat(r.stored, ev); err != nil {
		return r.malformed(err)
	}
	if err := r.adopt(ctx, same && r.stored != nil); err != nil {
		return err
	}
	if !same && r.canReplace {
		r.s.p.replaced = r.plan.at
		return replacedFile(r.file)
	}
	if !same {
		return &Problem{
			Kind: KindReset, Diverged: true,
			At: r.plan.at,
			Reason: fmt.Sprintf("the source's file %s is not the file that kingbus has stored under that name: "+
				"the source was reset or restored", r.file),
			Action: otherFiles,
		}
	}
	if r.pos == binlog.MagicSize { // the events up to the plan's position are skipped
		r.pos += uint64(h.Length)
		r.boundary = r.pos
	}
	if _, err := r.tracker.Next(ev); err != nil {
		return r.malformed(err)
	}
	r.publish()
	return nil
}

// replacedFile returns the error after which the next plan knows of standing.replaced.
func replacedFile(name string) error {
	return fmt.Errorf("the source's file %s is not the file that kingbus has read under that name", name)
}

// passing reports whether the next event lies before the position from which on events are stored.
func (r *receiver) passing() bool { return r.file == r.plan.at.File && r.pos < r.plan.at.Pos }

// arrives reports once that a MariaDB that was asked by GTID has reached the stream's place in the same file.
func (r *receiver) arrives() bool {
	if !r.plan.byDomain || r.arrived || r.stage != stageEvents || r.file != r.plan.at.File {
		return false
	}
	r.arrived = !r.passing() || uint64(r.skippedTo) == r.plan.at.Pos
	return r.arrived
}

// passOver skips an event that lies before the position from which on events are stored.
func (r *receiver) passOver(h *binlog.Header) error {
	if r.pos+uint64(h.Length) > r.plan.at.Pos {
		return r.malformedf("no event begins at %s", r.plan.at)
	}
	return r.skip(h)
}

// skip skips an event that is not stored.
func (r *receiver) skip(h *binlog.Header) error {
	if err := r.conn.Discard(uint64(h.Length)); err != nil {
		return r.broken(err)
	}
	if err := r.ended(h); err != nil {
		return err
	}
	r.pos += uint64(h.Length)
	r.boundary = r.pos
	r.publish()
	return nil
}

// heartbeat handles a heartbeat. Its position is the end of what the source has sent. If that is
// ahead of what has arrived, something was lost.
func (r *receiver) heartbeat(ctx context.Context, h *binlog.Header) error {
	ev, err := r.wireEvent(h, r.sum())
	if err != nil {
		return err
	}
	hb, err := binlog.ParseHeartbeat(ev, r.sum())
	if err != nil {
		return r.malformed(err)
	}
	ahead := int64(int32(uint32(hb.Position) - uint32(r.pos)))
	if h.Type == binlog.TypeHeartbeatV2 { // its position has 64 bits
		ahead = int64(hb.Position - r.pos)
	}
	if hb.Name == r.file && ahead > 0 && r.canJump() { // the source has left out transactions
		r.pos += uint64(ahead)
		r.boundary = r.pos
	} else if hb.Name == r.file && ahead > 0 && !r.passing() {
		return r.malformedf("the source reports that it has sent everything up to %d, but nothing has arrived since %d",
			hb.Position, r.pos)
	}
	r.hold, r.good = false, true
	if err := r.settle(ctx); err != nil {
		return err
	}
	r.idle = true
	r.publish()
	now := r.s.p.cfg.Now()
	r.s.p.update(func(st *Status) { st.Heartbeats, st.HeartbeatAt = st.Heartbeats+1, now })
	return nil
}
