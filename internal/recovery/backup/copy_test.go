package backup

import (
	"errors"
	"strings"
	"testing"

	"kingbus/internal/recovery/backup/scratch"
)

func TestAdviceAfterCopy(t *testing.T) {
	c := &creation{CreateConfig: CreateConfig{Progress: func(string, string, uint64, uint64) {}}}
	for cause, want := range map[error]string{
		errors.New("lost connection"): "run the command again",
		scratch.ErrDiskFull:           scratch.ErrDiskFull.Error(),
		errors.New("Error writing file 't.ibd' (errno: 28 - No space left on device)"): "another --work-dir",
	} {
		if err := c.watchCopy(&donor{}, func() error { return cause }); !strings.HasSuffix(err.Error(), want) {
			t.Errorf("got %q, want the end %q", err, want)
		}
	}
}
