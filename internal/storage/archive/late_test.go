package archive

import (
	"bytes"
	"encoding/json"
	"testing"

	"kingbus/internal/base/formats"
	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/history"
)

// TestLatePart: the upload of a part ends after that of its whole file. The part does not stay.
func TestLatePart(t *testing.T) {
	m, data := newMemory(), newBinlogs().file(100)
	a := New(Config{Store: m})
	putFile(t, a, "binlog.000001", data)
	err := a.PutPart(t.Context(), writer, "binlog.000001", Span{0, uint64(len(data))}, bytes.NewReader(data))
	if err != nil || len(m.objects) != 2 { // contents and description
		t.Errorf("%d objects: %v", len(m.objects), err)
	}
}

// TestFileDuringRecovery: the replaced cluster stores a file after a leap in the numbers. Then the new cluster
// replaces its state with one that does not know that file.
func TestFileDuringRecovery(t *testing.T) {
	for name, histories := range map[string]history.List{"the same history": nil, "a new history": {{Number: 2}}} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			c, b, ctx := Config{Store: newMemory()}, newBinlogs(), t.Context()
			a := New(c)
			_, err := a.Claim(ctx, Owner{ClusterID: 1, ServerUUID: "u1"})
			must(err)
			must(a.RaiseMinimum(ctx, writer, formats.ArchiveMinimum))
			putFile(t, a, "binlog.000001", b.file(100))
			settings := map[string]json.RawMessage{history.Key: meta.Encode(histories)}
			must((&StateWriter{Archive: a, Writer: writer}).Put(ctx, State{File: "binlog.100002", Settings: settings}))
			data := b.file(100)
			must(a.PutPart(ctx, writer, "binlog.100002", Span{0, uint64(len(data))}, bytes.NewReader(data)))

			_, err = a.Claim(ctx, Owner{ClusterID: 2, ServerUUID: "u1"})
			must(err)
			recovered := StateWriter{Archive: a, Writer: Writer{Generation: 2, Term: 1, Node: "n1"}}
			must(recovered.Put(ctx, State{File: "binlog.000001"}))
			audit, err := New(c).Audit(ctx)
			must(err)
			if _, lacks := audit.First(LacksHistory); lacks != (histories != nil) {
				t.Errorf("the archive lacks %v", audit.Lacks)
			}
		})
	}
}
