package datakey

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"kingbus/internal/raftlog/vfs"
)

// The two files of a Ring have the same content, so that one bad sector does not cost the whole log.
const (
	File     = "datakeys"
	copyFile = File + ".copy"
)

const restoreAdvice = "restore the newest copy of that file. If other nodes have the data, you can replace this " +
	"node instead: see docs/add-machine.md#replace-only-a-node"

// ErrLost is the error for an encrypted directory that has no Ring.
var ErrLost = fmt.Errorf("%w, and the file %s is missing: %s", ErrKey, File, restoreAdvice)

// Ring has the data keys of a directory. It never forgets one. A nil Ring is that of a directory without
// encryption. All methods may be called concurrently, and only Rotate waits for the disk.
type Ring struct {
	fs    vfs.FS
	dir   string
	state atomic.Pointer[state]

	mu    sync.Mutex // held by Rotate
	saved bool       // both files have the state
}

// state is the content of the file. It never changes.
type state struct {
	names []string // the public keys for which it is encrypted
	keys  []key    // the newest is the last
}

func (r *Ring) now() state {
	if r == nil {
		return state{}
	}
	return *r.state.Load()
}

// PublicKeys returns the abbreviated public keys of the identities that open the Ring.
func (r *Ring) PublicKeys() []string { return abbreviate(r.now().names) }

// Exists reports whether a directory has a Ring. It is false if the directory cannot be listed.
func Exists(fsys vfs.FS, dir string) bool {
	names, _ := fsys.ReadDir(dir)
	return slices.Contains(names, File) || slices.Contains(names, copyFile)
}

// Open reads the Ring of a directory, and changes nothing. It returns nil if there is none. The error wraps
// ErrKey, unless the disk has failed.
func Open(fsys vfs.FS, dir string, ids Identities) (*Ring, error) {
	var contents [2][]byte
	var failed [2]error
	names := [2]string{filepath.Join(dir, File), filepath.Join(dir, copyFile)}
	for i, name := range names {
		contents[i], failed[i] = vfs.ReadFile(fsys, name, maxFile)
	}
	var refusal error
	for i, err := range failed { // File is written first, so it is never the older one
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		var s state
		if err == nil {
			s, err = decode(contents[i], ids)
		}
		if err == nil {
			r := &Ring{fs: fsys, dir: dir, saved: bytes.Equal(contents[0], contents[1])}
			r.state.Store(&s)
			return r, nil
		}
		if refusal == nil || errors.Is(refusal, errCorrupt) {
			refusal = fmt.Errorf("%s: %w", names[i], err)
		}
	}
	return nil, refusal
}

// Create writes the first Ring of a directory, durably.
func Create(fsys vfs.FS, dir string, ids Identities) (*Ring, error) {
	r := &Ring{fs: fsys, dir: dir}
	r.state.Store(&state{})
	if err := r.Rotate(ids); err != nil {
		return nil, err
	}
	return r, nil
}

// Rotate makes ids the identities that open the Ring. If they differ from the present ones, it adds a data
// key, which becomes current once it is durable. It also replaces a lost or corrupted file that Open has found.
//
// One of ids must open the Ring already, or the error wraps ErrKey. So a wrong key never replaces the right
// one, and ids open the Ring after a crash at any moment. After an error, Rotate can be repeated.
func (r *Ring) Rotate(ids Identities) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := r.now()
	to, names := ids.recipients()
	switch same := slices.Equal(names, next.names); {
	case same && r.saved:
		return nil
	case same:
	case next.keys != nil && !slices.ContainsFunc(names, func(n string) bool { return slices.Contains(next.names, n) }):
		return wrongKey(next.names, ids)
	default:
		secret := make([]byte, keySize)
		_, _ = rand.Read(secret) // it never fails
		k, err := newKey(secret)
		if err != nil {
			return err
		}
		next = state{names, append(slices.Clone(next.keys), k)}
	}
	content, err := next.encode(to)
	if err != nil {
		return fmt.Errorf("encrypt the data keys: %w", err)
	}
	r.saved = false
	for _, name := range []string{File, copyFile} {
		if err := vfs.WriteFile(r.fs, filepath.Join(r.dir, name), content); err != nil {
			return fmt.Errorf("write the data keys: %w", err)
		}
	}
	r.saved = true
	r.state.Store(&next)
	return nil
}

// wrongKey returns the error for identities that belong to none of the needed public keys.
func wrongKey(needed []string, ids Identities) error {
	given := "no key was given"
	if _, names := ids.recipients(); len(names) > 0 {
		given = "the given key is " + strings.Join(abbreviate(names), " and ")
	}
	return fmt.Errorf("%w for %s, but %s: give its private key with --data-key-file or --data-key-command. "+
		"Nothing was changed", ErrKey, strings.Join(abbreviate(needed), " and "), given)
}
