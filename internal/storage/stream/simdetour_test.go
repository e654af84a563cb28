package stream

import (
	"context"
	"math/rand/v2"

	"kingbus/internal/mysql/binlog"
)

// server returns the source as StartLink expects it.
func (a *simEnv) server() Source { return Source{UUID: testUUID.String(), Purged: a.purged} }

// detour follows another source for a moment. It stores nothing of that source, except perhaps the
// name of a file. It reports whether it did so.
func (m *sim) detour(ctx context.Context, rng *rand.Rand, s *Stream) bool {
	st := s.Status()
	if m.env.detours == 0 || !st.Empty() || rng.IntN(3) == 0 {
		return false
	}
	m.env.detours--
	const other = "33333333-2222-3333-4444-555555555555"
	m.log.Info("SIM another source")
	link, err := s.StartLink(ctx, Source{UUID: other, ServerID: 8, Purged: simSet(other + ":1-100")})
	if err == nil && rng.IntN(4) > 0 {
		name := "binlog.000042"
		if rng.IntN(2) == 0 {
			name = m.s.names[rng.IntN(len(m.s.names))]
		}
		_ = link.Rotate(ctx, name, name) // the link may be lost already
	}
	return true
}

// isBehind reports whether kingbus would refuse the source, because the stream has transactions
// that the source lacks: see resumePlan in internal/replication/source.
func (m *sim) isBehind(res Resume) bool {
	missing := res.Executed.Subtract(m.env.all)
	if missing.IsEmpty() {
		return false
	}
	m.errorf("the source would be refused, because it lacks %v", missing)
	return true
}

// repeat continues in a file whose name the stream already has, as a source does after a reset. The
// stream must refuse that. repeat reports whether it tried, which ends the link.
func (m *sim) repeat(ctx context.Context, rng *rand.Rand, s *Stream, link *Link) bool {
	if m.env.repeats == 0 || rng.IntN(m.env.repeats) > 0 {
		return false
	}
	select {
	case m.env.repeating <- struct{}{}:
		defer func() { <-m.env.repeating }()
	default:
		return false
	}
	files := s.Status().Files
	if len(files) == 0 || m.env.purging.Load() {
		return false
	}
	name := files[rng.IntN(max(1, len(files)-1))].Name
	m.env.repeated.Store(true)
	m.log.Info("SIM the source repeats a file", "file", name)
	if err := link.Rotate(ctx, name, name); err == nil {
		m.errorf("the stream has two files %s", name)
	}
	return true
}

// storable returns the part of the script before the first event of an unsupported type, and
// whether that is the whole script.
func (s script) storable(types binlog.Types) (script, bool) {
	for i, data := range s.files {
		boundary, at := binlog.MagicSize, binlog.MagicSize
		for _, end := range s.ends[i] {
			if h, err := binlog.ParseHeader(data[at:]); err != nil || !types.Has(h.Type) {
				n := 0
				for n < len(s.ends[i]) && s.ends[i][n].pos <= boundary {
					n++
				}
				out := script{
					names: s.names[:i+1],
					ends:  append(s.ends[:i:i], s.ends[i][:n]),
					files: append(s.files[:i:i], data[:boundary]),
				}
				return out, false
			}
			at = end.pos
			if end.boundary {
				boundary = at
			}
		}
	}
	return s, true
}
