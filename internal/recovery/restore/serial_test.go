package restore

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/wire"
	"kingbus/test/kit/historytest"
)

// startedServer is a MySQL that has applied everything as soon as it starts to replicate.
type startedServer struct {
	memoryServer
	before []string // the statements until then
}

func (s *startedServer) Exec(_ context.Context, sql string) (wire.OK, error) {
	if sql == "START REPLICA" {
		s.has = "1-11"
	} else if s.has != "1-11" {
		s.before = append(s.before, sql)
	}
	return wire.OK{}, nil
}

// TestOneApplier: only a replay with a prepared XA transaction gives up its parallel workers.
func TestOneApplier(t *testing.T) {
	z, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, onePhase := range map[string]byte{"XA PREPARE": 0, "XA COMMIT ONE PHASE": 1} {
		event := append(make([]byte, binlog.HeaderSize), onePhase, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 'k')
		h := binlog.Header{Type: binlog.TypeXAPrepare, Length: uint32(len(event))}
		h.Put(event)
		packed := z.EncodeAll(event, nil)
		historytest.RunBubble(t, name, func(t *testing.T) {
			r, w := newRig(t), historytest.NewWriter(t)
			w.GNO, w.Executed, w.Time = 10, r.stream.Status().Executed.Clone(), began+10
			historytest.Follow(t, r.stream, historytest.MySQLSource(sourceUUID), "binlog.000003",
				w.Compressed(w.Begin(nil), packed, len(event)))
			g, err := r.Locate(t.Context(), Moment{Latest: true})
			if err != nil {
				t.Fatal(err)
			}
			s := &startedServer{memoryServer: memoryServer{has: "1-9", code: "0", applies: "Yes", receives: "Yes"}}
			_, err = g.Replay(t.Context(), mysqlctl.Conn{Client: s}, noReplication, func(_, _ uint64) {})
			one := slices.ContainsFunc(s.before, func(sql string) bool { return strings.HasSuffix(sql, "workers = 1") })
			if err != nil || one != (onePhase == 0) {
				t.Errorf("the replay began after %q: %v", s.before, err)
			}
		})
	}
}
