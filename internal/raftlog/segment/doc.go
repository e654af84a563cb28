// Package segment stores the entries of the Raft log on disk. The Raft log is the binlog store:
// each entry is written once, together with its binlog bytes, and served from where it was written.
//
// A folder holds segment files of consecutive entries. Each file is named by the index of its first
// entry. The last segment is active: new entries are appended to it. All others are sealed, and
// change in two cases only: truncating the tail makes an earlier segment active again, and Repair
// rewrites a damaged record. The format is described in format.go and docs/format/segment.md.
//
// # Assumptions
//
//   - When a sync (fsync, fdatasync) returns nil, everything written before it is durable, and so
//     is the length of the file.
//   - After a crash, bytes that were written but not synced may be there, missing, or torn at any
//     byte, independently of earlier and later writes. Space that a file gained may hold anything.
//   - A byte that no write touched keeps its value, even if a torn write rewrote its sector.
//   - A new, renamed or removed file name is durable after its folder was synced. Each change of
//     the folder happens completely or not at all.
//   - After a failed sync, the kernel may mark pages clean although they are lost. So nothing is
//     written after a failed sync (the Log is poisoned), and Open drops the cache before it reads.
//
// # Torn or damaged
//
// Appending is strictly write, sync, write, sync. Every record says how far the file had been
// synced when it was written. A bad record is unreadable, or not the entry expected in its place.
// It counts as a torn write unless there is proof that it had been synced:
//
//   - its index is at or below [Options.Committed],
//   - a valid record after it says so, or
//   - its segment has a successor.
//
// Open truncates the log at a torn write and reports it in [Recovery]. A record that had been
// synced is damaged: Open fails with a [*DamageError], or ends the log there if
// [Options.TruncateAtDamage] is set, or passes over it: see [Options.Gaps]. One case cannot be told
// apart: damage in the very last batch, above Committed, is handled as a torn write.
//
// Open does not read sealed segments. Each segment names its predecessor, and that one's length and
// last term, so Open detects a missing, exchanged or shortened segment from the headers alone.
// Damage inside a sealed segment shows when it is read, as a [*CorruptError]. [Log.Repair] then
// rewrites the record from the entry of another node.
//
// # Crash safety of each operation
//
//   - Append: one write after the end. Nothing before the end is touched. After a crash, Open
//     truncates the torn part.
//   - Seal: the old segment is synced before the new file appears. The header of the new file is
//     synced, then the folder, and only then is an entry written to it. After a crash, Open removes
//     a last file that has a torn header and nothing after it.
//   - Change the key: the first Append with another key seals the active segment. If that is empty, a
//     rename replaces it. So all records of a segment have one key, or none: see encrypt.go.
//   - Truncate the tail (conflicting Append): later segments are removed, newest
//     first, with a sync of the folder after each. Then the file is truncated and synced. Only then
//     is anything written. A crash leaves more of the old entries, which is a valid log. New bytes
//     never follow bytes that were truncated.
//   - Drop the head (DropBefore): oldest first, with a sync of the folder after each. After a
//     crash, some segments may come back, but without a gap.
//   - ResetTo: a plan (the file "reset") is written durably, then executed, then removed durably.
//     After a crash, Open executes it again.
//   - Repair: one write over a damaged record, or over its payload alone if the header is sound,
//     and a sync. After a crash the record may still be damaged and can be repaired again. Its
//     neighbours are untouched. To Open, the record is what it was before the repair. If the disk
//     cannot read a block, Repair writes the whole block. The other records in it are damaged
//     before and after that.
//   - End at damage: Open changes nothing. DropDamaged, or the first Append, truncates the last
//     segment to be kept, and syncs it. Then it removes the segments after it, oldest first, with a
//     sync of the folder after each. After a crash, Open finds the same damage in the same place
//     until the last of them is gone. If the damage is at the end of the last segment, one
//     truncation does it all, and afterwards only Committed shows that there was more.
//   - Open: it first makes durable what a killed process left in the cache: the names in the folder
//     and the last file. Then it drops the cache of the last file, so that nothing is built on
//     bytes that the disk does not have.
//   - Full disk: what was written of the batch is truncated, and that is synced. The Log continues
//     when there is room.
//
// # Concurrency
//
// Calls that write exclude one another. Any number of Readers run beside them, each used by one
// goroutine at a time. The only goroutine of the package is that of a Reader that prefetches. It
// ends at the latest with the segment, or when the Reader is closed.
package segment
