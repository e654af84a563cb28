package semisync

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"kingbus/internal/verdict"
)

// Forever is the smallest rpl_semi_sync_source_timeout that counts as waiting forever.
const Forever = 24 * time.Hour

// risks returns the reasons why a transaction that the source has confirmed to a client could be
// lost with the source. has contains the source's variables. If there are no reasons, kingbus has
// every confirmed transaction. bypasses are the reasons that let the source confirm a commit without
// kingbus.
func (o *offer) risks(has map[string]string) (all, bypasses []string) {
	prefix := "rpl_semi_sync_" + o.name + "_"
	risk := func(when bool, format string, args ...any) {
		if when {
			all = append(all, fmt.Sprintf(format, args...))
		}
	}
	if o.state() == StateDisabled {
		risk(true, "semi-sync is off at the source (%senabled)", prefix)
		return all, all
	}
	risk(o.state() == StateAsync, "the source has stopped waiting for acknowledgements")
	if ms, err := strconv.ParseInt(has[prefix+"timeout"], 10, 64); err == nil {
		wait := time.Duration(ms) * time.Millisecond
		risk(wait < Forever, "the source waits for an acknowledgement for only %s (%stimeout)", wait, prefix)
	}
	risk(has[prefix+"wait_no_replica"] == "OFF" || has[prefix+"wait_no_slave"] == "OFF",
		"the source does not wait while kingbus is not connected (%swait_no_replica)", prefix)
	risk(o.covered(), "another semi-sync replica of the source can acknowledge what kingbus lacks")
	bypasses = slices.Clone(all)
	point := has[prefix+"wait_point"]
	risk(point != "" && point != "AFTER_SYNC",
		"other sessions see transactions before kingbus has them (%swait_point = %s)", prefix, point)
	risk(has["binlog_error_action"] == "IGNORE_ERROR",
		"after an error of its disk, the source commits without a binlog (binlog_error_action = IGNORE_ERROR)")
	for _, name := range []string{"sync_binlog", "innodb_flush_log_at_trx_commit"} {
		value := has[name]
		risk(
			value != "" && value != "1",
			"a crash of the source's machine can lose commits there (%s = %s)",
			name,
			value,
		)
	}
	return all, bypasses
}

// Guarantee returns what the source promises for a confirmed commit, or nil if that is not known yet. It
// is valid only while the link lasts.
func (s Status) Guarantee() *verdict.Guarantee {
	if s.State != StateWaiting && len(s.Risks) == 0 {
		return nil
	}
	return &verdict.Guarantee{
		SemiSync: s.Enabled && s.State != StateAside, Risks: s.Risks, Bypasses: s.bypasses, Starved: s.Starved(),
	}
}
