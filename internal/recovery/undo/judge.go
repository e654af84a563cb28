package undo

import (
	"context"
	"slices"
)

// judge decides which chosen changes are left out. It gets all changes of the spool, the newest first.
//
// With Request.SkipChanged, a conflict can also concern changes that it has passed already: the newer ones of the same
// row, and children that precede their parent. So it reads the spool again until it learns nothing new.
type judge struct {
	later     later
	needs     []need
	histories *histories
	survey    *survey
	// others, skips and follows are job.others, Request.SkipChanged and Request.IncludeLater.
	others, skips, follows bool
	// acceptsBack says that Request.Despite has DoubtBack.
	acceptsBack bool
	// lost has the parents that are left out, and that can follow their children in the script.
	lost map[token]lostParent
	// again says that a decision of this pass is outdated.
	again bool
}

// verdict says why a change is left out, and because of which transaction. It is empty if the change is undone.
type verdict struct {
	why, by string
	// superseded says that a change that stays has overwritten this one before the row's newer chosen changes. Their
	// undo then brings back that good write, so it does not depend on this change.
	superseded bool
}

type lostParent struct {
	at              uint64 // later.done
	transaction, by string
}

// maxPasses limits the passes of a judge. The script's guards refuse what they have missed.
const maxPasses = 16

// newJudge returns a judge that is ready for the last pass.
func (j *job) newJudge(ctx context.Context, s *survey) (*judge, error) {
	g := &judge{
		histories: &j.histories, survey: s, others: j.others, skips: j.req.SkipChanged, lost: map[token]lostParent{},
		follows: j.req.IncludeLater, acceptsBack: slices.Contains(j.req.Despite, DoubtBack),
	}
	g.again = g.others && g.entries() > 0
	d := j.newDecoder()
	d.writes = true
	for pass := 0; ; pass++ {
		g.later = later{watched: j.watched, counts: map[token]count{}, limit: j.memory.maxEntries()}
		if !g.again || pass == maxPasses {
			return g, nil
		}
		g.again = false
		err := j.records(ctx, func(r record) error {
			if r.shape == nil {
				g.later.add(r.effect())
			} else if changes, err := d.decode(r); err == nil { // the last pass reports the error
				for i := range slices.Backward(changes) {
					g.decide(&changes[i], r.transaction)
				}
			}
			return j.memory.reserve(rowCopies, g.entries())
		})
		if err != nil {
			return nil, err
		}
	}
}

// entries counts those of the maps of tokens.
func (g *judge) entries() int {
	return len(g.later.counts) + len(g.survey.parents) + len(g.lost) + g.histories.entries()
}

// decide takes the next change. A change that is left out stays, like one that is not chosen.
func (g *judge) decide(c *change, transaction string) (v verdict) {
	if !c.chosen {
		g.later.stays(c, transaction)
		return v
	}
	g.later.done++
	if !g.others {
		return v
	}
	row := g.histories.of(c)
	switch {
	case row == nil || row.cause == 0:
		v = g.conflict(c, transaction, row)
	case row.cause == g.later.done:
		v = row.verdict
	default:
		v = verdict{why: whyRow, by: row.verdict.by}
	}
	if v.why != "" {
		g.later.stays(c, v.by)
	}
	g.later.markLost(c, v.why != "", v.by)
	for _, t := range c.restoredParents() {
		if _, known := g.lost[t]; !known && g.survey.returns(t) && g.later.has(t.as(tokenLost)) {
			g.lost[t], g.again = lostParent{g.later.done, transaction, v.by}, true
		}
	}
	return v
}

// conflict returns the conflict of a change itself, and records it in the history of its row, which may be nil.
func (g *judge) conflict(c *change, transaction string, row *rowHistory) (v verdict) {
	g.needs = c.needs(g.needs[:0])
	if g.skips {
		g.needs = slices.DeleteFunc(g.needs, func(n need) bool { return n.why == whySimilar })
	}
	v.why, v.by = g.later.conflict(g.needs)
	// The follower cannot choose changes without a key. If they cancel out, it need not.
	if v.why == whyBack && (g.acceptsBack || g.follows && c.shape.key == nil) {
		v = verdict{}
	}
	for _, r := range only(c.before.parents, c.after.parents) {
		if p := g.lost[r.token.as(tokenParent)]; v.why == "" && p.at > g.later.done && p.transaction == transaction {
			v.why, v.by = whyLost, p.by
		}
	}
	if v.why == "" || row == nil {
		return v
	}
	if c.shape.key == nil { // equal rows share a history, but only a conflict of their keys concerns them all
		v.superseded = !slices.Contains([]string{whyKey, whyChild, whyParent, whyLost}, v.why)
	} else {
		v.superseded = g.later.overwritten(g.needs, row.newest)
	}
	if v.superseded {
		g.histories.forgetColumns(c)
	} else {
		row.cause, row.verdict, g.again = g.later.done, v, g.again || g.later.done > row.newest
	}
	return v
}
