package source

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"kingbus/internal/stream"
)

// wantedKept is how long a source should keep its binlog. It is the time that operators have to repair
// a cluster that cannot reach the source.
const wantedKept = 24 * time.Hour

// Kept describes how long the source keeps its binlog. If kingbus is disconnected for longer, it
// cannot continue.
type Kept struct {
	// Seconds is the time that the source's settings give. It is less if the source has removed newer
	// binlog nevertheless, as managed services do.
	Seconds float64 `json:"seconds"`
	// Warning names the guarantee that does not hold, if the time is less than a day. NextStep tells an
	// operator how to fix it.
	Warning  string `json:"warning,omitempty"`
	NextStep string `json:"next_step,omitempty"`
}

// KeptBy returns how long the source keeps its binlog, or nil if it is not known to remove any. oldest is
// the source's oldest file, or "" if that is not known.
func KeptBy(st stream.Status, oldest string) *Kept {
	kept, next := keptBySettings(st.Source.Variables)
	if age, removed := keptInFact(st, oldest); removed && (kept == 0 || age < kept) {
		kept, next = age, "keep the binlog for at least a day, and do not run PURGE BINARY LOGS for newer files. "+
			"On RDS and Aurora: CALL mysql.rds_set_configuration('binlog retention hours', 24)"
	}
	if kept == 0 {
		return nil
	}
	k := &Kept{Seconds: kept.Seconds()}
	if kept.Round(time.Minute) >= wantedKept { // by whole seconds of the source's clock
		return k
	}
	span := kept.Round(time.Second).String()
	if kept >= time.Minute {
		span = strings.TrimSuffix(kept.Round(time.Minute).String(), "0s")
	}
	k.Warning = "the source keeps its binlog for only " + span + ": if kingbus cannot reach it for longer, " +
		"transactions can be missing, and all replicas that lack them need a new copy"
	k.NextStep = next
	return k
}

// keptBySettings returns how long the source keeps its binlog by its settings, or 0 if they set no limit.
// next is how to keep it for longer. MariaDB has the same names as MySQL.
func keptBySettings(variables map[string]string) (kept time.Duration, next string) {
	if variables["binlog_expire_logs_auto_purge"] == "OFF" {
		return 0, ""
	}
	number := func(name string) float64 {
		n, err := strconv.ParseFloat(variables[name], 64)
		if err != nil || n < 0 || n > 1e9 {
			return 0
		}
		return n
	}
	next = "SET GLOBAL binlog_expire_logs_seconds = 86400 at the source, or more, and set it in its configuration"
	if _, there := variables["binlog_expire_logs_seconds"]; !there {
		next = "SET GLOBAL expire_logs_days = 1 at the source, or more, and set it in its configuration"
	}
	seconds := cmp.Or(number("binlog_expire_logs_seconds"), number("expire_logs_days")*24*60*60)
	return time.Duration(seconds * float64(time.Second)), next
}

// keptInFact returns the age of the newest binlog that the source has removed, if kingbus has the file. The
// source's files are the newest ones of the stream, although these may have other names.
func keptInFact(st stream.Status, oldest string) (age time.Duration, removed bool) {
	base, first := numberOf(oldest)
	current, last := numberOf(st.SourceEnd.File)
	// A source that still has its file 1 has removed none. Before that, kingbus may have files of its earlier binlog.
	if oldest == "" || base != current || first == 1 || first > last || last-first >= uint64(len(st.Files)) {
		return 0, false
	}
	i := len(st.Files) - 1 - int(last-first)
	if i == 0 || st.Files[i].Created == 0 {
		return 0, false
	}
	for _, f := range st.Files[i-1:] {
		if f.Writer != st.Source.UUID { // kingbus has followed another server meanwhile
			return 0, false
		}
	}
	ended := time.Unix(int64(st.Files[i].Created)-st.Source.ClockAhead, 0)
	return max(time.Second, st.Now.Sub(ended)), true
}
