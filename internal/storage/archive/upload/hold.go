package upload

import "kingbus/internal/raftlog/meta"

// Hold returns the oldest file that the archive lacks, for a node with an archive. Until a leader has
// noted the progress, the archive lacks all files.
func Hold(s meta.Settings) string {
	if _, known := s.Values[Key]; known {
		return Unarchived(s)
	}
	return firstFile
}
