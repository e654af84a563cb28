package dump

import (
	"strings"
	"testing"
	"time"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/bubble"
)

// archivedFile is a file that comes from an archive. The archive answers after a while, first a seek and
// then a read.
type archivedFile struct {
	*oneFile
	seek, read chan struct{}
	patient    bool
}

func (f *archivedFile) SeekPosition(file string, pos uint64) (catalogue.Reader, error) {
	select {
	case <-f.seek:
	default:
		return nil, &catalogue.Pending{Ready: f.seek}
	}
	r, err := f.oneFile.SeekPosition(file, pos)
	return archivedReader{r, f.read, f.patient}, err
}

func (f *archivedFile) SeekGTID(gtid.Set) (catalogue.Reader, error) {
	return f.SeekPosition(onlyFile, 4)
}

type archivedReader struct {
	catalogue.Reader
	ready   chan struct{}
	patient bool
}

func (r archivedReader) Next() (stream.Chunk, error) {
	select {
	case <-r.ready:
		return r.Reader.Next()
	default:
		return stream.Chunk{}, &catalogue.Pending{Ready: r.ready, Patient: r.patient}
	}
}

// TestArchive: a replica gets heartbeats while it waits for the archive, and an error after which it tries
// again if that takes too long.
func TestArchive(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		seek, read time.Duration
		want       string // the end of what the replica gets
		heartbeats bool
	}{
		"soon":        {time.Second, time.Second, "Xid EOF", false},
		"slow":        {time.Second, archivePatience / 2, "Xid EOF", true},
		"patient":     {time.Second, 3 * archivePatience, "Xid EOF", true},
		"not found":   {never, never, "1053 kingbus: the replica needs binlog from the archive", false},
		"interrupted": {0, never, "1053 kingbus: the replica needs binlog from the archive", true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				file := &archivedFile{newOneFile(t), make(chan struct{}), make(chan struct{}), name == "patient"}
				s := NewServer(Config{
					Binlog: file, CatchUp: 5 * time.Second, Refusal: func() *wire.Error { return nil },
				})
				defer time.AfterFunc(c.seek, func() { close(file.seek) }).Stop()
				defer time.AfterFunc(c.seek+c.read, func() { close(file.read) }).Stop()
				req := Request{GTID: true, Pos: 4, ServerID: 9}
				if strings.HasSuffix(c.want, "EOF") {
					req.Flags = FlagNonBlock
				}
				got := serve(t, s, req, nil)
				if !strings.Contains(got, c.want) {
					t.Errorf("got %q, want %q", got, c.want)
				}
				if strings.HasSuffix(got, "EOF") && strings.Contains(got, "Heartbeat") != c.heartbeats {
					t.Errorf("got %q, with heartbeats: %v", got, c.heartbeats)
				}
			})
		})
	}
}
