package stream

import (
	"context"
	"encoding/json"
	"math"
	"strconv"
	"strings"

	"kingbus/internal/raftlog/meta"
)

// OwnFilesKey is the key of a setting: the lowest number for a file that the stream numbers itself.
// Clients may have read later files from a lost cluster: the one that this cluster was recovered from,
// or has followed. The stream skips their names, so that no name gets other contents.
const OwnFilesKey = "own-files"

// SkippedFiles is how many names the stream skips if clients may know them from elsewhere.
const SkippedFiles = 100_000

// SkipFiles raises OwnFilesKey, so that the next file that the stream numbers itself does not get the
// name of one of the source's next files.
func (s *Stream) SkipFiles(ctx context.Context) error {
	lowest := skipFrom(s.End().File)
	return meta.Decide(meta.Automatic(ctx), s, func(now meta.Settings) (map[string]json.RawMessage, error) {
		if OwnFiles(now) >= lowest {
			return nil, nil
		}
		return map[string]json.RawMessage{OwnFilesKey: meta.Encode(lowest)}, nil
	})
}

// skipFrom returns the number that is SkippedFiles after that of a file.
func skipFrom(file string) uint32 {
	n, _ := strconv.ParseUint(file[strings.LastIndexByte(file, '.')+1:], 10, 32) // 0 if it has none
	return skipAfter(n)
}

func skipAfter(number uint64) uint32 { return uint32(min(number+SkippedFiles, math.MaxInt32)) }

// lowestOwnFile returns Resume.OwnFiles. A new history skips names, too: clients may know them from the
// old source or from the new one.
func (s *state) lowestOwnFile() uint32 {
	if h := s.histories.Get(s.histories.Current()); h.End.File != "" && !h.SameNames {
		return max(OwnFiles(s.settings), skipFrom(h.End.File))
	}
	return OwnFiles(s.settings)
}

// OwnFiles returns the value of OwnFilesKey, or 0.
func OwnFiles(s meta.Settings) (lowest uint32) {
	_ = json.Unmarshal(s.Values[OwnFilesKey], &lowest) // a missing or unknown value means no limit
	return lowest
}
