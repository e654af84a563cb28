package undo

import (
	"fmt"
	"slices"
	"time"

	"kingbus/internal/mysql/rows"
	"kingbus/internal/storage/scan"
)

// IncludeLater is the command's flag for Request.IncludeLater.
const IncludeLater = "--include-later"

// What becomes of a row in an event: see record.picks.
const (
	pickStays byte = iota
	pickSelected
	pickLater
)

const (
	// maxLater limits Plan.Later, which must be complete. maxLaterValues limits the values of an entry, and laterSize
	// is about its memory in bytes.
	maxLater, maxLaterValues, laterSize = 10_000, 8, 2 << 10
	// withoutFollowing is the way on if the later changes cannot all be undone.
	withoutFollowing = "leave out " + IncludeLater + ". Then name the later transactions that you want to undo, or " +
		"give --skip-changed"
)

// follower is the part of the first pass for Request.IncludeLater. It follows the rows of the chosen changes by the
// bytes of their keys, and chooses each later change of them. That can give a row another key, which it then follows,
// too. From then on, these changes are like all chosen ones, with the same refusals and the same search for conflicts.
type follower struct {
	*decoder
	keys map[token]bool
	// selected says that the present event passes the filters in a chosen transaction. picks has its rows so far.
	selected bool
	// caused says that the event has the cascades of a later change.
	caused  bool
	picks   []byte
	changes int // that it has chosen
	// took and left say whether the present transaction has changes that it has chosen, and others.
	took, left bool
	// transactions describes those with such changes, by name. unsettled names the XA transactions among them that
	// are not committed so far, by XID.
	transactions map[string]laterTransaction
	unsettled    map[string]string
}

type laterTransaction struct {
	committed time.Time
	partial   bool
}

// newFollower returns nil unless the request needs a follower.
func (j *job) newFollower() *follower {
	if !j.req.IncludeLater {
		return nil
	}
	return &follower{
		decoder: j.newDecoder(), keys: map[token]bool{}, transactions: map[string]laterTransaction{},
		unsettled: map[string]string{},
	}
}

// begin starts a rows event, and reports whether it may change followed rows. t may be nil.
func (f *follower) begin(t *table, selected bool) bool {
	if f == nil {
		return false
	}
	follows := t != nil && t.chosen && t.key != nil
	f.selected, f.caused, f.picks, f.left = selected, false, f.picks[:0], f.left || !follows
	return follows
}

// beginCascade starts an event with child rows. All of them are chosen. If a later change among the picks of their
// parents may have caused them, they count as later changes, too.
func (f *follower) beginCascade(parents []byte) {
	if f != nil {
		f.caused = slices.Contains(parents, pickLater)
		f.selected, f.picks = !f.caused, f.picks[:0]
	}
}

// wants is shape.wants, but also takes the later changes of followed rows. It must get each row once.
func (f *follower) wants(s *shape, r *rows.Reader) (matches, known bool) {
	if f == nil || s.key == nil && !f.caused {
		return s.wants(r)
	}
	var keys []token
	for _, m := range []*rows.Image{&r.Before, &r.After} {
		if m.Raw != nil && s.key != nil {
			keys = append(keys, f.uniqueToken(s, m, s.keyAt))
		}
	}
	known = true
	if f.selected {
		matches, known = s.wants(r)
	}
	switch {
	case matches:
		f.picks = append(f.picks, pickSelected)
	case f.caused || f.keys[keys[0]] || f.keys[keys[len(keys)-1]]:
		f.picks, f.changes, f.took = append(f.picks, pickLater), f.changes+1, true
	default:
		f.picks, f.left = append(f.picks, pickStays), true
		return false, known
	}
	for _, key := range keys {
		f.keys[key] = true
	}
	return true, known
}

// picked returns record.picks for the present event. It refuses what is too much to follow or to list.
func (f *follower) picked() ([]byte, error) {
	if f == nil {
		return nil, nil
	}
	if most := min(maxLater, f.memory.limit/4/laterSize); f.changes > most {
		return nil, &Refusal{
			fmt.Sprintf("the rows have more than %d later changes, which are too many to list and to check", most),
			withoutFollowing,
		}
	}
	if len(f.keys) > f.memory.maxEntries() {
		return nil, &TooLarge{Refusal{
			fmt.Sprintf("following more than %d rows needs more memory than is free", f.memory.maxEntries()),
			f.ifNode("raise memory-limit of the node, or ", "") + withoutFollowing,
		}}
	}
	f.memory.followed = len(f.keys)*entrySize + f.changes*laterSize
	return slices.Clone(f.picks), f.memory.reserve(1, 0)
}

// end ends a transaction. Rows that were followed through a change that does not count would be the wrong ones.
func (f *follower) end(tx *scan.Transaction, name func() string) error {
	if f == nil {
		return nil
	}
	switch {
	case tx.Outcome == scan.XACommit:
		delete(f.unsettled, tx.XID)
	case tx.Outcome == scan.XARollback && f.unsettled[tx.XID] != "":
		return uncommitted(f.unsettled[tx.XID])
	case !f.took:
	case tx.Outcome == scan.RolledBack:
		return uncommitted(name())
	case tx.Outcome == scan.Prepared:
		f.unsettled[tx.XID] = name()
		fallthrough
	default:
		f.transactions[name()] = laterTransaction{tx.Time, f.left}
	}
	f.took, f.left = false, false
	return nil
}

func uncommitted(name string) error {
	return &Refusal{name + " has changed the same rows later, but is not committed", withoutFollowing}
}

// checkFollowed returns a refusal unless the follower has seen all later changes.
func (c *collector) checkFollowed() error {
	if c.follower == nil {
		return nil
	}
	for _, name := range c.follower.unsettled {
		return uncommitted(name)
	}
	switch {
	case c.statements > 0:
		return &Refusal{c.statement + " may have changed the same rows later, but the binlog lacks its full row " +
			"images", withoutFollowing}
	case c.hasGap():
		return &Refusal{"the source has later transactions that this binlog lacks, and they may have changed the " +
			"same rows", withoutFollowing}
	}
	for _, t := range c.chosen {
		if t.key == nil {
			c.warn("%s has no key, so %s cannot follow its rows. Their later changes are still conflicts, "+
				"unless they cancel out", t, IncludeLater)
		}
	}
	return nil
}

// listLater adds a later change that the script undoes to the plan.
func (r *reverser) listLater(c *change) {
	name, sample := r.record.transaction, c.sample(r.reread(c))
	tx, shown := r.follower.transactions[name], min(len(sample.Values), maxLaterValues)
	entry := LaterChange{
		Table: c.shape.String(), Sample: sample, MoreValues: len(sample.Values) - shown,
		By: Transaction{name, tx.committed}, Connection: r.record.connection, Partial: tx.partial,
	}
	entry.Values = append([]SampleValue{}, sample.Values[:shown]...)
	r.plan.Later = append(r.plan.Later, entry)
}

// warnOfLater adds the warnings for Plan.Later.
func (r *reverser) warnOfLater() {
	partial := map[string]bool{}
	for _, l := range r.plan.Later {
		if l.Partial {
			partial[l.By.Name] = true
		}
	}
	if n := len(r.plan.Later); n > 0 {
		r.warn("later changes of the same rows that the script also undoes: %d. They may be somebody's good work, "+
			"so check each of them in the plan", n)
	}
	if len(partial) > 0 {
		r.warn("later transactions that are undone only in part, because they have also changed other rows: %d. "+
			"If their rows belong together, like both sides of a transfer, name these transactions too", len(partial))
	}
}

// RowsOverwritten reports whether Request.IncludeLater may remove some of the conflicts.
func (p *Plan) RowsOverwritten() bool {
	for _, r := range p.ChangedRows {
		if r.Why == whyChanged || r.Why == whyBack || r.Why == whyKey {
			return true
		}
	}
	return false
}
