// Package history describes the histories of a cluster's binlog. It is pure code.
//
// A cluster begins in history 1. If its source no longer continues the binlog, an operator begins the
// next history, like a timeline of PostgreSQL. Each history has binlog files of its own, and their
// numbers keep rising.
//
//	history 1   ──common──┬──abandoned──┤ End
//	                     Fork
//	history 2             └┄┄missing┄┄┬──────▶
//	                                 Base
//
// A client gets the common transactions from the files of the earlier history, and continues in
// the later one. List.Admit refuses a client for which that would give wrong data.
package history

import (
	"encoding/json"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
)

// Key is the name of the List in the settings of the cluster.
const Key = "histories"

// History describes how a history differs from the previous one.
type History struct {
	Number int       `json:"number"` // from 2 on
	Began  time.Time `json:"began"`  // by kingbus's clock
	// Server is the first source of the history: its server_uuid, or "server-id-N" for a MariaDB.
	Server string `json:"server"`

	// End is the end of the previous history. Before has its transactions there.
	End    binlog.Position `json:"end"`
	Before gtid.Set        `json:"before"`
	// Fork is the position up to which all transactions are common. It is zero if there is none.
	Fork binlog.Position `json:"fork,omitzero"`

	// Abandoned are the transactions that only the previous history has.
	Abandoned gtid.Set `json:"abandoned"`
	// Reused are the abandoned GTIDs that the server has given to other transactions.
	Reused gtid.Set `json:"reused"`
	// Missing are the transactions of this history that kingbus will never get.
	Missing gtid.Set `json:"missing"`
	// Skipped are the missing GTIDs that a restore has left out. They stand for no change in this history.
	Skipped gtid.Set `json:"skipped,omitzero"`
	// Base has the transactions before the first file: the common ones, and the missing ones.
	Base gtid.Set `json:"base"`
	// Repeated are deleted domains of MariaDB into which the history goes back. Their GTIDs may occur
	// twice, so Abandoned does not say which transactions to leave out. There is no Fork then.
	Repeated []uint32 `json:"repeated,omitempty"`

	// WithoutGTIDs means that transactions may have no GTID, so the sets are incomplete.
	WithoutGTIDs bool `json:"without_gtids,omitempty"`
	// Start is the server's file with which the history begins. It is "" if the server chooses it
	// by Base. SameNames means that the files of the history keep the server's names.
	Start     string `json:"start,omitempty"`
	SameNames bool   `json:"same_names,omitempty"`
}

// Lost returns the missing transactions that may have changed data.
func (h History) Lost() gtid.Set { return h.Missing.Subtract(h.Skipped) }

// List has the histories from 2 on, oldest first. It is never changed in place.
type List []History

// Parse decodes the setting. A missing value is the empty list.
func Parse(value json.RawMessage) (list List, err error) {
	if len(value) == 0 {
		return nil, nil
	}
	if err := json.Unmarshal(value, &list); err != nil {
		return nil, fmt.Errorf("the list of histories: %w", err)
	}
	for i, h := range list {
		if h.Number != i+2 {
			return nil, fmt.Errorf("the list of histories has the number %d in the place of %d", h.Number, i+2)
		}
	}
	return list, nil
}

// Current returns the number of the newest history.
func (l List) Current() int { return len(l) + 1 }

// Get returns history n. For history 1, and after the newest one, only Number is set.
func (l List) Get(n int) History {
	if n < 2 || n > l.Current() {
		return History{Number: n}
	}
	return l[n-2]
}

// Of returns the history to which a binlog file belongs.
func (l List) Of(file string) int {
	at := binlog.Position{File: file}
	return 1 + sort.Search(len(l), func(i int) bool { return !at.After(l[i].End) })
}

// UpTo returns the list as it was while history n was the newest one.
func (l List) UpTo(n int) List { return slices.Clip(l[:n-1]) }

// after returns the histories after history n.
func (l List) after(n int) List { return l[n-1:] }

// AbandonedAfter returns the transactions that the histories after history n have abandoned. A
// client must not get them from the files of history n.
func (l List) AbandonedAfter(n int) (set gtid.Set) {
	for _, h := range l.after(n) {
		set.AddSet(h.Abandoned)
	}
	return set
}

// Skipped returns the GTIDs that a restore into the newest history leaves out by itself.
func (l List) Skipped() (set gtid.Set) {
	for _, h := range l {
		set.AddSet(h.Skipped.Subtract(l.AbandonedAfter(h.Number)))
	}
	return set
}

// Abandonment tells which transactions only an earlier history has. The source lacks their changes.
type Abandonment struct {
	List  List
	after map[int]gtid.Set // by history
}

// Has reports whether a transaction of a binlog file was abandoned.
func (a *Abandonment) Has(file string, g gtid.GTID) bool {
	n := a.List.Of(file)
	if n == a.List.Current() || g.IsZero() {
		return false
	}
	if a.after == nil {
		a.after = map[int]gtid.Set{}
	}
	if _, known := a.after[n]; !known {
		a.after[n] = a.List.AbandonedAfter(n)
	}
	return a.after[n].Contains(g)
}

// Kept returns which of the transactions in a binlog file were not abandoned since.
func (l List) Kept(file string, added gtid.Set) gtid.Set {
	for _, h := range l.after(l.Of(file)) {
		added = added.Subtract(h.Abandoned)
	}
	return added
}

// Executed returns the transactions of history n. now are those of the newest one.
func (l List) Executed(n int, now gtid.Set) gtid.Set {
	if n == l.Current() {
		return now
	}
	return l.Get(n + 1).Before
}

// Storing returns the histories whose files have, or had, a transaction with this GTID. now are the
// transactions of the newest history.
func (l List) Storing(g gtid.GTID, now gtid.Set) (numbers []int) {
	for n := 1; n <= l.Current(); n++ {
		if l.Executed(n, now).Contains(g) && !l.Get(n).Base.Contains(g) {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

// At returns the history that the cluster followed at a time.
func (l List) At(t time.Time) int {
	return 1 + sort.Search(len(l), func(i int) bool { return t.Before(l[i].Began) })
}

// mariaPrefix begins the name of a MariaDB, which has no server_uuid.
const mariaPrefix = "server-id-"

// MariaServer returns the name of a MariaDB: see History.Server.
func MariaServer(serverID uint32) string { return fmt.Sprint(mariaPrefix, serverID) }

// Writes reports whether a server gives out the GTIDs of a SID.
func Writes(server string, sid gtid.SID) bool {
	if _, id, maria := sid.Maria(); maria {
		server, _, _ = strings.Cut(server, "@") // the node of a Galera cluster
		return server == MariaServer(id)
	}
	return server == sid.UUID.String()
}

// Wrote reports whether a server has written a transaction of a set.
func Wrote(server string, set gtid.Set) bool {
	return slices.ContainsFunc(set.SIDs(), func(sid gtid.SID) bool { return Writes(server, sid) })
}

// AmbiguousError is the error for a time or a GTID that several histories have.
type AmbiguousError struct {
	What    string
	Numbers []int
	List    List
}

func (e *AmbiguousError) Error() string {
	var names []string
	for _, n := range e.Numbers {
		name := fmt.Sprint("history ", n)
		if n < e.List.Current() {
			name += ", abandoned at " + e.List.Get(n+1).Began.UTC().Format(time.DateTime+" MST")
		} else {
			name += ", the current one"
		}
		names = append(names, name)
	}
	return fmt.Sprintf("%s is in several histories of the binlog: %s", e.What, strings.Join(names, "; "))
}

// Before returns the end of the history before that of a file, or zero for the first history.
func (l List) Before(file string) binlog.Position { return l.Get(l.Of(file)).End }
