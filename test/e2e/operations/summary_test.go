package operations

import (
	"fmt"
	"slices"
	"strings"
)

// summary has the totals of all rounds.
type summary struct {
	rounds, confirmed, automatic, rebuilds int
	needless                               int // automatic failovers of a source that no fault has hit
	repeated                               int // commands that failed, and were run again
	faults                                 map[fault]int
	commands                               map[string]int
	lost                                   map[cause]int
}

func newSummary() *summary {
	return &summary{faults: map[fault]int{}, commands: map[string]int{}, lost: map[cause]int{}}
}

func (s *summary) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d rounds\nfaults: %s\nconfirmed commits: %d\nautomatic failovers: %d\n", s.rounds,
		counts(s.faults), s.confirmed, s.automatic)
	fmt.Fprintf(&b, "of these, with a healthy source: %d\n", s.needless)
	fmt.Fprintf(&b, "commands needed: %s\ncommands repeated after a failure: %d\nrebuilds: %d", counts(s.commands),
		s.repeated, s.rebuilds)
	for _, why := range []cause{announced, excepted, unnoticed, splitBrain, unannounced} {
		fmt.Fprintf(&b, "\ncommits lost %s: %d", why, s.lost[why])
	}
	return b.String()
}

// counts lists the entries of a map in alphabetical order.
func counts[K comparable](m map[K]int) string {
	if len(m) == 0 {
		return "none"
	}
	var each []string
	for key, n := range m {
		each = append(each, fmt.Sprintf("%v: %d", key, n))
	}
	slices.Sort(each)
	return "\n\t" + strings.Join(each, "\n\t")
}
