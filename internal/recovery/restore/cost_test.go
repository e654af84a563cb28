package restore

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"filippo.io/age"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/recovery/disaster"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
	"kingbus/internal/storage/catalogue"
	"kingbus/internal/storage/stream"
	"kingbus/test/kit/archivetest"
	"kingbus/test/kit/historytest"
	"kingbus/test/kit/need"
)

// TestCost restores from the third to the sixth of seven frames of an encrypted file. The plan needs
// few requests in a row. The plan and the replay together read each of these frames once, and
// otherwise only the first frame and the ends of the object.
func TestCost(t *testing.T) {
	need.RaceInSoak(t)
	historytest.InBubble(t, testCost)
}

func testCost(t *testing.T) {
	const frames, each = 7, 4 // transactions in a frame
	r, bucket, f := largeArchive(t, frames*each)
	if len(f.Frames) < frames {
		t.Fatalf("the file has %d frames", len(f.Frames))
	}
	r.server.executed = fmt.Sprintf("%s:1-%d", sourceUUID, 2*each+2)
	to := at(5*each + 2)
	to.Backup.GTIDs = set(t, r.server.executed)
	p, err := r.Plan(t.Context(), target, to)
	if err != nil || p.Left != 3*each || len(p.Warnings) > 0 {
		t.Fatalf("%+v, %v", p, err)
	}
	time.Sleep(time.Minute) // the operator reads the plan
	plan := bucket.Take()

	r.server.slow = true
	if _, err := r.Step(t.Context(), target, p.End, to.Options, true); err != nil {
		t.Fatal(err)
	}
	in, err := catalogue.Await(t.Context(), func() (catalogue.Reader, error) {
		return r.Binlog.SeekGTID(to.Backup.GTIDs)
	})
	if err != nil {
		t.Fatal(err)
	}
	for c := (stream.Chunk{}); c.Pos+uint64(len(c.Data)) < p.End.Pos; {
		if c, err = catalogue.Await(t.Context(), in.Next); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(time.Minute) // the server applies the rest
	if err := in.Close(); err != nil {
		t.Error(err)
	}
	replay := bucket.Take()

	// A request begins and ends with a whole chunk of age.
	frame, slack := f.Frames[1].Offset, int64(64<<10)
	t.Logf("a frame has %d bytes; plan: %+v, replay: %+v", frame, plan, replay)
	if plan.InARow > 4 || plan.Bytes > 3*frame+int64(plan.Requests)*slack { // one is for the lists of statements
		t.Errorf("the plan costs %+v, and a frame has %d bytes", plan, frame)
	}
	if replay.Requests > 2 || replay.Bytes > 2*frame+2*slack {
		t.Errorf("the replay costs %+v, and a frame has %d bytes", replay, frame)
	}
}

// largeArchive returns a rig whose first file is only in an encrypted archive. That file has a
// transaction of 4 MiB for each second.
func largeArchive(t *testing.T, transactions int) (*rig, *archivetest.Counting, archive.File) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	key, err := age.GenerateX25519Identity()
	must(err)
	bucket := &archivetest.Counting{Store: store.Folder(t.TempDir())}
	a := archive.New(archive.Config{
		Store: bucket, Compression: archive.Zstd, Identities: []age.Identity{key},
		Recipients: []age.Recipient{key.Recipient()},
	})
	owner, err := a.Claim(t.Context(), archive.Owner{ServerID: 9, ServerUUID: gtid.UUID{9}.String()})
	must(err)
	w := historytest.NewWriter(t)
	w.Checksum = binlog.ChecksumNone
	for i, name := range []string{"binlog.000001", "binlog.000002"} {
		data := w.Begin(append(make([]byte, 0, (1-i)*(transactions+1)<<22), binlog.Magic...))
		for range (1 - i) * transactions {
			data = w.Change(data, "t", binlog.TypeWriteRows, make([]byte, 4<<20))
			_, _ = rand.Read(data[len(data)-1<<20:][:256<<10]) // so that it cannot be compressed; never fails
			w.Time++
		}
		_, err = archivetest.PutFile(t.Context(), a, archive.Writer{Generation: 1}, name, time.Now(),
			archive.Source{UUID: sourceUUID}, bytes.NewReader(data))
		must(err)
	}
	tail := disaster.Recovery{Archive: a, Dir: t.TempDir(), Progress: func(uint64, uint64) {}}
	must(tail.LoadTail(t.Context(), archive.Audit{Owner: owner}))
	s, err := stream.Open(stream.Config{Dir: tail.Dir})
	must(err)
	t.Cleanup(func() { must(s.Close()) })
	_, err = s.Lead(t.Context())
	must(err)
	r := rigOf(t, s)
	r.readArchive(t, a, "binlog.000002")
	time.Sleep(time.Minute) // the node lists the archive
	bucket.Take()
	return r, bucket, a.Files()[0]
}
