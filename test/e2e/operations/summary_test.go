package operations

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// summary has the totals of all rounds.
type summary struct {
	rewinds                     uint64
	rounds, automatic, rebuilds int
	needless                    int // automatic failovers of a source that no fault has hit
	lockedOut                   int // automatic failovers of a source at which logins hang
	repeated                    int // commands that failed, and were run again
	events                      map[event]int
	faults                      map[fault]int
	worked                      map[work]int // rounds
	done                        *tally
	commands                    map[string]int
	confirmed                   map[route]int
	lost                        map[loss]int
	// cases has each loss of a round in which semi-sync was strict all the time.
	cases map[route][]string
	// outage is the longest time without a commit, and worst is its round.
	outage time.Duration
	worst  int
}

func newSummary(done *tally) *summary {
	return &summary{
		events: map[event]int{}, faults: map[fault]int{}, worked: map[work]int{}, done: done,
		commands: map[string]int{}, confirmed: map[route]int{}, lost: map[loss]int{}, cases: map[route][]string{},
	}
}

// count adds a round that has ended.
func (s *summary) count(p plan, outage time.Duration) {
	s.rounds++
	s.events[p.event]++
	if p.event == twoFaults {
		s.faults[p.faults[0]]++
		s.faults[p.faults[1]]++
	}
	if outage > s.outage {
		s.outage, s.worst = outage, p.number
	}
}

func (s *summary) lose(p plan, l loss, commits int) {
	s.lost[l] += commits
	if p.semiSync == strict && !p.has(source, semiSyncOff) {
		line := fmt.Sprintf("\n\t%d %s, in round %d: %s", commits, l.cause, p.number, p)
		s.cases[l.route] = append(s.cases[l.route], line)
	}
}

func (s *summary) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d rounds: %s\nfaults: %s\n", s.rounds, counts(s.events), counts(s.faults))
	fmt.Fprintf(&b, "rounds with work: %s\nwork done: %s\n", counts(s.worked), s.done)
	fmt.Fprintf(&b, "automatic failovers: %d\nof these, because the machine was busy: %d\n", s.automatic, s.needless)
	fmt.Fprintf(&b, "of these, because logins hung and no session was left: %d\n", s.lockedOut)
	fmt.Fprintf(&b, "commands needed: %s\ncommands repeated after a failure: %d\nrebuilds: %d\n", counts(s.commands),
		s.repeated, s.rebuilds)
	fmt.Fprintf(&b, "rewinds: %d\n", s.rewinds)
	fmt.Fprintf(&b, "longest time without a commit: %s, in round %d\n", s.outage, s.worst)
	fmt.Fprintf(&b, "confirmed commits: %s\nlost commits: %s", counts(s.confirmed), counts(s.lost))
	for _, by := range []route{direct, forwarded} {
		fmt.Fprintf(&b, "\nlost with strict semi-sync by %s: %s", by, cmp.Or(strings.Join(s.cases[by], ""), "none"))
	}
	return b.String()
}

// tally counts what several goroutines do.
type tally struct {
	mu sync.Mutex
	n  map[string]int
}

func (t *tally) add(what string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.n == nil {
		t.n = map[string]int{}
	}
	t.n[what]++
}

func (t *tally) of(what string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.n[what]
}

func (t *tally) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return counts(t.n)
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
