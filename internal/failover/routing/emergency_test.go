package routing

import (
	"testing"

	"kingbus/internal/failover/fleet"
	"kingbus/internal/mysql/instance"
)

func TestStarves(t *testing.T) {
	const mark = "/*kingbus-emergency*/"
	for name, tc := range map[string]struct {
		record         *EmergencyRecord
		mark           string
		majority, want bool
	}{
		"no majority, so commits wait":  {},
		"restarted, and not forwarding": {record: &EmergencyRecord{}, want: true},
		"begun at another node":         {mark: mark, want: true},
		"the majority has returned":     {mark: mark, majority: true},
	} {
		cfg := EmergencyConfig{Record: tc.record, Majority: func() bool { return tc.majority }}
		replica := instance.Of(map[string]string{"init_replica": tc.mark}, false)
		if got := NewRouter(&fleet.Fleet{}).Emergency(cfg).Starves(replica); got != tc.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
