package stream

import (
	"encoding/binary"
	"hash/crc32"
	"strings"
	"testing"
	"time"

	"kingbus/internal/base/formats"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/test/kit/binlogtest"
	"kingbus/test/kit/memfs"
	"kingbus/test/kit/wait"
)

// TestEventOfNewerLeader puts an event of an unknown type into the log, as a leader of a newer
// release would. The event counts on that leader, so this node must stop. If it skipped the event,
// its state would silently differ from the leader's. This concerns formats 1 and 2, in which each
// node finds out by itself what an event does.
func TestEventOfNewerLeader(t *testing.T) {
	r := newRig(t, memfs.New(1))
	r.start()
	r.feed.old = appendWithoutSummary
	r.rotate()
	r.transactions(3, 100)
	r.wait()
	end := r.s.Status().End
	ev := make([]byte, 19+8, 19+8+4)
	binary.LittleEndian.PutUint32(ev, 1700000000)
	ev[4] = 60 // no MySQL version writes this type yet
	binary.LittleEndian.PutUint32(ev[5:], 7)
	binary.LittleEndian.PutUint32(ev[9:], uint32(len(ev)+4))
	binary.LittleEndian.PutUint32(ev[13:], uint32(end.Pos)+uint32(len(ev)+4))
	ev = binary.LittleEndian.AppendUint32(ev, crc32.ChecksumIEEE(ev))
	if err := appendWithoutSummary(t.Context(), r.link, append(make([]byte, RunHeader), ev...), nil); err != nil {
		t.Fatal(err)
	}
	select {
	case <-r.s.Failed():
	case <-r.link.Lost(): // also after a failure
		if r.s.Err() == nil {
			t.Fatalf("the node skipped the event and everything after it: %v; dead %v", r.link.Err(), r.s.state.dead)
		}
	case <-time.After(wait.Limit()):
		t.Fatal("the node neither stopped nor lost its link")
	}
	err := r.s.Err()
	for _, want := range []string{"entry ", end.String(), "type 60", "install the leader's version"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("the error does not say %q: %v", want, err)
		}
	}
	// A restart does not help, until the node runs a release that knows the event.
	if err := r.s.Close(); err == nil {
		t.Error("Close does not report the failure")
	}
	s, err := Open(r.cfg)
	if err == nil { // the node did not know yet that the entry is committed
		<-s.Failed()
		err = s.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "type 60") {
		t.Errorf("after a restart: %v", err)
	}
}

// TestEventTypes compares the table of event types with the tracker. The newest format must have
// exactly the types that the tracker of this release supports.
func TestEventTypes(t *testing.T) {
	if len(eventTypes) != formats.Newest+1 {
		t.Fatalf("the table ends with format %d, the newest format is %d", len(eventTypes)-1, formats.Newest)
	}
	r := &rig{}
	r.w.UUID, r.w.Checksum = testUUID, binlog.ChecksumNone
	for n := range 256 {
		typ := binlog.EventType(n)
		var tracker binlog.Tracker
		for b := r.w.Begin(nil); len(b) > 0; {
			h, _ := binlog.ParseHeader(b)
			if _, err := tracker.Next(b[:h.Length]); err != nil {
				t.Fatal(err)
			}
			b = b[h.Length:]
		}
		ev := make([]byte, binlog.HeaderSize+100)
		binlog.Header{Type: typ, Length: uint32(len(ev))}.Put(ev)
		_, err := tracker.Next(ev)
		if err != nil && typ.IsMariaDB() { // it may only be a part of a transaction
			err = insideMaria(t, ev)
		}
		known := err == nil || !strings.Contains(err.Error(), binlog.ErrUnsupported.Error())
		if known && !eventTypes[formats.Newest].Has(typ) {
			t.Errorf("the tracker knows type %d (%s), but no format of the cluster has it: see eventTypes", n, typ)
		}
		types := eventTypes[formats.Newest]
		for _, newest := range []binlog.EventType{types.MySQL, types.MariaDB} {
			if typ == newest && !known {
				t.Errorf("the newest format has type %d (%s), which the tracker does not know", n, typ)
			}
		}
	}
}

// insideMaria returns the tracker's error for an event within a transaction of MariaDB.
func insideMaria(t *testing.T, ev []byte) error {
	t.Helper()
	var w binlogtest.Maria
	b := w.Begin(nil, "binlog.000001")
	begun := len(b)
	b = w.Transaction(b, gtid.GTID{SID: gtid.MariaSID(0, 1), GNO: 1}, 10)
	var tracker binlog.Tracker
	for at := 0; at <= begun; {
		h, _ := binlog.ParseHeader(b[at:])
		if _, err := tracker.Next(b[at : at+int(h.Length)]); err != nil {
			t.Fatal(err)
		}
		at += int(h.Length)
	}
	_, err := tracker.Next(ev)
	return err
}
