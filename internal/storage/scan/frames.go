package scan

import (
	"context"
	"iter"
	"sort"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/storage/archive/tablelist"
	"kingbus/internal/storage/catalogue"
)

// Indexed is a binlog that may know what its frames have. catalogue.Catalogue implements it.
type Indexed interface {
	Binlog
	Frames(ctx context.Context, file string) []catalogue.Frame
}

// Frame describes a part of the binlog that has only rows events and DDL. It has no changes in statement
// format, no XA, no rollbacks, and no incidents.
type Frame struct {
	catalogue.Frame
	names  []tablelist.Table
	server string
}

// Tables returns the tables that have rows events in the frame.
func (f *Frame) Tables() iter.Seq2[lexer.TableName, tablelist.Changes] {
	return func(yield func(lexer.TableName, tablelist.Changes) bool) {
		for i, changes := range f.List.Changes {
			if changes != 0 && !yield(lexer.TableName{Schema: f.names[i][0], Table: f.names[i][1]}, changes) {
				return
			}
		}
	}
}

// Statements returns the statements in the frame, without comments and without repetitions.
func (f *Frame) Statements() iter.Seq[*Statement] {
	return func(yield func(*Statement) bool) {
		for _, s := range f.List.DDL {
			text := inUTF8([]byte(s.Text), s.Collation)
			if !yield(&Statement{Schema: s.Schema, Text: text, dialect: dialectOf(s.SQLMode, f.server)}) {
				return
			}
		}
	}
}

// Sieve is a Binlog from which Reader and Backwards leave out the frames that the caller does not need.
// Only one goroutine may use it.
type Sieve struct {
	Binlog Indexed
	// Needs reports whether a frame has to be read. Frames without a list of tables are always read, and so are
	// those in which a range begins or ends.
	Needs func(*Frame) bool

	file   string
	frames []Frame // of file
}

// Knows reports whether the frames of a file are known.
func (s *Sieve) Knows(ctx context.Context, file string) bool {
	if file != s.file {
		s.file, s.frames = file, describeFrames(s.Binlog.Frames(ctx, file))
	}
	return len(s.frames) > 0
}

// describeFrames returns nil if the index is invalid.
func describeFrames(index []catalogue.Frame) (frames []Frame) {
	if len(index) == 0 {
		return nil
	}
	format, err := binlog.ParseFormatDescription(index[0].Format)
	if err != nil {
		return nil
	}
	var names []tablelist.Table
	for _, f := range index {
		if f.List != nil {
			names = append(names, f.List.NewTables...)
			if len(f.List.Changes) != len(names) {
				return nil
			}
		}
		frames = append(frames, Frame{f, names, format.Server()})
	}
	return frames
}

// find returns the number of the frame that has the byte at pos, or len(s.frames).
func (s *Sieve) find(pos uint64) int {
	return sort.Search(len(s.frames), func(k int) bool { return s.frames[k].To.Pos > pos })
}

// skips reports whether a frame is left out of a range. A range without To has no end.
func (s *Sieve) skips(f *Frame, in Range) bool {
	return f.List != nil && !in.From.After(f.From) && (in.To.File == "" || !f.To.After(in.To)) && !s.Needs(f)
}

// SeekPosition implements Binlog.
func (s *Sieve) SeekPosition(file string, pos uint64) (catalogue.Reader, error) {
	k := s.find(pos)
	if k < len(s.frames) && s.frames[k].Open != nil && s.frames[k].From == (binlog.Position{File: file, Pos: pos}) {
		return s.frames[k].Open(), nil
	}
	return s.Binlog.SeekPosition(file, pos)
}

// skipFrames moves a reader at a boundary past the frames that its sieve leaves out.
func (r *Reader) skipFrames() error {
	s, ok := r.source.(*Sieve)
	if !ok || r.undone.savepoints != nil { // the second Reader repeats a transaction
		return nil
	}
	at, moved := r.in.at, false
	for at != r.Until && s.Knows(r.in.ctx, at.File) {
		k := s.find(at.Pos)
		if k == len(s.frames) {
			at = s.frames[k-1].Next
			continue
		}
		f := &s.frames[k]
		if at != f.From || !s.skips(f, Range{at, r.Until}) {
			break
		}
		at, moved = f.Next, true
		if err := r.in.pace(int(min(f.To.Pos-f.From.Pos, 1<<30))); err != nil {
			return err
		}
	}
	if !moved {
		return nil
	}
	return r.seek(at)
}

// inFrames returns where the part of b.Rest that ends at to begins, in a file whose frames are known.
func (b *Backwards) inFrames(to binlog.Position, size uint64) binlog.Position {
	s, rest := b.Sieve, Range{b.Rest.From, to}
	k := min(s.find(to.Pos-1), len(s.frames)-1)
	if f := &s.frames[k]; f.To == to && s.skips(f, rest) {
		b.Skipped = f
		return f.From
	}
	for k > 0 && to.Pos-s.frames[k-1].From.Pos <= size+size/2 && !s.skips(&s.frames[k-1], rest) {
		k--
	}
	if rest.From.After(s.frames[k].From) {
		return rest.From
	}
	return s.frames[k].From
}
