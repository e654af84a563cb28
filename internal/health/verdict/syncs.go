package verdict

import (
	"cmp"

	"kingbus/internal/base/input"
)

// Syncs says which logs the source syncs at each commit, and why.
type Syncs struct {
	Code SyncsCode `json:"code"`
	Text string    `json:"text"`
}

// SyncsCode is Syncs for programs.
type SyncsCode string

// The codes of Syncs.
const (
	// SyncsAll: kingbus leaves the variables of the source alone.
	SyncsAll SyncsCode = "all"
	// SyncsInnoDB: kingbus has set sync_binlog = 0, so a crash of the source costs a copy.
	SyncsInnoDB SyncsCode = "innodb"
)

// syncsOf returns nil if kingbus_source_syncs plays no part.
func syncsOf(f Facts) *Syncs {
	switch {
	case f.SkipsBinlogSync && f.NoSkipping != "":
		return &Syncs{SyncsInnoDB, "only InnoDB's log, until kingbus has synced the binlog again: " + f.NoSkipping}
	case f.SkipsBinlogSync:
		return &Syncs{SyncsInnoDB, "only InnoDB's log, as source-syncs=innodb asks; after a crash, it needs a copy"}
	case !f.WantsSkipping:
		return nil
	case !f.Managed:
		f.NoSkipping = "the source is not a managed server"
	}
	return &Syncs{SyncsAll, "all logs; source-syncs=innodb is not in effect: " +
		cmp.Or(f.NoSkipping, "the leader has not checked its conditions at this source yet")}
}

// SyncsObstacle returns why a failover would not replace a crashed source by itself and without a loss, or "".
func SyncsObstacle(f Facts) string {
	f.AcceptLoss, f.AcceptCrash = false, false
	if why, _ := obstacle(f); why != "" {
		return "a failover is not assured: " + why
	}
	switch g := f.Guarantee; {
	case g == nil || !g.SemiSync:
		return "commits at the source are not known to wait for kingbus"
	case len(g.Risks) > 0:
		return g.Risks[0]
	}
	return ""
}

// CrashedSource returns the way on for a source that has kept its role after a crash without the sync of its binlog.
func CrashedSource(source, candidate string) string {
	if candidate == "" {
		return source + " has crashed, and needs a copy. First start a replica that can take over"
	}
	return source + " has crashed, and needs a copy. Run `kingbus switchover " + input.Shell(candidate) +
		"`, after which kingbus rebuilds it"
}

// ShortSource reports whether kingbus replaces a source with a short binlog by itself once a replica is ready.
// Otherwise, it returns why not, or "" if kingbus_source_syncs plays no part. doubt is why Facts.Short is false.
func ShortSource(f Facts, doubt string) (automatic bool, why string) {
	if !f.Short {
		return false, doubt
	}
	f.NoCandidate, f.Promoting = "", false
	v := failoverOf(f)
	if v.Code == FailoverReady {
		return true, ""
	}
	return false, cmp.Or(v.Obstacle, "the setting failover is not auto")
}
