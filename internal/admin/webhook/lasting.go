package webhook

import (
	"cmp"
	"slices"
	"time"

	"kingbus/internal/health/severity"
)

const (
	// A condition ends when it has been absent for endAfter. If it has come back within forgetAfter, it must be
	// absent for flappingEndAfter.
	endAfter, flappingEndAfter, forgetAfter = 2 * time.Minute, 30 * time.Minute, time.Hour
	// passingGrace is how much longer a passing condition may last, because the findings follow its end with a delay.
	passingGrace = 30 * time.Second
	// maxStep limits the time for which one look counts, because the node may have been frozen.
	maxStep = 15 * time.Second
	// maxOpen limits the conditions in the stored record.
	maxOpen = 200
)

// tracker finds the conditions that last. Each node has one, so a new leader does not count from zero.
type tracker struct {
	looked time.Time
	marks  map[subject]*mark
}

type mark struct {
	level           string
	present, absent time.Duration
	open, hasEnded  bool
	told            bool // at the last look
	// passing is that of View when the condition was last present. Such a condition counts from zero each time, so that
	// the short suspicions of several migrations do not add up.
	passing bool
}

// look returns the lasting conditions, the worst ones first. told are those that the receiver knows.
func (t *tracker) look(now time.Time, present, told []condition, v View) (open []condition) {
	step := min(now.Sub(cmp.Or(t.looked, now)), maxStep)
	t.looked = now
	for _, c := range slices.Concat(present, told) {
		if t.marks[c.subject] == nil {
			t.marks[c.subject] = &mark{level: c.Level, present: -step}
		}
	}
	for s, m := range t.marks {
		if i := index(present, s); i >= 0 {
			m.level, m.present, m.absent = present[i].Level, m.present+step, 0
			m.passing = v.passing(s)
		} else if !m.open || !v.hides(s) {
			m.absent += step
		}
		known, delay := index(told, s) >= 0, severity.Delay(s.Code, m.level)
		if m.passing {
			delay += passingGrace
		}
		if m.passing && m.absent > 0 {
			m.present = 0
		}
		m.judge(known, delay)
		if m.open {
			open = append(open, condition{s, m.level})
		} else if m.absent >= forgetAfter && !known {
			delete(t.marks, s)
		}
	}
	slices.SortFunc(open, func(a, b condition) int {
		return cmp.Or(rank(b.Level)-rank(a.Level),
			slices.Compare([]string{a.Code, a.Server, a.Name}, []string{b.Code, b.Server, b.Name}))
	})
	return open
}

// judge opens a condition that has been present for the time begin in all, and ends one that is absent.
func (m *mark) judge(told bool, begin time.Duration) {
	end := endAfter
	if m.open && m.hasEnded {
		end = flappingEndAfter
	}
	endSent := m.told && !told && m.absent > 0 // the leader has counted from an earlier time
	m.told = told
	if m.absent >= end || endSent {
		m.hasEnded, m.open, m.present = m.hasEnded || m.open, false, 0
	} else if told || m.present >= begin && m.absent == 0 {
		m.open = true
	}
}

func index(list []condition, s subject) int {
	return slices.IndexFunc(list, func(c condition) bool { return c.subject == s })
}

// ageGaps lowers the recorded level of the archive's gaps once they are all old. A gap does not end, so a later one
// is sent only because it raises the level again.
func ageGaps(told, open []condition) {
	gaps := subject{Code: "archive_gaps"}
	if i := index(told, gaps); i >= 0 && slices.Contains(open, condition{gaps, info}) {
		told[i].Level = info
	}
}

// changes returns at most limit items for a receiver that knows told, and what it knows after them.
func changes(now time.Time, told, open []condition, limit int) (items []Item, after []condition) {
	add := func(kind string, c condition) {
		names := slices.DeleteFunc([]string{c.Name, c.Server}, func(name string) bool { return name == "" })
		items = append(items, Item{Kind: kind, Level: c.Level, Code: c.Code, Names: names, Time: now})
	}
	after = slices.Clone(told)
	for _, c := range open {
		switch i := index(after, c.subject); {
		case len(items) == limit:
		case i < 0 && (len(after) < maxOpen || c.Level == critical):
			add(began, c)
			after = append(after, c)
		case i >= 0 && rank(c.Level) > rank(after[i].Level):
			add(began, c)
			after[i] = c
		}
	}
	for _, c := range told {
		if index(open, c.subject) < 0 && len(items) < limit {
			add(ended, c)
			after = slices.DeleteFunc(after, func(other condition) bool { return other == c })
		}
	}
	return items, after
}
