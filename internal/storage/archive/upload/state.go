package upload

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/stream"
)

// publicSettings returns the keys of the settings that archive.State has. They describe the binlog,
// so a recovery needs them even without a key. They must not contain secrets.
func publicSettings() []string {
	return []string{
		history.Key,
		history.RewoundKey,
		stream.ImportsKey,
		stream.GapsKey,
		stream.OwnFilesKey,
		formats.UnsyncedKey, // a backup asks no node
		formats.ServerSettingsKey,
		formats.PartialKey,
		formats.FilteredKey,
		formats.RelaxedKey,
		formats.HiddenKey,
		formats.DifferencesKey,
		formats.NeedsKey,
		formats.StopsKey,
		formats.LateKey,
		formats.LateReadKey,
		formats.DriftsKey,
		formats.DistrustKey,
		formats.LoopbackKey,
		formats.UnloggedPasswordsKey,
		formats.PermissionsKey,
	}
}

// publicVariables are the variables of the source that archive.State has. A recovered cluster and its clients
// read them before the source is reached, and would take a missing one for its default.
var publicVariables = []string{
	"gtid_mode", "lower_case_table_names", "log_slave_updates", "binlog_format", "binlog_row_image",
	"binlog_row_metadata", "character_set_server", "collation_server", "sql_mode", "time_zone", "system_time_zone",
	"show_gipk_in_create_table_and_information_schema",
}

// stateTask is the memory of storeState.
type stateTask struct {
	busy   chan struct{} // has a value during storeState
	writer archive.StateWriter
	text   string    // of the state that it has stored last
	at     time.Time // when that upload began
	// ends are archive.State.Ends as it has stored them. seen are those that it has seen since seenAt.
	ends, seen []binlog.Position
	seenAt     time.Time
	// Other tasks also use these three.
	covered  atomic.Pointer[string] // the stream's file at the last upload
	removing atomic.Bool            // retention removes files now
	lost     atomic.Bool            // the archive has lost objects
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
	t.findUnlogged(st)
	state.Unlogged = t.state.unlogged
	state.Format, state.Oldest = st.Node.Format, t.oldestKept()
	state.BackupOverdue, state.Final = t.Overdue(), t.isFinal(st)
	if t.Servers != nil {
		state.Servers = t.Servers()
	}
	if t.Addresses != nil {
		state.Nodes = t.Addresses()
	}
	text := string(meta.Encode(state))
	if state.Ends = t.archivedEnds(st); !slices.Equal(state.Ends, t.state.seen) {
		t.state.seen, t.state.seenAt = state.Ends, now
	}
	if t.state.lost.Swap(false) {
		t.state.text = ""
		t.state.writer.Forget()
	}
	// A state after each part would double the requests for a busy source.
	settled := !slices.Equal(state.Ends, t.state.ends) && now.Sub(t.state.seenAt) >= t.Lag/2+2*poll
	if text == t.state.text && !settled && now.Sub(t.state.at) < archive.LeaseRenewal {
		return nil
	}
	state.Complete = t.completeUntil(st, state.Ends)
	state.Ends = t.archivedEnds(st) // they must not be older than that time
	if err := t.Archive.RaiseMinimum(ctx, t.writer, state.Format); err != nil {
		return err
	}
	if err := t.state.writer.Put(ctx, state); err != nil {
		return err
	}
	t.state.text, t.state.ends, t.state.at = text, state.Ends, now
	t.state.covered.Store(&state.File)
	t.final.Store(state.Final)
	return nil
}

// isFinal returns archive.State.Final. The archive must have the binlog up to its end.
func (t *term) isFinal(st stream.Status) bool {
	if t.Left == nil || !t.Left() || !t.listed.Load() {
		return false
	}
	now, ends := t.Status(), t.archivedEnds(st)
	return now.BehindBytes == 0 && now.showsGaps(ends)
}

// showsGaps reports whether a reader of the archive up to ends sees all its gaps. It cannot see a gap until the
// archive has the file after it.
func (s Status) showsGaps(ends []binlog.Position) bool {
	n := len(s.Missing)
	return len(ends) > 0 && (n == 0 || !(binlog.Position{File: s.Missing[n-1].Before}).After(ends[len(ends)-1]))
}

// storeStateFor stores the state before the first object of a file. A reader would otherwise lack the
// unlogged GTIDs, or the history of the file.
func (t *term) storeStateFor(ctx context.Context, file string) error {
	last := t.state.covered.Load()
	if last != nil && *last != "" && !(binlog.Position{File: file}).After(binlog.Position{File: *last}) {
		return nil
	}
	return t.storeState(ctx)
}

// commitMargin covers the rounding of the source's clock, and commits that have their time but were not sent yet.
const commitMargin = 2 * time.Second

// completeUntil returns archive.State.Complete. The archive has reached ends before the call.
func (t *term) completeUntil(st stream.Status, ends []binlog.Position) time.Time {
	now := t.Status()
	if now.Newest.IsZero() || !t.listed.Load() || !now.showsGaps(ends) {
		return time.Time{}
	}
	complete := now.Newest.Add(time.Duration(min(0, st.Source.ClockAhead))*time.Second - commitMargin)
	if t.CurrentUntil != nil {
		return t.CurrentUntil(complete)
	}
	return complete
}

// archivedEnds returns archive.State.Ends.
func (u *Uploader) archivedEnds(st stream.Status) (ends []binlog.Position) {
	head, open := u.Archive.Split()
	for _, f := range slices.Concat(head[max(0, len(head)-1):], open) {
		if f.Generation == u.owner.Load().Generation && !st.Empty() {
			ends = append(ends, binlog.Position{File: f.Name, Pos: f.Size})
		}
	}
	return ends
}

// oldestKept returns archive.State.Oldest.
func (t *term) oldestKept() string {
	if t.state.removing.Load() || !t.listed.Load() {
		return ""
	}
	head, _ := t.Archive.Split()
	first := slices.IndexFunc(head, func(f archive.File) bool { return !f.Open })
	if first < 0 {
		return ""
	}
	return head[first].Name
}

// announceRemoval stores a state that promises no oldest file. Call done after the removal.
func (t *term) announceRemoval(ctx context.Context, expired []archive.File) (done func()) {
	if len(expired) > 0 {
		t.state.removing.Store(true)
		_ = t.storeState(ctx) // a full store needs the removal first, and taskState reports the error
	}
	return func() { t.state.removing.Store(false) }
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
		state.Source = sourceOf(st)
	}
	state.ClockAhead = st.Source.ClockAhead
	for name, value := range st.Source.Variables {
		if slices.Contains(publicVariables, name) || strings.HasPrefix(name, stream.NotePrefix) {
			state.Variables[name] = value
		}
	}
	public := publicSettings()
	for key, value := range settings.Values {
		if slices.Contains(public, key) || strings.HasPrefix(key, formats.EndedRecordPrefix) {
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
