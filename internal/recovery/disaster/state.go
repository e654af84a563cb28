package disaster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"strconv"
	"strings"

	"kingbus/internal/health"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/journal"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/settings/notifying"
	"kingbus/internal/settings/password"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/upload"
	"kingbus/internal/storage/history"
	"kingbus/internal/storage/late"
	"kingbus/internal/storage/stream"
)

// historiesUpTo returns the histories up to that of the last archived file, and drops later ones from
// the state. The new cluster continues in that history.
func historiesUpTo(found *Archived, last string) (history.List, error) {
	list, err := found.State.Histories()
	if err != nil || list.Of(last) == list.Current() {
		return list, err
	}
	list = list.UpTo(list.Of(last))
	settings := maps.Clone(found.State.Settings)
	settings[history.Key] = meta.Encode(list)
	// The rest of the state is of a later history.
	found.State = archive.State{File: found.State.File, Settings: settings, Nodes: found.State.Nodes}
	return list, nil
}

// addUnlogged completes the unlogged GTIDs of a state that is older than the files, or missing. files and
// base are those of the last history.
func addUnlogged(found *Archived, files []archive.File, base gtid.Set) {
	state := &found.State
	state.Unlogged = state.Unlogged.Clone()
	if number(files[len(files)-1].Name) <= number(state.File) || base.IsMaria() {
		return
	}
	state.Unlogged.AddSet(base)
	state.Unlogged.AddSet(files[0].Unlogged.Unpack())
}

// addEarlier makes State.Before right for each of found.Files. MySQL can leave an XA COMMIT that races with a
// rotation out of the next PREVIOUS_GTIDS. older are the other files of the history.
func addEarlier(found *Archived, older []archive.File) {
	var earlier gtid.Set
	for _, f := range older {
		earlier.AddSet(f.Added)
	}
	for i, f := range found.Files {
		if lacks := earlier.Subtract(f.Previous.Unpack()); !lacks.IsEmpty() && !lacks.IsMaria() {
			lacks.AddSet(f.Unlogged.Unpack())
			found.Files[i].Unlogged = archive.Pack(lacks)
		}
		earlier.AddSet(f.Added)
		// The state has such a GTID once its file has left the disks, but it is not before that file.
		found.State.Unlogged = found.State.Unlogged.Subtract(f.Added)
	}
}

// readState completes found with what the lost cluster knew beyond its files.
func (r *Recovery) readState(ctx context.Context, found *Archived) (err error) {
	if err := checkUnlogged(r.Unlogged, found.Executed); err != nil {
		return err
	}
	state := &found.State
	state.Unlogged.AddSet(r.Unlogged)
	found.Executed.AddSet(state.Before(found.Files[0]))

	// The state says nothing about later files and generations: a leader before 0.4.0 may have stored them.
	last := found.Files[len(found.Files)-1]
	covers := state.File != "" && number(last.Name) <= number(state.File) && last.Generation <= state.Generation
	sourceNames := covers && state.SourceNames
	for i := range found.Files {
		if f := &found.Files[i]; f.Open && covers && (sourceNames || f.Name == state.File) {
			f.Source.UUID = state.Source.UUID
		}
	}
	if !sourceNames && found.End.File != state.File {
		state.Variables, state.ClockAhead = nil, 0 // of another source
	}
	if found.gtids, err = r.hasGTIDs(ctx, found.Files); err != nil {
		return err
	}
	found.gtids = found.gtids || state.Variables["gtid_mode"] == "ON"
	if r.SourceLost && !found.gtids {
		return errors.New("the binlog has no GTIDs, so no other server can take the place of the source. Recover " +
			"without a new source to read the binlog, and then follow the new source with `" + history.Command + "`")
	}
	found.SourceNames = !r.SourceLost && (sourceNames || !covers && !found.gtids)
	return nil
}

// checkUnlogged refuses GTIDs that may be those of transactions after the end of the archive. The new
// cluster would never ask the source for them.
func checkUnlogged(given, executed gtid.Set) error {
	if given.IsMaria() || executed.IsMaria() && !given.IsEmpty() {
		return errors.New("only MySQL has unlogged GTIDs")
	}
	for _, sid := range given.SIDs() {
		if last, has := given.Last(sid), executed.Last(sid); has.GNO > 0 && last.GNO > has.GNO {
			return fmt.Errorf("%s is not an unlogged GTID: it follows %s, the last one in the archive. Give only the "+
				"GTIDs of the backup from which the source was set up", last, has)
		}
	}
	return nil
}

// ownFiles returns the value of stream.OwnFilesKey for the new cluster. An earlier recovery may have
// begun a cluster that has used its own numbers, and archived nothing.
func (from Archived) ownFiles() uint32 {
	used := max(number(from.End.File), number(from.State.File), uint64(from.Owner.OwnFiles),
		uint64(stream.OwnFiles(meta.Settings{Values: from.State.Settings})))
	return uint32(min(used+stream.SkippedFiles, math.MaxInt32))
}

// settings returns the settings of the new cluster.
func (from Archived) settings() map[string]json.RawMessage {
	values := map[string]json.RawMessage{}
	maps.Copy(values, journal.Without(from.Settings.Values)) // a leader before 0.4.0 archives the events, too
	notifying.Pause(values)
	password.RecoverBackup(values, health.BackupUser)
	maps.Copy(values, from.State.Settings)
	late.Cut(values, from.End)
	delete(values, upload.Key) // the new cluster finds out what the archive has
	values[stream.OwnFilesKey] = meta.Encode(from.OwnFiles)
	return values
}

// sourceOf returns the source that wrote a file.
func (from Archived) sourceOf(f archive.File) stream.Source {
	src := stream.Source{
		UUID: f.Source.UUID, ServerID: f.Source.ServerID, Version: f.Source.Version, Variables: map[string]string{},
		Purged: from.State.Before(f),
	}
	maria := binlog.IsMariaDB(src.Version)
	if f.Open && src.UUID == "" && !maria {
		src.Version = "" // with a version and no UUID, the same MySQL would count as another server
	}
	if from.gtids && !maria {
		src.Variables["gtid_mode"] = "ON"
	}
	if maria { // a replica stops unless its source has this variable, and ignores the value
		src.Variables["gtid_domain_id"] = "0"
	}
	return src
}

// number returns the number in the name of a binlog file, or 0 if it has none.
func number(name string) uint64 {
	n, _ := strconv.ParseUint(name[strings.LastIndexByte(name, '.')+1:], 10, 32)
	return n
}
