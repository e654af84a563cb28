package standalone

import "kingbus/internal/raftlog/vfs"

// unsynced is the file system of the temporary stream. It skips all syncs, because that stream ends with this
// process: its key exists only in memory.
type unsynced struct{ vfs.OS }

func (fs unsynced) Create(name string) (vfs.File, error) { return withoutSyncs(fs.OS.Create(name)) }
func (fs unsynced) OpenWrite(name string) (vfs.File, error) {
	return withoutSyncs(fs.OS.OpenWrite(name))
}
func (unsynced) SyncDir(string) error { return nil }

func withoutSyncs(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

type unsyncedFile struct{ vfs.File }

func (unsyncedFile) Sync() error     { return nil }
func (unsyncedFile) SyncData() error { return nil }
