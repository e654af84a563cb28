package switchover

import (
	"errors"
	"strings"
	"testing"
	"time"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/raftlog/meta"
)

// TestStoredBytes: a switch and a server of 0.3.0 with all fields are stored again with the same
// bytes.
func TestStoredBytes(t *testing.T) {
	const (
		storedSwitch = `{"id":"7","failover":true,"automatic":true,"promoted":true,"lock_out":true,"older":true,` +
			`"to":"b","from":"a","step":"done","executed":"0-1-2","semi_sync":true,"started":"2026-01-02T03:04:05Z",` +
			`"seconds":1.5,"error":"e","took":[{"step":"check","seconds":0.5}]}`
		storedServer = `{"name":"n","host":"h","port":1,"user":"u","password":"p","ca":"c","uuid":"i","unguarded":"g"}`
	)
	sw, err := decodeSwitch([]byte(storedSwitch))
	if got := string(encodeSwitch(sw)); err != nil || got != storedSwitch {
		t.Errorf("got %s, %v", got, err)
	}
	server, err := decodeServer([]byte(storedServer))
	if got := string(encodeServer(server)); err != nil || got != storedServer {
		t.Errorf("got %s, %v", got, err)
	}
}

// TestSwitchDuringUpgrade: nodes of 0.2.0 cannot read a switch with lock_out or older. They would
// name no source for applications, and would not fail over. So such a switch is refused until
// format 5.
func TestSwitchDuringUpgrade(t *testing.T) {
	for _, tc := range []struct {
		want    Switch
		format  uint16
		refused bool
	}{
		{Switch{To: "r1"}, 3, false},
		{Switch{To: "r1", Promoted: true}, 3, false},
		{Switch{To: "r1", Failover: true}, 3, false},
		{Switch{To: "r1", LockOut: true}, 3, true},
		{Switch{To: "r1", Older: true}, 4, true},
		{Switch{To: "r1", LockOut: true, Older: true}, 5, false},
	} {
		k := &fakeCluster{}
		k.status.Node.Format = tc.format
		m := NewRunner(configOf(NewFleet(k, newStubHost(k), nil), nil, nil)).parts()
		if err := m.Add(t.Context(), mysqlctl.Server{Name: "r1", Host: "h", Port: 1, User: "u"}); err != nil {
			t.Fatal(err)
		}
		_, err := m.Start(t.Context(), tc.want, time.Now())
		stored := k.Settings().Values[switchKey]
		if !tc.refused {
			if err != nil || stored == nil {
				t.Errorf("%+v: %v", tc, err)
			}
			continue
		}
		refused := errors.Is(err, meta.ErrOldFormat) && strings.Contains(err.Error(), "finish the upgrade")
		if !refused || stored != nil {
			t.Errorf("%+v: got %v, and stored %s", tc, err, stored)
		}
		if _, err := m.DryRun(t.Context(), tc.want); !errors.Is(err, meta.ErrOldFormat) {
			t.Errorf("%+v: the dry run returns %v", tc, err)
		}
	}
}
