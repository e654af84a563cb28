package upload

import (
	"context"
	"encoding/json"
	"errors"

	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/stream"
)

// Key is the key of the archive's progress in the settings of the cluster. A cluster without an archive
// does not have it.
const Key = "archive"

// Progress is what all nodes know about the archive. It changes once for each finished file.
type Progress struct {
	// Next is the oldest binlog file that the archive does not have as a whole. "": all.
	Next string `json:"next"`
	// Address is the archive into which the cluster has written last.
	Address string `json:"address,omitempty"`
}

// firstFile is Progress.Next while the name of the first file is not certain. No file has this
// name, so retention keeps all of them: see stream.Files.From.
const firstFile = "(first)"

func progressIn(s meta.Settings) (p Progress) {
	_ = json.Unmarshal(s.Values[Key], &p) // a missing or unknown value means nothing
	return p
}

// Unarchived returns the oldest file that the archive lacks, or "" if no leader has noted that.
func Unarchived(s meta.Settings) string { return progressIn(s).Next }

// Address returns the archive into which the cluster has written last, or "".
func Address(s meta.Settings) string { return progressIn(s).Address }

// Written reports whether the cluster has written last into the archive at an address.
func Written(s meta.Settings, address string) bool { return progressIn(s).Address == address }

// reserve makes retention keep all files from now on, unless the progress is known.
func (u *Uploader) reserve(ctx context.Context, st stream.Status) error {
	if _, known := u.Stream.Settings().Values[Key]; known {
		return nil
	}
	if st.Empty() || len(st.Files) == 0 {
		return u.store(ctx, Progress{Next: firstFile})
	}
	return u.store(ctx, Progress{Next: st.Files[0].Name})
}

// checkPresent returns an error if the archive has lost everything. Its folder may not be mounted, or may
// be another one on each node. Then a new archive would begin there.
func (u *Uploader) checkPresent(ctx context.Context) error {
	if !Written(u.Stream.Settings(), u.Archive.Store.String()) {
		return nil
	}
	_, err := u.Archive.Owner(ctx)
	if errors.Is(err, archive.ErrNoOwner) {
		return u.Archive.Vanished()
	}
	if errors.Is(err, archive.ErrOwnerLost) { // Claim writes the owner again
		return nil
	}
	return err
}

// progress stores the progress of the archive, if it has changed.
func (u *Uploader) progress(ctx context.Context, next string) error {
	return u.store(ctx, Progress{next, u.Archive.Store.String()})
}

func (u *Uploader) store(ctx context.Context, p Progress) error {
	value := meta.Encode(p)
	return meta.Decide(ctx, u.Stream, func(now meta.Settings) (map[string]json.RawMessage, error) {
		if string(now.Values[Key]) == string(value) {
			return nil, nil
		}
		return map[string]json.RawMessage{Key: value}, nil
	})
}

// Forget removes the progress, so that retention keeps nothing for the archive.
func Forget(ctx context.Context, settings meta.Keeper) error {
	return meta.Decide(ctx, settings, func(now meta.Settings) (map[string]json.RawMessage, error) {
		if _, known := now.Values[Key]; !known {
			return nil, nil
		}
		return map[string]json.RawMessage{Key: nil}, nil
	})
}
