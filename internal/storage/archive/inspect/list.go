package inspect

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/stream"
)

// Listing is what an archive has, oldest first.
type Listing struct {
	URL   string `json:"url"`
	Files []File `json:"files"`
	// Missing has the gaps: files that the archive will never have.
	Missing []Gap `json:"missing,omitempty"`
	// Damaged lists each binlog file whose manifest is corrupted. The field files does not list it.
	Damaged []Damage `json:"damaged,omitempty"`
	// Backups is the number of backups beside the files, and BackupBytes is their size as stored.
	Backups     int    `json:"backups,omitempty"`
	BackupBytes uint64 `json:"backup_bytes,omitempty"`
	// BackupsError says why the backups could not be counted.
	BackupsError string `json:"backups_error,omitempty"`
	// Readable is false if the newest files are encrypted, and no private key for them was given.
	Readable bool `json:"readable"`
}

// File describes a binlog file in an archive.
type File struct {
	Name string `json:"name"`
	// Size is that of the binlog file, and Stored that of its object. Both are in bytes.
	Size   uint64 `json:"size"`
	Stored uint64 `json:"stored,omitempty"`
	// FirstEvent and LastEvent are the times of the oldest and the newest event, by the source's clock. The older
	// header that a file has after a change of the source counts as the end of the previous file.
	FirstEvent time.Time `json:"first_event,omitzero"`
	LastEvent  time.Time `json:"last_event,omitzero"`
	// GTIDs are the transactions in the file.
	GTIDs gtid.Set `json:"gtids"`
	// Whole is false for the current file, which is archived in parts. The other fields are then missing.
	Whole     bool   `json:"whole"`
	Encrypted bool   `json:"encrypted"`
	Object    string `json:"object,omitempty"`
	// History is the history to which the file belongs. It is missing if there is only one.
	History int `json:"history,omitempty"`
}

// List reads which files an archive has. files are those of the node, if there is one.
func List(ctx context.Context, a *archive.Archive, files stream.Files) (Listing, error) {
	if err := a.RefreshIntact(ctx); err != nil {
		return Listing{}, err
	}
	archived := a.Files()
	out := Listing{
		URL: a.Store.String(), Files: []File{}, Missing: Gaps(archived, files), Readable: a.Readable(),
		Damaged: damagedIn(a),
	}
	if err := out.countBackups(ctx, a); err != nil {
		out.BackupsError = err.Error()
	}
	state, _ := a.State(ctx) // the list is useful without it, and Verify reports why it is missing
	histories, err := state.Histories()
	if err != nil {
		return Listing{}, err
	}
	var previous stream.Period
	for _, f := range archived {
		p := stream.Period{Created: f.Created, Written: f.Written, Ended: f.Ended}
		first, last := p.Events(previous)
		previous = p
		history := 0
		if len(histories) > 0 {
			history = histories.Of(f.Name)
		}
		out.Files = append(out.Files, File{
			f.Name, f.Size, uint64(f.StoredSize), first, last, f.Added, !f.Open, f.Encryption != "", f.Object, history,
		})
	}
	return out, nil
}

// damagedIn returns the files whose descriptions are damaged.
func damagedIn(a *archive.Archive) (all []Damage) {
	for _, d := range a.Damaged() {
		all = append(all, Damage{d.Name, d.Err.Error()})
	}
	return all
}

// ErrNoFile is returned for a file that the archive does not have.
var ErrNoFile = errors.New("the archive has no such binlog file")

// Export writes an archived file as a standard binlog file.
func Export(ctx context.Context, a *archive.Archive, name string, w io.Writer) error {
	if err := a.RefreshIntact(ctx); err != nil {
		return err
	}
	files := a.Files()
	i := slices.IndexFunc(files, func(f archive.File) bool { return f.Name == name })
	if i < 0 {
		for _, d := range a.Damaged() {
			if d.Name == name {
				return d.Err
			}
		}
		return fmt.Errorf("%.64q: %w", name, ErrNoFile)
	}
	f := files[i]
	r, _, err := a.Read(ctx, f, 0)
	if err != nil {
		return err
	}
	sum := sha256.New()
	_, err = io.Copy(io.MultiWriter(w, sum), r)
	if err = errors.Join(err, r.Close()); err != nil {
		return err
	}
	if got := hex.EncodeToString(sum.Sum(nil)); !f.Open && got != f.SHA256 {
		return fmt.Errorf("%s is corrupted in the archive: its SHA-256 is %s, not %s", name, got, f.SHA256)
	}
	return nil
}
