package archive

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/archive/store"
	"kingbus/internal/mysql/gtid"
)

// State is what a cluster knows about its binlog beyond the bytes of the files. It has no secrets,
// and is never encrypted. The leader stores it after each change, and regularly as its lease.
type State struct {
	Version int `json:"version"` // of this object: 1
	// Generation is that of the writer.
	Generation int `json:"generation"`
	// Owner is a copy of its object in cluster/.
	Owner Owner `json:"owner,omitzero"`
	// File is the cluster's current binlog file, and Source is the server that writes it. The archive
	// may not have File yet. It may also have later files, which the State says nothing about.
	File   string `json:"file,omitempty"`
	Source Source `json:"source"`
	// Variables are gtid_mode of the source, and kingbus's notes about the source.
	Variables map[string]string `json:"variables,omitempty"`
	// SourceNames reports that the files up to File have the names and positions of that source.
	SourceNames bool `json:"source_names"`
	// Unlogged is File.Unlogged for the files whose manifests do not say it, such as open ones.
	Unlogged gtid.Set `json:"unlogged_gtids"`
	// Imported has the GTIDs that the source has imported since the cluster began: see stream.Import.
	Imported gtid.Set `json:"imported_gtids"`
	// KeepsBackups reports that each leader of the cluster keeps the binlog that backups need.
	KeepsBackups bool `json:"keeps_backups,omitempty"`
	// Retention is the one that applies to the archive.
	Retention Retention `json:"retention,omitzero"`
	// Settings are those settings of the cluster that describe the binlog, by their keys.
	Settings map[string]json.RawMessage `json:"settings,omitempty"`
}

// Before returns all GTIDs that the cluster had before a file. An open file must come from Examine.
// Use the zero State if the archive has none.
func (s State) Before(f File) gtid.Set {
	before := f.Previous.Unpack()
	before.AddSet(f.Unlogged.Unpack())
	before.AddSet(s.Unlogged)
	return before
}

// ErrNoState is returned for an archive into which only releases before 0.4.0 have written.
var ErrNoState = errors.New("no kingbus 0.4.0 or later has written into the archive")

// stateReads is how often State lists the objects, if the leader replaces the newest one meanwhile.
const stateReads = 3

// State returns the newest State. Errors: ErrNoState, *DamagedError.
func (a *Archive) State(ctx context.Context) (State, error) {
	for try := 1; ; try++ {
		all, err := a.stateObjects(ctx)
		if err != nil {
			return State{}, err
		}
		if len(all) == 0 {
			return State{}, ErrNoState
		}
		var s State
		err = a.readJSON(ctx, all[len(all)-1], maxDescription, &s)
		if err == nil {
			return s, nil
		}
		if !errors.Is(err, store.ErrNotFound) || try == stateReads {
			return State{}, err
		}
	}
}

// stateObjects returns the objects with a State, oldest first.
func (a *Archive) stateObjects(ctx context.Context) (names []string, err error) {
	for o, err := range a.Store.List(ctx, stateFolder, "") {
		if err != nil {
			return nil, fmt.Errorf("list the archive's states: %w", ofStore(err))
		}
		if strings.HasSuffix(o.Name, ".json") {
			names = append(names, o.Name)
		}
	}
	return names, nil
}

// StateWriter stores the states of one leader. Only one goroutine may use it.
type StateWriter struct {
	Archive *Archive
	Writer  Writer

	count  int      // of the uploads that it has begun
	listed bool     // whether older has the objects of earlier leaders
	older  []string // objects to remove after the next upload
}

// Put stores a State, and removes the older ones.
func (w *StateWriter) Put(ctx context.Context, s State) error {
	a := w.Archive
	if err := a.fence(ctx, w.Writer.Generation); err != nil {
		return err
	}
	if !w.listed {
		older, err := a.stateObjects(ctx)
		if err != nil {
			return err
		}
		w.older, w.listed = older, true
	}
	s.Version, s.Generation = version, w.Writer.Generation
	if o := a.claimed.Load(); o != nil && o.Generation == s.Generation {
		s.Owner = *o
	}
	text, err := encode(s)
	if err != nil {
		return err
	}
	w.count++
	object := fmt.Sprintf("%s%010d-%020d-%010d%s.json", stateFolder, w.Writer.Generation, w.Writer.Term, w.count,
		w.Writer.unique())
	w.older = append(w.older, object) // an upload that fails may still arrive
	if err := a.putObject(ctx, object, bytes.NewReader(seal(text))); err != nil {
		return fmt.Errorf("archive the state of the binlog: %w", err)
	}
	w.older = slices.DeleteFunc(w.older, func(name string) bool { return name >= object })
	for _, name := range w.older {
		err = errors.Join(err, a.Store.Delete(ctx, name))
	}
	w.older = []string{object}
	return err
}
