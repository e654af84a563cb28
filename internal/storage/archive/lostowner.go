package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"kingbus/internal/storage/archive/store"
)

// The objects in cluster/ are the oldest ones of an archive. So a rule that removes objects by their
// age removes them first. Each State has a copy of its owner, from which the leader restores them.

// ErrOwnerLost is returned for an archive that has binlog files, but nothing that names its cluster.
var ErrOwnerLost = errors.New("the archive has binlog files, but its objects in cluster/ are gone: copy them back " +
	"from a backup or an older version in the store. `kingbus archive get` works without them")

// binlogGeneration returns the newest generation that has a whole file in the store, or 0. It needs
// both objects of a file, because a single one may have landed in a directory that was just unmounted.
func (a *Archive) binlogGeneration(ctx context.Context) (generation int, err error) {
	var contents described
	for o, err := range a.Store.List(ctx, binlogFolder, "") {
		if err != nil {
			return 0, fmt.Errorf("list the archive's files: %w", ofStore(err))
		}
		if d, ok := parseContents(o.Name); ok { // they come just before their manifest
			contents = d
		} else if d, ok := parseDescribed(o.Name); ok && d == contents {
			generation = max(generation, d.generation)
		}
	}
	return generation, nil
}

// hasAny reports whether a directory of the archive has an object.
func (a *Archive) hasAny(ctx context.Context, folder string) (bool, error) {
	for _, err := range a.Store.List(ctx, folder, "") {
		return err == nil, ofStore(err)
	}
	return false, nil
}

// ownerInState returns the owner in the newest State. Its generation is 0 if there is none, or if
// the store has no binlog beside that State.
func (a *Archive) ownerInState(ctx context.Context) (Owner, error) {
	s, err := a.State(ctx)
	if errors.Is(err, ErrNoState) || err == nil && s.Owner.ServerUUID == "" {
		return Owner{}, nil
	}
	if err != nil {
		return Owner{}, err
	}
	for _, folder := range []string{partsFolder, binlogFolder} {
		if has, err := a.hasAny(ctx, folder); has || err != nil {
			s.Owner.Generation = s.Generation
			return s.Owner, err
		}
	}
	return Owner{}, nil
}

// restoreOwner writes the object of the owner that has claimed the archive again. It returns the
// error of Vanished unless the store shows that it still is the same archive.
func (a *Archive) restoreOwner(ctx context.Context, o Owner) error {
	last, err := a.ownerInState(ctx)
	if err == nil && last.Generation == 0 {
		last = o
		last.Generation, err = a.binlogGeneration(ctx)
	}
	switch {
	case err != nil:
		return err
	case last.Generation == 0:
		return a.Vanished()
	case last.ServerUUID != o.ServerUUID:
		return &ForeignError{a.Store.String(), last, o}
	case last.Generation > o.Generation:
		return fmt.Errorf("generation %d: %w: generation %d exists", o.Generation, ErrReplaced, last.Generation)
	}
	return a.putOwner(ctx, o)
}

// putOwner stores the object of a generation. It is no error if there is one.
func (a *Archive) putOwner(ctx context.Context, o Owner) error {
	o.Version = version
	text, err := encode(o)
	if err != nil {
		return err
	}
	err = a.putObject(ctx, ownerObject(o.Generation), bytes.NewReader(text))
	if err != nil && !errors.Is(err, store.ErrExists) {
		return fmt.Errorf("write into the archive: %w", err)
	}
	return nil
}
