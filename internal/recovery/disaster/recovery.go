// Package disaster begins a new cluster from the archive, after all nodes were lost. It implements
// `kingbus recover --from-archive`.
//
// Look reads the archive, and changes nothing. Begin waits until the lease of the lost cluster has
// ended. It builds a node with the newest binlog files and the settings in a subdirectory of an empty
// data directory. Then it claims the archive, so that the lost cluster cannot write there any more,
// and moves the node into place.
//
// A cluster that is recovered from a data directory replaces the archive from its own end on. Compare
// finds out what that would remove.
package disaster

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/raftlog/datakey"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/raftlog/vfs"
	"kingbus/internal/replication/source"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/stream"
)

// newest is how much of the binlog a recovered node gets, in bytes. Older files stay in the
// archive, from which replicas can read them.
const newest = 1 << 30

// Recovery is what begins a new cluster after all nodes were lost.
type Recovery struct {
	Archive *archive.Archive
	Dir     string // the new data folder, empty or missing
	FS      vfs.FS // of the stream in Dir; the operating system's if nil
	// DataKey encrypts that folder. It may be empty.
	DataKey datakey.Identities
	// Unlogged has GTIDs that the operator adds to those of the archive: see archive.File.Unlogged.
	Unlogged gtid.Set
	// SourceLost means that another server will take the place of the source.
	SourceLost bool
	// TakeOver allows a recovery while another cluster may still write into the archive.
	TakeOver bool
	// Waiting is called before Begin waits for the lease, with the time that this takes. It may be nil.
	Waiting func(time.Duration)
	// Claiming is called when the new node is complete, before Begin changes the archive. It may be nil.
	Claiming func(context.Context) error
	// Progress is called with the bytes that were loaded, and their total.
	Progress func(done, all uint64)
	Log      *slog.Logger
}

// Archived is what the archive has for a new cluster.
type Archived struct {
	Owner archive.Owner
	// Files are the newest binlog files. The new node gets them.
	Files []archive.File
	// Oldest is the oldest file in the archive.
	Oldest string
	// End is where the archive ends. What the lost nodes got after that is missing.
	End binlog.Position
	// Written is the time of the newest event, and Executed has the transactions before End.
	Written  time.Time
	Executed gtid.Set
	// Settings are those of the cluster. They are missing if NoSettings says why.
	Settings   meta.Settings
	NoSettings error
	// Nodes is archive.Saved.Nodes.
	Nodes map[string]string
	// Damaged has the files whose descriptions are damaged. Only the newest are among the Files.
	Damaged []archive.Damage
	// Lacks and Doubt are those of archive.Audit.
	Lacks []archive.Lack
	Doubt string
	// State is what the lost cluster knew beyond its files. It is old or missing if NoState says why.
	State   archive.State
	NoState error
	// SourceNames reports that the new cluster asks the source for End, and so gets the same files as
	// the lost one. Otherwise it asks by GTID, and numbers its files from OwnFiles on.
	SourceNames bool
	OwnFiles    uint32
	// Activity is what a cluster had written last.
	Activity archive.Activity

	looked time.Time // when Activity was listed
	gtids  bool      // the newest transactions have GTIDs
}

// Look reads what the archive has. It changes nothing.
func (r *Recovery) Look(ctx context.Context) (found Archived, err error) {
	activity, err := r.Archive.Activity(ctx)
	if err != nil {
		return found, err
	}
	looked := time.Now()
	audit, err := r.Archive.Audit(ctx)
	if err = cmp.Or(err, audit.NoOwner); err != nil {
		return found, err
	}
	if found, err = r.lookAtFiles(ctx, audit); err != nil {
		return found, err
	}
	found.Activity, found.looked = activity, looked
	saved, err := r.Archive.Saved(ctx)
	found.Settings, found.Nodes, found.NoSettings = saved.Settings, saved.Nodes, err
	if found.NoSettings != nil && !errors.Is(found.NoSettings, archive.ErrNoSettings) &&
		!errors.Is(found.NoSettings, archive.ErrNoIdentity) {
		return found, found.NoSettings
	}
	return found, nil
}

// lookAtFiles is Look after the listing, without the settings and the activity.
func (r *Recovery) lookAtFiles(ctx context.Context, audit archive.Audit) (found Archived, err error) {
	if l, lacks := audit.First(archive.LacksHistory); lacks {
		return found, fmt.Errorf("the archive is incomplete: %s. Copy these directories again. Otherwise, move the "+
			"objects of %s and of all older files out of the archive, to recover without them", l.Text, l.File)
	}
	found.Owner, found.Damaged, found.Lacks, found.Doubt = audit.Owner, r.Archive.Damaged(), audit.Lacks, audit.Doubt
	found.State, found.NoState = audit.State, audit.NoState
	all, err := r.files(ctx)
	if err != nil {
		return found, err
	}
	if len(all) == 0 {
		return found, ErrNoFiles
	}
	found.Oldest = all[0].Name
	histories, err := historiesUpTo(&found, all[len(all)-1].Name)
	if err != nil {
		return found, err
	}
	all = all[sort.Search(len(all), func(i int) bool { return histories.Of(all[i].Name) == histories.Current() }):]
	addUnlogged(&found, all, histories.Get(histories.Current()).Base)
	first, size := len(all)-1, all[len(all)-1].Size
	for ; first > 0 && continues(all[first-1], all[first]) && !audit.LacksContentsOf(all[first-1].Name); first-- {
		if size += all[first-1].Size; size > newest && !all[first].Open {
			break
		}
	}
	if found.Files, err = r.examine(ctx, all[first:]); err != nil {
		return found, err
	}
	addEarlier(&found, all[:len(all)-len(found.Files)])
	for _, f := range found.Files { // the last one may have no event
		found.Written = cmp.Or(f.Written, found.Written)
		found.Executed.AddSet(f.Previous.Unpack())
		found.Executed.AddSet(f.Added)
	}
	last := all[len(all)-1]
	found.End = binlog.Position{File: last.Name, Pos: last.Size}
	if err := r.readState(ctx, &found); err != nil {
		return found, err
	}
	found.OwnFiles = found.ownFiles()
	return found, nil
}

// files returns the files of the archive. It salvages the newest ones if their descriptions are
// damaged, because the new cluster replaces everything after its own end.
func (r *Recovery) files(ctx context.Context) ([]archive.File, error) {
	all := slices.Clone(r.Archive.Files())
	for _, d := range r.Archive.DamagedEnd() {
		f, err := r.Archive.Salvage(ctx, d)
		if archive.IsStoreError(err) || errors.Is(err, archive.ErrNoIdentity) {
			return nil, err
		}
		if err != nil {
			return nil, fmt.Errorf("%w. It describes the end of the binlog, and the contents cannot be used without "+
				"it: %w. Copy the objects back from a backup of the store, or move them out of the archive to "+
				"recover without %s", d.Err, err, d.Name)
		}
		all = append(all, f)
	}
	return all, nil
}

// continues reports whether two files may have nothing missing between them. Whole files are stored in
// their order, so an open file before a whole one may have lost its end. An open file does not name
// the next one, so examine has to check it.
func continues(a, b archive.File) bool {
	if a.Open {
		return b.Open
	}
	return a.Following() == b.Name
}

// examine reads the open files, which have no description. It returns the files after the last one
// whose end may be missing: the nodes may have removed a file before the archive had all its parts.
func (r *Recovery) examine(ctx context.Context, files []archive.File) ([]archive.File, error) {
	files = slices.Clone(files)
	first, complete := 0, true
	for i, f := range files {
		if !f.Open {
			continue
		}
		f, closed, err := r.Archive.Examine(ctx, f)
		if err != nil {
			return nil, err
		}
		if i > 0 && (!complete || files[i-1].Following() != f.Name) && !hasAllBefore(files[i-1], f) {
			first = i
		}
		files[i], complete = f, closed
	}
	return files[first:], nil
}

// hasAllBefore reports whether the GTIDs show that a has all transactions before b. A file has no
// last event after a crash or a change of the source.
func hasAllBefore(a, b archive.File) bool {
	return !b.Previous.IsEmpty() && b.Previous.Unpack().Subtract(a.Previous.Unpack()).Subtract(a.Added).IsEmpty()
}

// half is the folder in the data folder that has the new node until it is complete.
const half = "recovering"

// Begun is a new cluster.
type Begun struct {
	ClusterID uint64
	// End is where its binlog ends, and Written is the time of the newest event.
	End     binlog.Position
	Written time.Time
}

// Begin creates the data folder of a cluster of one node. The cluster has the identity of the lost one
// for replicas, but an id of its own. It becomes the owner of the archive.
func (r *Recovery) Begin(ctx context.Context, from Archived) (b Begun, err error) {
	dir := filepath.Join(r.Dir, half)
	if err := os.RemoveAll(dir); err != nil { // left by an interrupted recovery
		return b, err
	}
	if err := CheckEmpty(r.Dir); err != nil {
		return b, err
	}
	if err := r.awaitStop(ctx, from); err != nil {
		return b, fmt.Errorf("nothing was changed: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}()
	if b, err = r.fill(ctx, dir, from); err != nil {
		return b, fmt.Errorf("nothing was changed: %w", err)
	}
	if err := r.checkSilent(ctx, from); err != nil {
		return b, fmt.Errorf("nothing was changed: %w", err)
	}
	if r.Claiming != nil {
		if err := r.Claiming(ctx); err != nil {
			return b, err
		}
	}
	o := from.Owner
	o.ClusterID, o.Began, o.Fork, o.OwnFiles = b.ClusterID, time.Now().UTC(), b.End, from.OwnFiles
	if _, err := r.Archive.Claim(ctx, o); err != nil {
		return b, err
	}
	return b, moveUp(dir, r.Dir)
}

// CheckEmpty returns an error if a folder has files. It may be missing.
func CheckEmpty(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		if e.Name() != half && e.Name() != "lost+found" {
			return fmt.Errorf("%s is not empty: it has %s. A recovery from the archive needs an "+
				"empty data directory", dir,
				e.Name())
		}
	}
	return nil
}

// moveUp moves the files of a new node to its data folder. The file node comes last: without it, a
// node refuses a folder that has a log.
func moveUp(from, to string) error {
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	const last = "node"
	names := []string{}
	for _, e := range entries {
		if e.Name() != last {
			names = append(names, e.Name())
		}
	}
	for _, name := range append(names, last) {
		if err := os.Rename(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	return os.Remove(from)
}

// fill creates a node with the binlog and the settings.
func (r *Recovery) fill(ctx context.Context, dir string, from Archived) (b Begun, err error) {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return b, err
	}
	s, err := stream.Open(stream.Config{
		FS: r.FS, Dir: dir, Log: r.Log, Cluster: cluster.Config{DataKey: r.DataKey},
		Identity: stream.Identity{ServerID: from.Owner.ServerID, ServerUUID: from.Owner.ServerUUID},
	})
	if err != nil {
		return b, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if _, err := s.Lead(ctx); err != nil {
		return b, err
	}
	if err := r.load(ctx, s, from); err != nil {
		return b, err
	}
	if err := s.CatchUp(ctx); err != nil {
		return b, err
	}
	values := from.settings()
	values[stream.RecoveredKey] = meta.Encode(s.Status().Executed)
	if err := s.ChangeSettings(meta.Verbatim(ctx), s.Settings().Revision, values); err != nil {
		return b, err
	}
	if err := s.CatchUp(ctx); err != nil {
		return b, err
	}
	st := s.Status()
	return Begun{st.Node.ClusterID, st.End, time.Unix(int64(st.LastEventTime), 0).UTC()}, nil
}

// load appends the files to an empty stream, as if it had followed their sources.
func (r *Recovery) load(ctx context.Context, s *stream.Stream, from Archived) error {
	var all, done uint64
	for _, f := range from.Files {
		all += f.Size
	}
	var link *stream.Link
	var last archive.Source
	var src stream.Source
	for _, f := range from.Files {
		if link == nil || f.Source != last && (!f.Open || f.Source.UUID != "") { // parts do not name their source
			var err error
			if link != nil { // another source could replace the first one until its events are applied
				if _, err = s.StartLink(ctx, src); err != nil {
					return err
				}
			}
			last, src = f.Source, from.sourceOf(f)
			if link, err = s.StartLink(ctx, src); err != nil {
				return err
			}
		}
		body, _, err := r.Archive.Read(ctx, f, 0)
		if err != nil {
			return err
		}
		read := &checked{from: body, sum: sha256.New(), add: func(n int) {
			done += uint64(n)
			r.Progress(done, all)
		}}
		in := bufio.NewReader(read)
		// Replicas ask for it, and may connect before the new cluster follows the source.
		if sum, err := checksumOf(in); err != nil {
			return errors.Join(fmt.Errorf("%s: %w", f.Name, err), body.Close())
		} else if sum != "" {
			src.Variables["binlog_checksum"] = sum
		}
		name := f.Name
		if !from.SourceNames { // the source is asked by GTID
			name = ""
		}
		if err := errors.Join(source.LoadFile(ctx, link, f.Name, name, in), body.Close()); err != nil {
			return err
		}
		if err := read.check(f); err != nil {
			return err
		}
	}
	maps.Copy(src.Variables, from.State.Variables)
	src.ClockAhead = from.State.ClockAhead
	src.Purged.AddSet(from.State.Imported)
	_, err := s.StartLink(ctx, src) // when this is applied, all events are
	return err
}

// checksumOf returns the checksum of the events in a file, as in @@global.binlog_checksum, or "" if the file
// is empty.
func checksumOf(file *bufio.Reader) (string, error) {
	head, err := file.Peek(binlog.MagicSize + binlog.HeaderSize)
	if errors.Is(err, io.EOF) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	h, err := binlog.ParseHeader(head[binlog.MagicSize:])
	if err != nil {
		return "", err
	}
	if head, err = file.Peek(binlog.MagicSize + int(min(h.Length, 1024))); err != nil {
		return "", err
	}
	var t binlog.Tracker
	if _, err := t.Next(head[binlog.MagicSize:]); err != nil {
		return "", err
	}
	c, _ := t.Checksum()
	return c.String(), nil
}

// hasGTIDs reports whether the newest transactions have GTIDs. A server keeps those that it had
// when its gtid_mode was set to OFF.
func (r *Recovery) hasGTIDs(ctx context.Context, files []archive.File) (bool, error) {
	for _, f := range slices.Backward(files) {
		if !f.Added.IsEmpty() {
			return true, nil
		}
		if without, err := r.beginsWithoutGTID(ctx, f); without || err != nil {
			return false, err
		}
	}
	return !files[len(files)-1].Previous.IsEmpty(), nil
}

// beginsWithoutGTID reports whether a file of MySQL has transactions, and the first one has no
// GTID.
func (r *Recovery) beginsWithoutGTID(ctx context.Context, f archive.File) (bool, error) {
	body, _, err := r.Archive.Read(ctx, f, 0)
	if err != nil {
		return false, err
	}
	defer func() { _ = body.Close() }() // only read
	in := bufio.NewReader(body)
	for skip := binlog.MagicSize; ; {
		if _, err := in.Discard(skip); err != nil {
			return false, err
		}
		head, err := in.Peek(binlog.HeaderSize)
		if errors.Is(err, io.EOF) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		h, err := binlog.ParseHeader(head)
		if err != nil {
			return false, err
		}
		if h.Type != binlog.TypeFormatDescription && h.Type != binlog.TypePreviousGTIDs {
			return h.Type == binlog.TypeAnonymousGTID || h.Type == binlog.TypeQuery, nil
		}
		skip = int(h.Length)
	}
}

// checked reads a file from the archive, and computes its checksum. source.LoadFile accepts a file
// that ends within a transaction, so check has to follow it.
type checked struct {
	from io.Reader
	add  func(n int)
	sum  hash.Hash
	err  error // the first one
}

func (c *checked) Read(p []byte) (int, error) {
	n, err := c.from.Read(p)
	_, _ = c.sum.Write(p[:n]) // never fails
	c.add(n)
	if c.err == nil {
		c.err = err
	}
	return n, err
}

// check returns an error unless all bytes of a file were read, and have its checksum.
func (c *checked) check(f archive.File) error {
	if c.err != io.EOF { //nolint:errorlint // a wrapped EOF is that of a connection
		return fmt.Errorf("%s: %w", f.Name, cmp.Or(c.err, io.ErrUnexpectedEOF))
	}
	if got := hex.EncodeToString(c.sum.Sum(nil)); !f.Open && got != f.SHA256 {
		return fmt.Errorf("%s is corrupted in the archive: its SHA-256 is %s, not %s", f.Name, got, f.SHA256)
	}
	return nil
}
