package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"kingbus/internal/base/formats"
	"kingbus/internal/storage/archive/store"
)

// StateWriter stores the states of one leader. Only one goroutine may use it.
type StateWriter struct {
	Archive *Archive
	Writer  Writer

	count  int      // of the uploads that it has begun
	listed bool     // whether older has had objects of earlier leaders
	older  []string // objects to remove after the next upload
	copied string   // the last State.Copy that the store has confirmed
}

// fewStates is how many older states Put removes. A bucket that refuses deletions keeps thousands a
// day, and the lease must not wait for them. Clean removes the rest.
const fewStates = 4

// Put stores a State, and removes older ones. It sets Version, Generation, Owner and Copy.
func (w *StateWriter) Put(ctx context.Context, s State) error {
	a := w.Archive
	if err := a.fence(ctx, w.Writer.Generation); err != nil {
		return err
	}
	if !w.listed {
		older, err := a.states(ctx, stateFolder, fewStates)
		if err != nil {
			return err
		}
		w.older, w.listed, w.count = older, true, w.lastCount(older)
	}
	s.Version, s.Generation = version, w.Writer.Generation
	if o := a.claimed.Load(); o != nil && o.Generation == s.Generation {
		s.Owner = *o
	}
	if err := w.keepHistories(ctx, &s); err != nil {
		return err
	}
	w.count++
	object := fmt.Sprintf("%s%010d%s.json", w.prefix(), w.count, w.Writer.unique())
	w.older = append(w.older[:min(len(w.older), fewStates)], object) // an upload that fails may still arrive
	if err := a.putState(ctx, object, s); err != nil {
		return err
	}
	var failed error
	for _, name := range slices.DeleteFunc(w.older, func(name string) bool { return name >= object }) {
		failed = errors.Join(failed, a.Store.Delete(ctx, name))
	}
	w.older = []string{object}
	return failed
}

// prefix returns how the names of this leader's states begin.
func (w *StateWriter) prefix() string {
	return fmt.Sprintf("%s%010d-%020d-", stateFolder, w.Writer.Generation, w.Writer.Term)
}

// lastCount returns the highest count among the states of an earlier StateWriter in the same term. Readers and
// Clean take the last name for the newest state.
func (w *StateWriter) lastCount(names []string) (last int) {
	for _, name := range names {
		var count int
		if _, err := fmt.Sscanf(name, w.prefix()+"%d", &count); err == nil {
			last = max(last, count)
		}
	}
	return last
}

// Forget makes the next Put store the objects again that Put stores only once.
func (w *StateWriter) Forget() { w.copied = "" }

// keepHistories stores a copy of the first State with a history or an import, and makes older releases
// refuse the archive. The copy keeps its name, so a tool that copies the archive does not miss it.
func (w *StateWriter) keepHistories(ctx context.Context, s *State) error {
	list, err := s.Histories()
	if err != nil || len(list) == 0 && s.Imported.IsEmpty() {
		return err
	}
	s.Copy = fmt.Sprintf("%s%020d.json", historyPrefix(s.Generation, list.Current()), s.Imported.Count())
	if s.Copy == w.copied {
		return nil
	}
	if err := w.Archive.RaiseMinimum(ctx, w.Writer, formats.ArchiveMinimum); err != nil {
		return err
	}
	if err := w.Archive.putState(ctx, s.Copy, *s); err != nil && !errors.Is(err, store.ErrExists) {
		return err
	}
	w.copied = s.Copy
	return nil
}

// historyPrefix returns how the names of the copies for a history begin.
func historyPrefix(generation, history int) string {
	return fmt.Sprintf("%s%010d-%010d-", historiesFolder, generation, history)
}

func (a *Archive) putState(ctx context.Context, object string, s State) error {
	text, err := encode(s)
	if err != nil {
		return err
	}
	if err := a.putObject(ctx, object, bytes.NewReader(seal(text))); err != nil {
		return fmt.Errorf("archive the state of the binlog: %w", err)
	}
	return nil
}

// cleanStates removes all states but the newest one. It gives up if the store keeps them.
func (a *Archive) cleanStates(ctx context.Context) error {
	const batch = 32
	for tried := ""; ; {
		names, err := a.states(ctx, stateFolder, batch)
		if err != nil || len(names) < 2 || names[0] == tried {
			return err
		}
		tried = names[0]
		for _, name := range names[:len(names)-1] {
			if err := a.Store.Delete(ctx, name); err != nil {
				return err
			}
		}
	}
}
