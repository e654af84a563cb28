package upload

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"kingbus/internal/archive"
	"kingbus/internal/formats"
	"kingbus/internal/history"
	"kingbus/internal/meta"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/stream"
)

// publicSettings returns the keys of the settings that archive.State has. They describe the binlog,
// so a recovery needs them even without a key. They must not contain secrets.
func publicSettings() []string {
	return []string{
		history.Key,
		history.RewoundKey,
		stream.ImportsKey,
		stream.OwnFilesKey,
	}
}

// stateTask is the memory of storeState.
type stateTask struct {
	busy   chan struct{} // has a value during storeState
	writer archive.StateWriter
	text   string    // of the state that it has stored last
	at     time.Time // when that upload began
	// unlogged is archive.File.Unlogged of the file.
	file     string
	unlogged gtid.Set
}

// storeState stores the state of the binlog after a change, and when the lease must be renewed.
func (t *term) storeState(ctx context.Context) error {
	select {
	case t.state.busy <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-t.state.busy }()
	now, st := time.Now(), t.Stream.Status()
	state := stateOf(st, t.Stream.Settings())
	state.KeepsBackups = st.Node.Format >= formats.Backups
	t.findUnlogged(st)
	state.Unlogged = t.state.unlogged
	text := string(meta.Encode(state))
	if text == t.state.text && now.Sub(t.state.at) < archive.LeaseRenewal {
		return nil
	}
	if err := t.state.writer.Put(ctx, state); err != nil {
		return err
	}
	t.state.text, t.state.at = text, now
	return nil
}

// storeFirstState stores the state before a part, if the archive has no manifest yet. A recovery would
// otherwise lack the unlogged GTIDs.
func (t *term) storeFirstState(ctx context.Context) error {
	if files := t.Archive.Files(); len(files) > 0 && !files[0].Open {
		return nil
	}
	return t.storeState(ctx)
}

// stateOf returns the state without Unlogged.
func stateOf(st stream.Status, settings meta.Settings) archive.State {
	if st.Empty() { // another source may still replace this one, and its files
		st = stream.Status{}
	}
	state := archive.State{
		File: st.End.File, SourceNames: st.SourceEnd.File != "" && !st.Renumbered(), Imported: st.Imported,
		Variables: map[string]string{}, Settings: map[string]json.RawMessage{}, Retention: limitsIn(settings).Applied,
	}
	if st.SourceEnd.File != "" { // otherwise, the source has not written the current file
		state.Source = archive.Source{UUID: st.Source.UUID, ServerID: st.Source.ServerID, Version: st.Source.Version}
	}
	for name, value := range st.Source.Variables {
		if name == "gtid_mode" || strings.HasPrefix(name, stream.NotePrefix) {
			state.Variables[name] = value
		}
	}
	for _, key := range publicSettings() {
		if value, ok := settings.Values[key]; ok {
			state.Settings[key] = value
		}
	}
	return state
}

// findUnlogged finds the unlogged GTIDs of the oldest file that the archive lacks as a whole. If
// that file has no readable PREVIOUS_GTIDS event, it takes the next one.
func (t *term) findUnlogged(st stream.Status) {
	if st.Purged.IsEmpty() || st.Purged.IsMaria() {
		t.state.file, t.state.unlogged = "", gtid.Set{}
		return
	}
	for _, f := range st.Files[max(0, st.Files.From(Unarchived(t.Stream.Settings()))):] {
		if st.Histories.Of(f.Name) != st.Histories.Current() {
			t.state.file, t.state.unlogged = "", gtid.Set{}
			continue
		}
		if f.Name == t.state.file {
			return
		}
		previous, found := t.previous(f.Name)
		if found {
			t.state.file, t.state.unlogged = f.Name, unlogged(st.Purged, previous)
			return
		}
	}
}

// previous returns the set in the PREVIOUS_GTIDS event of a file. It returns false if there is none,
// or if it cannot be read. The upload of the file reports such an error.
func (t *term) previous(file string) (gtid.Set, bool) {
	r, err := t.Stream.SeekPosition(file, binlog.MagicSize)
	if err != nil {
		return gtid.Set{}, false
	}
	defer func() { _ = r.Close() }() // always nil
	r.Yield()
	format, event, err := r.Head()
	if err != nil || event == nil {
		return gtid.Set{}, false
	}
	description, err := binlog.ParseFormatDescription(format)
	if err != nil {
		return gtid.Set{}, false
	}
	set, err := binlog.ParsePreviousGTIDs(event, description.Checksum)
	return set, err == nil
}

// unlogged returns archive.File.Unlogged for a file with a PREVIOUS_GTIDS set. purged is the stream's
// set from a time at which it had the file.
func unlogged(purged, previous gtid.Set) gtid.Set {
	if purged.IsMaria() { // a GTID_LIST event leaves nothing out
		return gtid.Set{}
	}
	return purged.Subtract(previous)
}
