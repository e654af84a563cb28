package stream

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/hook"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/raftlog/cluster"
)

// machine implements cluster.StateMachine for the stream.
type machine struct{ s *Stream }

var _ cluster.StateMachine = machine{}

func (m machine) Restore(index uint64, encoded []byte, segments []uint64) error {
	s := m.s
	if err := s.restore(index, encoded, segments); err != nil {
		return err
	}
	s.passSettings()
	return nil
}

func (s *Stream) restore(index uint64, encoded []byte, segments []uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index.blocks, s.index.bytes, s.purged = nil, 0, nil // restore may run a second time, after a first try failed
	s.tail.clear()
	s.last = lastEnd{}
	st, err := s.decodeState(encoded)
	if err != nil {
		return err
	}
	s.state = st
	s.settingsChanged.Notify()
	return s.loadIndex(index, segments)
}

// decodeState returns the state in a checkpoint or snapshot, ready to apply further entries. An
// empty checkpoint is that of a new log.
func (s *Stream) decodeState(encoded []byte) (*state, error) {
	st := &state{}
	if len(encoded) > 0 {
		var err error
		if st, err = decodeState(encoded); err != nil {
			return nil, err
		}
	}
	st.types = s.cfg.typesOf(0)
	return st, nil
}

func (m machine) Apply(entries []cluster.Entry) error {
	s := m.s
	for len(entries) > 0 {
		done, err := s.apply(entries)
		if err != nil {
			return err
		}
		s.callTransactionHooks()
		if done.moved && done.source.File != "" { // otherwise, an empty stream was restarted
			for _, o := range s.cfg.Hooks.Storage {
				o.AfterSync(done.source)
			}
		}
		if done.settings {
			s.passSettings()
		}
		entries = entries[done.entries:]
	}
	return nil
}

// folded is the result of one call of apply.
type folded struct {
	entries  int             // number of applied entries
	moved    bool            // there is a new boundary
	source   binlog.Position // the last boundary in the source's binlog
	settings bool            // the settings may have changed
}

// passSettings passes the current settings to Config.ApplySettings.
func (s *Stream) passSettings() {
	if s.cfg.ApplySettings != nil {
		s.cfg.ApplySettings(s.Settings())
	}
}

// apply applies entries to the state. It stops after an entry that changes the settings, so that
// Config.ApplySettings is called before the next entry.
func (s *Stream) apply(entries []cluster.Entry) (done folded, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last.at.File == "" {
		s.last.at, _ = s.state.coordinates()
	}
	epoch, imports := s.state.epoch, s.state.settings.Values[ImportsKey]
	for _, entry := range entries {
		if done.settings {
			break
		}
		done.entries++
		s.tail.add(entry)
		if entry.Payload == nil {
			continue
		}
		e, err := s.state.apply(entry.Index, entry.Payload)
		if err != nil {
			return folded{}, err
		}
		s.applied(entry, e)
		s.noteEnded(entry.Index, e)
		s.noteLast(entry.Index, e)
		done.moved = done.moved || e.moved
		done.settings = e.changed != 0
	}
	if epoch != s.state.epoch {
		s.linkStarted.Notify()
	}
	// A new link can change Status.Imported, too.
	imported := !bytes.Equal(imports, s.state.settings.Values[ImportsKey]) || imports != nil && epoch != s.state.epoch
	if done.moved || imported {
		s.changed.Notify()
	}
	_, at := s.state.coordinates()
	done.source = at
	return done, nil
}

// transactionEnd is the end of one or more transactions, for the hooks.
type transactionEnd struct {
	hook.Commit
	rollback *hook.Rollback // set if the transaction was dropped instead
}

// noteEnded collects what callTransactionHooks passes to the hooks. The hooks must not be called
// under the lock.
func (s *Stream) noteEnded(index uint64, e effect) {
	if len(s.cfg.Hooks.Transaction) == 0 {
		return
	}
	if e.aborted {
		s.ends = append(s.ends, transactionEnd{rollback: &hook.Rollback{Source: e.began}})
	}
	if e.count > 0 {
		// The transaction's own end, not the entry's: a ROTATE or STOP event may follow it.
		at, source := s.state.coordinates()
		s.ends = append(s.ends, transactionEnd{Commit: hook.Commit{
			Entry:  index,
			Count:  e.count,
			GTIDs:  slices.Clone(e.ended),
			Epoch:  s.state.epoch,
			At:     binlog.Position{File: at.File, Pos: e.endPos},
			Source: binlog.Position{File: source.File, Pos: e.endSource},
			Replay: s.node == nil,
		}})
	}
}

func (s *Stream) callTransactionHooks() {
	for _, end := range s.ends {
		for _, o := range s.cfg.Hooks.Transaction {
			if end.rollback != nil {
				o.AfterRollback(*end.rollback)
			} else {
				o.AfterCommit(end.Commit)
			}
		}
	}
	clear(s.ends)
	s.ends = s.ends[:0]
}

// applied updates everything of this node that depends on an entry, except the state.
func (s *Stream) applied(entry cluster.Entry, e effect) {
	if e.void {
		if e.err != nil && !errors.Is(e.err, ErrHistoryOutdated) {
			at, _ := s.state.coordinates()
			s.log.Error("every node refused an entry of the log; the link restarts",
				"entry", entry.Index, "file", at.File, "pos", at.Pos, "error", e.err)
		}
		if s.link != nil && s.link.epoch == e.epoch {
			s.link.lose(fmt.Errorf("%w: entry %d does not continue the stream", ErrLinkLost, entry.Index))
		}
	} else {
		s.index.note(entry.Index, entry.At, len(entry.Payload), e)
	}
	if s.link != nil && s.link.epoch != s.state.epoch {
		s.link.lose(fmt.Errorf("%w: another link has started", ErrLinkLost))
		s.link = nil
	}
	if e.purgedTo != 0 {
		s.purge(e.purgedTo, entry.Index)
	}
	if e.changed != 0 {
		s.settingsChanged.Notify()
	}
	if done := s.waiters[e.request]; e.request != 0 && done != nil {
		delete(s.waiters, e.request)
		err := e.err
		if err == nil && e.void {
			err = errVoid
		}
		index := entry.Index
		if e.changed != 0 {
			index = e.changed
		}
		done <- applied{index: index, err: err}
	}
}

// purge drops the log before the index first. Index files are removed only after their segments:
// until then, a restart may load a state from before the purge.
func (s *Stream) purge(first, at uint64) {
	s.purged = append(s.purged, s.index.drop(first)...)
	if s.node != nil { // nil during a replay: Open calls Release after it
		s.node.Release(first, at)
	}
}

// Check implements cluster.StateMachine.
func (m machine) Check() func(index uint64, payload []byte) error {
	var w Walker
	return func(index uint64, payload []byte) error {
		_, err := w.Entry(index, payload)
		return err
	}
}

// Checkpoint writes the index files first, because a start with this checkpoint relies on them. It
// writes without holding the lock: only the calling goroutine changes the data that it reads.
func (m machine) Checkpoint(segment, first uint64) ([]byte, error) {
	s := m.s
	s.mu.Lock()
	s.index.block(segment) // a segment without any point has an index file, too
	s.mu.Unlock()
	for _, b := range s.index.blocks {
		if !b.saved && !b.lost {
			if err := s.saveBlock(b); err != nil {
				return nil, err
			}
			b.saved = true
		}
	}
	for len(s.purged) > 0 && s.purged[0] < first {
		if err := s.cfg.FS.Remove(s.blockName(s.purged[0])); err != nil {
			s.log.Debug("remove an index file", "segment", s.purged[0], "error", err) // or never written
		}
		s.purged = s.purged[1:]
	}
	return s.state.encode()
}
