package verdict

import (
	"slices"
	"strings"

	"kingbus/internal/health"
)

// Exception is a case in which a failover loses confirmed commits although semi-sync is strict.
// docs/guarantees.md#exceptions explains each one.
type Exception struct {
	ID ExceptionID `json:"id"`
	// Text begins with "except".
	Text string `json:"text"`
	// PrimaryListen means that the exception also applies to clients of primary-listen.
	PrimaryListen bool `json:"primary_listen"`
}

// ExceptionID is an Exception for programs.
type ExceptionID string

// The IDs of the exceptions.
const (
	// ExceptUnseenStop: a shutdown confirms the waiting commits, and no node can see it.
	ExceptUnseenStop ExceptionID = "unseen_stop"
	// ExceptUnwatched replaces ExceptUnseenStop while no node has a direct connection to the source.
	ExceptUnwatched ExceptionID = "unwatched_stop"
	// ExceptMariaStop: a shutdown of MariaDB can confirm waiting commits, and can look like a crash.
	ExceptMariaStop ExceptionID = "mariadb_stop"
	// ExceptMariaCancel: MariaDB confirms a waiting commit at KILL QUERY, and the rest of its group at KILL.
	ExceptMariaCancel ExceptionID = "mariadb_cancel"
	// ExceptPortWindow is what remains of the four above for clients of primary-listen: see Facts.PortWindow.
	ExceptPortWindow ExceptionID = "port_window"
	// ExceptSemiSyncOff: the leader reads the settings of the source only every 2 s.
	ExceptSemiSyncOff ExceptionID = "semi_sync_off"
	// ExceptImported: the source has rows that are in no binlog, and kingbus does not manage its replicas.
	ExceptImported ExceptionID = "imported_rows"
	// ExceptAccepted: an operator has accepted a finding that can lose commits.
	ExceptAccepted ExceptionID = "accepted_finding"
	// ExceptSuspect: a failover takes a server with suspect tables if the better one fails, too.
	ExceptSuspect ExceptionID = "suspect_tables"
)

// Exceptions is a list of exceptions.
type Exceptions []Exception

// String returns the texts in one line. It leaves out ExceptPortWindow if wider exceptions include it.
func (list Exceptions) String() string {
	var texts []string
	for _, e := range list {
		if e.ID != ExceptPortWindow || len(list.DirectOnly()) == 0 {
			texts = append(texts, e.Text)
		}
	}
	return strings.Join(texts, "; ")
}

// DirectOnly returns the exceptions that do not apply to clients of primary-listen.
func (list Exceptions) DirectOnly() Exceptions {
	return slices.DeleteFunc(slices.Clone(list), func(e Exception) bool { return e.PrimaryListen })
}

// Particular returns the list without the exceptions that each healthy installation has.
func (list Exceptions) Particular() Exceptions {
	standing := []ExceptionID{ExceptUnseenStop, ExceptMariaStop, ExceptMariaCancel, ExceptPortWindow, ExceptSemiSyncOff}
	return slices.DeleteFunc(slices.Clone(list), func(e Exception) bool { return slices.Contains(standing, e.ID) })
}

// ShortExcept returns Except with a pointer in place of the exceptions that each healthy installation has.
func (l Loss) ShortExcept() string {
	own := l.Exceptions.Particular()
	if l.Except == "" || len(own) == len(l.Exceptions) {
		return l.Except
	}
	return append(own, Exception{Text: "except in the cases of docs/guarantees.md#exceptions"}).String()
}

// Names reports whether an exception applies to a client. viaPort means that the client uses primary-listen.
func (l Loss) Names(id ExceptionID, viaPort bool) bool {
	return slices.ContainsFunc(l.Exceptions, func(e Exception) bool {
		return e.ID == id && (e.PrimaryListen || !viaPort)
	})
}

// exceptionsOf returns the exceptions that apply to a source with strict semi-sync.
func exceptionsOf(f Facts) (list Exceptions) {
	// These are the values of Exception.PrimaryListen. The port holds responses only for a source that kingbus
	// would replace itself.
	all, direct := true, !f.Managed || f.Follow || len(f.FaultyPorts()) > 0
	add := func(applies bool, id ExceptionID, clients bool, text string) {
		if applies {
			list = append(list, Exception{ID: id, Text: text, PrimaryListen: clients})
		}
	}
	runs, maria := f.Ending == EndUnknown, f.MariaDB && f.Ending != EndRead
	add(runs && f.Witnessed, ExceptUnseenStop, direct,
		"except if it is stopped normally while it is frozen or no node reaches it")
	add(runs && !f.Witnessed, ExceptUnwatched, direct, "except if it is stopped normally while kingbus is not "+
		"connected, which kingbus sees only over a direct connection to a managed server")
	add(maria, ExceptMariaStop, direct, "except waiting commits that MariaDB confirms at a normal stop")
	add(maria, ExceptMariaCancel, direct,
		"except waiting commits that MariaDB confirms at KILL, KILL QUERY or a driver's query timeout")
	cause := "it is stopped normally"
	if f.MariaDB {
		cause += ", or a commit is killed,"
	}
	add(f.PortWindow && len(list.DirectOnly()) > 0, ExceptPortWindow, all,
		"except if "+cause+" in the half second in which kingbus loses it")
	add(runs, ExceptSemiSyncOff, all, "except if it is lost within seconds after its semi-sync is turned off")
	add(f.Imported && !f.Managed, ExceptImported, all,
		"except rows that the source has imported without a binlog, unless its replicas have the same dump")
	accepted := f.Accepted.Exceptions(health.ClaimNoLoss)
	add(accepted != "", ExceptAccepted, all, accepted)
	add(len(f.Relaxed) > 0, ExceptAccepted, all, "except as accepted with "+health.RelaxedFailover+": rows that "+
		strings.Join(f.Relaxed, " or ")+" loses in a crash")
	add(len(f.SuspectSpares) > 0, ExceptSuspect, all, "except if a failover has to promote "+
		strings.Join(f.SuspectSpares, " or ")+", which may have wrong rows")
	return list
}
