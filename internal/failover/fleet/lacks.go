package fleet

import (
	"context"
	"slices"

	"kingbus/internal/base/formats"
	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/failover/roster"
	"kingbus/internal/health"
)

// This file keeps the record of health.LeftBehind.

// maxLacks limits that record. Those of the source come first.
const maxLacks = 4 * health.MaxLacks

// lacksOf returns what a server lacks as the source. The next survey has not yet seen a promotion that has just ended.
func lacksOf(all []health.Lack, source string) (own []health.Lack) {
	for _, server := range []string{"", source} {
		for _, l := range all {
			// After a switch back, the server's difference from the last source is the repair of an older lack.
			older := func(x health.Lack) bool { return x.Kind == l.Kind && x.Name == l.Name }
			if l.Server == server && !slices.ContainsFunc(own, older) {
				l.Server = ""
				own = append(own, l)
			}
		}
	}
	return own
}

// rememberLacks stores the lacks in the findings of a list, which was read after before. The next survey repeats a
// change that has failed.
func (f *Fleet) rememberLacks(ctx context.Context, before *roster.Roster, list []Listed) {
	next := nextLacks(before.Lacks, list)
	if slices.Equal(next, before.Lacks) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, CheckTime)
	defer cancel()
	_ = f.Store.PutIf(ctx, formats.LacksKey, roster.EncodeLacks(next), func(now *roster.Roster) bool {
		return now.Idle() == nil && now.Same(before, roster.SwitchKey) && now.Same(before, formats.LacksKey)
	})
}

// nextLacks keeps each lack that the list does not disprove.
func nextLacks(stored []health.Lack, list []Listed) []health.Lack {
	i := slices.IndexFunc(list, func(l Listed) bool { return l.Source })
	if i < 0 {
		return stored
	}
	source := &list[i]
	next := slices.DeleteFunc(lacksOf(stored, source.Name), func(lack health.Lack) bool {
		accepts := func(f health.Finding) bool { return f.Accepted && slices.Contains(f.Lacks, lack) }
		// An operator who changes an option at all servers also causes a handover to one that has the new value.
		follows := func(l Listed) bool {
			sum, known := lack.At(&l.state)
			return lack.Kind == health.LacksVariable && l.Name == lack.From && known && sum == lack.Has
		}
		return !lack.Lasts(&source.state) || slices.ContainsFunc(source.Findings, accepts) ||
			slices.ContainsFunc(list, follows)
	})
	for _, l := range list {
		if l.Source {
			continue
		}
		var own []health.Lack
		for _, lack := range stored {
			_, known := lack.At(&l.state)
			_, compared := lack.At(&source.state)
			if lack.Server == l.Name && (!known || !compared) {
				own = append(own, lack)
			}
		}
		for _, found := range l.Findings.Open() {
			for _, lack := range found.Lacks {
				lack.From = source.Name
				if !slices.Contains(own, lack) {
					own = append(own, lack)
				}
			}
		}
		// The order must not depend on which parts were read, or each survey after a check would change the record.
		slices.SortStableFunc(own, func(a, b health.Lack) int {
			return slices.Compare([]string{a.Kind, a.Name}, []string{b.Kind, b.Name})
		})
		next = append(next, own...)
	}
	return next[:min(len(next), maxLacks)]
}

// LacksWithEvents returns Roster.Lacks with the events that a former source ran, and that replication has left
// disabled at the present one. found is the result of source.Events.
func (f *Fleet) LacksWithEvents(
	ctx context.Context, now *roster.Roster, source mysqlctl.Conn, found map[string]bool,
) ([]health.Lack, error) {
	ran, _ := now.Source.Events() // the caller reports that error
	lackOf := func(name string) health.Lack { return health.Lack{Kind: health.LacksEvent, Name: name} }
	stopped := map[string]bool{}
	for name, enabled := range found {
		if !enabled && (ran[name] || slices.Contains(now.Lacks, lackOf(name))) {
			stopped[name] = true
		}
	}
	var next []health.Lack
	if len(stopped) > 0 {
		disabled, known, err := source.DisabledEvents(ctx) // unlike those that an operator has disabled
		if err != nil || !known {
			return now.Lacks, err
		}
		for _, name := range disabled {
			if stopped[name] && len(next) < health.MaxLacks {
				next = append(next, lackOf(name))
			}
		}
	}
	isEvent := func(l health.Lack) bool { return l.Kind == health.LacksEvent }
	return append(next, slices.DeleteFunc(slices.Clone(now.Lacks), isEvent)...), nil
}
