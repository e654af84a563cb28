package operations

import (
	"fmt"
	"time"

	"kingbus/internal/admin"
	"kingbus/internal/verdict"
)

// history has what kingbus has said during a round, and what the test has done.
type history struct {
	notes   []string // for the report of a failure
	results []string // for the line of a round that passes
	said    string   // the last verdict and advice
	// promised is when the leader was last asked, and said "nothing is lost" about promisedFor.
	promised    time.Time
	promisedFor *server
	// warned means that the operator has run a failover, although its dry run said that commits can be lost.
	warned bool
}

func (h *history) note(format string, args ...any) {
	h.notes = append(h.notes, clock(time.Now())+" "+fmt.Sprintf(format, args...))
}

func (h *history) result(format string, args ...any) {
	h.note(format, args...)
	h.results = append(h.results, fmt.Sprintf(format, args...))
}

// record notes the verdict of a leader about a server, if it has changed.
func (h *history) record(asked time.Time, about *server, s admin.Status) {
	v := s.Source.Verdict
	if v.Loss.Code == verdict.LossNothing && (h.promisedFor == about || h.promised.IsZero()) {
		h.promised, h.promisedFor = asked, about
	}
	said := fmt.Sprintf("%s about %s:\n\twrites %s: %s\n\tloss %s: %s %s\n\tfailover %s: %s %s\n\tnext step: %s",
		s.Cluster.Leader, about.Name, v.Writes.Code, v.Writes.Text, v.Loss.Code, v.Loss.Text, v.Loss.Except,
		v.Failover.Code, v.Failover.Text, v.Failover.Next, s.Source.NextStep)
	if said != h.said {
		h.said = said
		h.note("%s", said)
	}
}
