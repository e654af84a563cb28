package stream

import (
	"context"
	"math/rand/v2"
	"strings"

	"kingbus/internal/mysql/binlog"
)

// In some histories the stream follows two servers in turn. The second one has the same
// transactions, but its files have other names and its positions are higher. A change of the server
// is possible only where a file of the script ends.
const (
	simSecond      = "55555555-2222-3333-4444-555555555555"
	simSecondFiles = "second."
	simSecondShift = 1000 // bytes
)

// server chooses the server that the next link follows.
func (m *sim) server(rng *rand.Rand, s *Stream) (src Source, second bool) {
	st := s.Status()
	if m.seed%3 > 0 || st.Empty() || rng.IntN(2) == 0 {
		return m.env.server(), false
	}
	src = m.env.server()
	src.UUID = simSecond
	return src, true
}

// simScriptPosition translates a position of either server into one of the script.
func simScriptPosition(at binlog.Position) binlog.Position {
	if number, second := strings.CutPrefix(at.File, simSecondFiles); second {
		at.File = "binlog." + number
		if at.Pos > binlog.MagicSize { // the beginning of every file is the same
			at.Pos -= simSecondShift
		}
	}
	return at
}

// from moves the feeder to where the link continues. It reports whether this server can continue
// there: a changed server starts with the next file.
func (f *feeder) from(res Resume) bool {
	if res.Source.File != "" || res.End.File == "" {
		f.resume(simScriptPosition(res.Source))
		return true
	}
	f.resume(res.End)
	return f.pos == len(f.s.files[f.file]) && f.file < len(f.s.files)-1
}

// rotate begins the next file, under the name that the current server gives it.
func (f *feeder) rotate(ctx context.Context, name string) error {
	source := name
	if f.second {
		source = simSecondFiles + strings.TrimPrefix(name, "binlog.")
	}
	if err := f.link.Rotate(ctx, name, source); err != nil {
		return err
	}
	f.feed.walk.newFile()
	return nil
}

// put appends a run that ends at f.pos.
func (f *feeder) put(ctx context.Context, run []byte) error {
	if !f.second {
		return f.feed.Append(ctx, run)
	}
	sum := &f.feed.sum
	if _, err := f.feed.walk.Next(binlog.Types{}, run[RunHeader:], sum); err != nil {
		return err
	}
	sum.SourceEnd = uint64(f.pos) + simSecondShift
	return f.link.Append(ctx, run, sum)
}
