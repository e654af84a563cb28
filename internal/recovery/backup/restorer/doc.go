// Package restorer restores and tests backups. Only commands do that, and never a node.
//
// A restore chooses a backup by its GTIDs and its history, starts a scratch server on it, and lets that server
// replicate from the archive up to the moment. In a restore in place, the clone of a snapshot takes the place of the
// backup, and package datacopy recovers it.
//
//   - Preview only returns the plan.
//   - Start leaves the scratch server running, for a restore of tables or an undo.
//   - RestoreInto leaves a data directory.
//   - Test restores an earlier backup up to the newest one, and compares all tables.
package restorer
