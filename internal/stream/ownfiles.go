package stream

import (
	"encoding/json"

	"kingbus/internal/meta"
)

// OwnFilesKey is the key of a setting that a recovery writes: the lowest number for a file that the
// stream numbers itself. Clients may have read files of the lost cluster that the new one lacks. The
// new cluster skips their names, so that no name gets other contents.
const OwnFilesKey = "own-files"

// OwnFiles returns the value of OwnFilesKey, or 0.
func OwnFiles(s meta.Settings) (lowest uint32) {
	_ = json.Unmarshal(s.Values[OwnFilesKey], &lowest) // a missing or unknown value means no limit
	return lowest
}
