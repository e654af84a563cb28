package mysqlctl

import (
	"testing"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/test/kit/bubble"
)

// TestOverdue: only a channel that may still look up a name gets more time.
func TestOverdue(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, tc := range []struct {
			host, failure string
			late          time.Duration
			want          bool
		}{
			{"k1", "", 5 * time.Second, false}, {"k1", "", 7 * time.Second, true},
			{"k1", "Access denied", time.Second, true}, {"127.0.0.1", "", time.Second, true},
		} {
			channel := instance.Channel{
				"Source_Host": tc.host, "Replica_IO_Running": "Connecting", "Last_IO_Error": tc.failure,
			}
			if overdue(channel, time.Now().Add(-tc.late)) != tc.want {
				t.Errorf("%+v", tc)
			}
		}
	})
}
