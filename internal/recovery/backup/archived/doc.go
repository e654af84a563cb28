// Package archived is the view that backups and restores have of an archive: its binlog, its backups, and the last
// state of its cluster. It needs no node.
//
// A view ends where the archive ended when it was opened. Await reads the archive again until it has what the caller
// needs. Archive.Replay lets a scratch server replicate from the view.
package archived
