package variable

import "time"

// MaxFailoverLimit is the highest Values.FailoverLimit.
const MaxFailoverLimit = 1000

// steering returns the variables that limit automatic failovers, and reads at replicas.
func steering() []Definition {
	return []Definition{
		count(Definition{
			Name: "kingbus_failover_limit", Min: 1, Max: MaxFailoverLimit,
			Setting: Setting{
				Key: "failover-limit", Value: "N", Default: "1", Before: "switch-hook",
				Help: "how many automatic failovers an hour may have; a rejoin, a switchover or a failover by an " +
					"operator resets the count",
			},
		}, func(v *Values) *int { return &v.FailoverLimit }),
		duration(Definition{
			Name: "kingbus_failover_delay", Unit: "milliseconds", Max: uint64(time.Hour / time.Millisecond),
			Setting: Setting{
				Key: "failover-delay", Value: "DURATION", Default: "0", Before: "switch-hook",
				Help: "how long the source must be lost before an automatic failover, also after a crash; " +
					"0 = as soon as a majority has lost it, after 0.5 to 4 s",
			},
		}, func(v *Values) *time.Duration { return &v.FailoverDelay }, 0, time.Hour),
		duration(Definition{
			Name: "kingbus_failover_stalled", Unit: "milliseconds", Max: uint64(24 * time.Hour / time.Millisecond),
			Setting: Setting{
				Key: "failover-stalled", Value: "DURATION", Default: "0", Before: "switch-hook",
				Help: "with failover=auto, also replace a MySQL source with strict semi-sync in which a commit hangs " +
					"for this long, and at least for 15 s; it must exceed your longest commit; 0 = never",
			},
		}, func(v *Values) *time.Duration { return &v.FailoverStalled }, 0, 24*time.Hour),
		duration(Definition{
			Name: "kingbus_replica_max_lag", Unit: "milliseconds", Max: uint64(24 * time.Hour / time.Millisecond),
			Setting: Setting{
				Key: "replica-max-lag", Value: "DURATION", Default: "0", Before: "switch-hook",
				Help: "the lag of a managed replica above which /replica/ADDRESS returns 503; 0 = no limit",
			},
		}, func(v *Values) *time.Duration { return &v.ReplicaMaxLag }, 0, 24*time.Hour),
	}
}
