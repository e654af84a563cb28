package stream

import (
	"testing"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/memfs"
)

// TestRecover recovers a folder whose log is longer than its last checkpoint. The plan and the
// recovered stream must include the end of the log.
func TestRecover(t *testing.T) {
	r := newRig(t, memfs.New(1))
	r.start()
	r.rotate()
	r.transactions(20, 100)
	r.wait()
	if err := r.s.Close(); err != nil {
		t.Fatal(err)
	}
	cfg := Config{FS: r.fs, Dir: r.cfg.Dir} // as `kingbus recover` opens it
	done, err := Recover(cfg, func(plan RecoverPlan) bool {
		if want := (binlog.Position{File: r.name, Pos: uint64(len(r.want[r.name])) + 4}); plan.End != want ||
			plan.Source != want ||
			!plan.Executed.Equal(r.w.Executed) {
			t.Errorf("plan: %v, %v of the source, %v; want %v and %v", plan.End, plan.Source, plan.Executed,
				want, r.w.Executed)
		}
		return true
	})
	if !done || err != nil {
		t.Fatalf("%v, %v", done, err)
	}
	r.open()
	r.check()
	if had, _ := Recovered(r.s.Settings()); !had.Equal(r.w.Executed) {
		t.Errorf("the recovery has recorded %q", had)
	}
}

// TestRecoverSkipsFiles: clients may have read later files from the lost nodes, so another source must not get their
// names. The cluster of an earlier recovery may have used its own names, too.
func TestRecoverSkipsFiles(t *testing.T) {
	r := newRig(t, memfs.New(1))
	r.start()
	r.rotate()
	r.transactions(2, 100)
	r.wait()
	for _, want := range []uint32{1 + SkippedFiles, 1 + 2*SkippedFiles} {
		if err := r.s.Close(); err != nil {
			t.Fatal(err)
		}
		done, err := Recover(Config{FS: r.fs, Dir: r.cfg.Dir}, func(RecoverPlan) bool { return true })
		if !done || err != nil {
			t.Fatalf("%v, %v", done, err)
		}
		r.open()
		if res := r.start(); res.OwnFiles != want || res.Renumbered {
			t.Errorf("own files begin at %d, want %d; renumbered: %v", res.OwnFiles, want, res.Renumbered)
		}
	}
}

// TestRecoverWithoutWholeFile: the only node has one large binlog file, and the segment with the
// beginning of the file is damaged. So nothing can be served. The recovered node must get the binlog
// again from its source, under the same names.
func TestRecoverWithoutWholeFile(t *testing.T) {
	fs := memfs.New(1)
	r := newRig(t, fs)
	r.start()
	r.rotate()
	r.transactions(300, 10000)
	r.wait()
	before := r.s.Status()
	if err := r.s.Close(); err != nil {
		t.Fatal(err)
	}
	if !fs.Flip("data/log/00000000000000000002.seg", 300) {
		t.Fatal("nothing to flip")
	}
	if s, err := Open(r.cfg); err == nil {
		_ = s.Close()
		t.Fatal("a node without peers starts with a corrupted log")
	}
	done, err := Recover(Config{FS: r.fs, Dir: r.cfg.Dir}, func(plan RecoverPlan) bool {
		if plan.End.File != "" || len(plan.Gone) != 1 || !plan.Executed.Equal(r.w.Executed) {
			t.Errorf("plan: %+v", plan)
		}
		return true
	})
	if !done || err != nil {
		t.Fatalf("%v, %v", done, err)
	}
	r.open()
	if st := r.s.Status(); len(st.Files) != 0 || st.Identity != before.Identity {
		t.Errorf("after the recovery: %+v", st)
	}
	if res := r.start(); res.Source.File != "" {
		t.Errorf("resumes at %v", res.Source)
	}
	r.w = binlogtest.Writer{UUID: testUUID, ServerID: 7, Time: 1700000000, Checksum: binlog.ChecksumCRC32}
	r.n = 0
	clear(r.want)
	for range 2 {
		r.rotate()
		r.transactions(200, 10000)
	}
	for range 2 {
		r.wait()
		r.check()
		reader, err := r.s.SeekGTID(gtid.Set{})
		if err != nil {
			t.Fatal(err)
		}
		if at := reader.Start(); at != (binlog.Position{File: "binlog.000001", Pos: 4}) {
			t.Errorf("a new replica begins at %v", at)
		}
		if err := reader.Close(); err != nil {
			t.Fatal(err)
		}
		if err := r.s.Close(); err != nil {
			t.Fatal(err)
		}
		r.open()
	}
}
