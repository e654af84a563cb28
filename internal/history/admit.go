package history

import (
	"cmp"
	"fmt"
	"slices"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// Client is what a client of the binlog has.
type Client struct {
	// Have is its GTID set, if ByGTID is set. For MariaDB, only the set's position counts.
	Have   gtid.Set
	ByGTID bool
	// Named is the position that a client of MariaDB has sent. Have also has the deleted domains that it
	// seems to have, which prove nothing about an abandoned position.
	Named gtid.Set
	// At is a position before which it has everything, or zero.
	At binlog.Position
}

// Now describes the newest history.
type Now struct {
	Executed gtid.Set // with imported GTIDs
	Source   string   // see History.Server
	Followed []string // all sources, oldest first
}

// Refusal says why a client cannot continue in the newest history. Its text fits into error 1236.
type Refusal struct{ Reason, Next string }

func (r *Refusal) Error() string { return r.Reason + ". " + r.Next }

const (
	newCopy = "Copy its data again from the source"
	// newerCopy is for a client whose GTIDs may be right.
	newerCopy = "Copy its data again from the source, after the source has committed a transaction"
)

func refuse(next, format string, args ...any) error {
	return &Refusal{fmt.Sprintf(format, args...), next}
}

// Admit returns a *Refusal if a client has abandoned transactions, may have them, or would miss
// transactions of the newest history. It does not check for transactions that kingbus has purged.
func (l List) Admit(c Client, now Now) error {
	if c.ByGTID {
		for _, h := range slices.Backward(l) {
			if err := cmp.Or(h.checkSet(c.Named, now), h.checkSet(c.Have, now)); err != nil {
				return err
			}
		}
	}
	from := l.Current()
	if c.At.File != "" {
		from = l.Of(c.At.File)
	} else if c.ByGTID {
		from = l.Begin(c.Have)
	}
	for _, h := range l.after(from) {
		if err := h.checkPassage(c, l.AbandonedAfter(h.Number)); err != nil {
			return err
		}
	}
	return nil
}

// Begin returns the history in whose files a client with a GTID set begins: the newest one whose
// Base it has.
func (l List) Begin(have gtid.Set) int {
	n := l.Current()
	for ; n > 1; n-- {
		if Lacks(have, l.Get(n).Base.Subtract(l.AbandonedAfter(n))).IsEmpty() {
			break
		}
	}
	return n
}

// Lacks returns the transactions of a set that a client does not have.
func Lacks(have, set gtid.Set) gtid.Set {
	if left := have.Position().Clone(); set.IsMaria() && left.Pass(set) {
		return gtid.Set{}
	}
	return set.Subtract(have)
}

// notReached is Lacks for transactions from the middle of a binlog. Nothing in such a set shows where the
// GTIDs of other servers of MariaDB belong, so the sequence numbers decide.
func notReached(have, set gtid.Set) gtid.Set {
	has := have.Clone()
	for _, sid := range set.SIDs() {
		if domain, _, maria := sid.Maria(); maria {
			last, _ := have.Position().Last(domain)
			has.Add(gtid.GTID{SID: sid, GNO: last.GNO})
		}
	}
	return set.Subtract(has)
}

// Holds returns the transactions of a set that a client has. A position of MariaDB names only the
// last transaction of each domain, so only these count.
func Holds(have, set gtid.Set) gtid.Set {
	if !have.IsMaria() {
		return have.Intersect(set)
	}
	var named gtid.Set
	for _, g := range have.Position().All() {
		if set.Contains(g) {
			named.Add(g)
		}
	}
	return named.Intersect(set)
}

// checkSet refuses a GTID set with transactions that h has abandoned.
func (h History) checkSet(have gtid.Set, now Now) error {
	held := Holds(have, h.Abandoned)
	if held.IsEmpty() {
		return nil
	}
	// A GTID can belong to the newest history as well. The source may also have written it just now.
	old := held.Subtract(now.Executed).Subtract(h.Reused)
	passed := h.passedBy(have, now)
	switch {
	case passed && !slices.ContainsFunc(old.SIDs(), func(sid gtid.SID) bool { return !Writes(now.Source, sid) }):
		return nil
	case !old.IsEmpty():
		return refuse(newCopy, "The replica has transactions that were abandoned when history %d began: %s",
			h.Number, Brief(old))
	}
	return refuse(newerCopy, "The replica has GTIDs that stand for other transactions before and after the "+
		"beginning of history %d, so its data is not known: %s", h.Number, Brief(held))
}

// passedBy reports whether a GTID set proves that its client has replicated from h, or from a later
// history. The proof is a transaction of one of their sources that has written nothing abandoned.
func (h History) passedBy(have gtid.Set, now Now) bool {
	newer := have.Subtract(h.Before)
	later := now.Followed[max(0, slices.Index(now.Followed, h.Server)):]
	return slices.ContainsFunc(later, func(server string) bool {
		return Wrote(server, newer) && !Wrote(server, h.Abandoned)
	})
}

// checkPassage refuses a client that cannot pass from the previous history into h. gone are the
// transactions that later histories have abandoned.
func (h History) checkPassage(c Client, gone gtid.Set) error {
	const byPosition = newCopy + ". `kingbus export` writes the files of an earlier history"
	switch missing := notReached(c.Have, h.Missing.Subtract(gone)); {
	case h.WithoutGTIDs:
		return refuse(byPosition, "The replica is in the binlog up to %s, before history %d. That history began "+
			"without GTIDs, so it is not known which transactions the replica lacks", h.End, h.Number)
	case c.At.After(h.Fork) && h.Abandoned.IsEmpty():
		return refuse(byPosition, "The replica's position %s is after transactions without a GTID, which "+
			"history %d may lack", c.At, h.Number)
	case c.At.After(h.Fork):
		return refuse(byPosition, "The replica's position %s is after transactions that were abandoned when "+
			"history %d began: %s", c.At, h.Number, Brief(h.Abandoned))
	case !missing.IsEmpty():
		return refuse("Replicate them from another server. Or: "+newCopy,
			"The replica lacks transactions from before history %d that kingbus never received: %s",
			h.Number, Brief(missing))
	}
	return nil
}

// Brief returns the text of a set, shortened for a message.
func Brief(s gtid.Set) string {
	const most = 200
	if text := s.Line(); len(text) > most {
		return text[:most] + "..."
	}
	return s.Line()
}
