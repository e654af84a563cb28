package source

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kingbus/internal/mysql/binlog"
	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/history"
)

// This file decides how to follow a MariaDB server. It is pure code, like plan.go.
//
// As long as a file and a position lead to the place where the stream ends, they are used. The stream
// then has the files and positions of the source. Otherwise, GTIDs find the place: on another server,
// and if the source's files were purged, renamed, or begun again. MariaDB then leaves out, in each
// domain, everything up to the last transaction that the stream has (gtid_find_binlog_file and
// send_event_to_slave in MariaDB's sql/sql_repl.cc).

// mariaFacts are what only MariaDB servers report. Their gtid_binlog_state is in facts.executed.
type mariaFacts struct {
	// applied is gtid_slave_pos: the last transactions that the server has applied as a replica.
	applied gtid.Position
	idle    gtid.Position // see idleVariable
	// begins returns the binlog state in the GTID_LIST of a file, in any order. It is empty if the file has
	// none.
	begins func(file string) (gtid.Set, error)
	// before returns the last transactions before a position, or false if no event begins there.
	before func(at binlog.Position) (gtid.Position, bool, error)
	// quick means that a place in the files counts as valid without a call of before, for which the server
	// may read a whole file.
	quick bool
	node  Node
}

// MariaUUID returns the text that takes the place of a server's UUID in the cluster's log. MariaDB servers
// have no UUID. For servers that share a server_id, see Node.
func MariaUUID(serverID uint32) string { return history.MariaServer(serverID) }

// id returns the UUID under which the stream knows the server.
func (f *facts) id() string {
	if f.maria {
		return MariaUUID(f.serverID)
	}
	return f.uuid
}

// otherMaria is other for two MariaDB servers.
func (s *standing) otherMaria(f *facts) bool {
	id, _, _ := strings.Cut(s.source.UUID, "@") // see linkID
	return id != "" && id != f.id() || s.peer(f)
}

// linkID returns the UUID of the source for a link with the plan p. While kingbus continues by position,
// it is the same server, even if its server_id has changed.
func (f *facts) linkID(s standing, p plan) string {
	switch {
	case f.maria && !s.fresh && !p.newFiles && s.at.File != "":
		return cmp.Or(s.source.UUID, MariaUUID(s.source.ServerID)) // links before format 5 had no UUID
	case p.newFiles && f.node.Cluster != "": // the UUID tells the stream whose files its position refers to
		return f.id() + "@" + f.node.ID
	}
	return f.id()
}

// knowsDomains reports whether it is known up to where the stream has the transactions of a MariaDB
// server. A stream from before format 5 learns that from the next file of the source.
func (s *standing) knowsDomains() bool {
	h := s.histories.Get(s.histories.Current()) // it may have begun with no transaction at all
	return s.transactions == 0 || !s.executed.IsEmpty() || h.Number > 1 && !h.WithoutGTIDs
}

// mariaPlan returns the plan for a MariaDB server, if the stream knows its own GTIDs and is not empty.
func mariaPlan(f *facts, s standing, maxAsk uint64) (plan, error) {
	if err := checkCluster(f, s); err != nil {
		return plan{}, err
	}
	if there, err := f.continues(s); err != nil {
		return plan{}, err
	} else if there {
		p := plan{at: s.at, ask: s.at.Pos}
		if p.ask > maxAsk {
			p.ask = binlog.MagicSize
		}
		return p, nil
	}
	if err := checkGalera(f, s); err != nil {
		return plan{}, err
	}
	if err := checkDomains(f, s); err != nil {
		return plan{}, err
	}
	p := plan{at: binlog.Position{Pos: binlog.MagicSize}, ask: binlog.MagicSize, byDomain: true, newFiles: true}
	for _, g := range f.ends(s) {
		p.after.Add(g)
	}
	if s.other(f) || s.at.File == "" {
		return p, nil
	}
	file, there := f.file(s.at.File)
	if there = f.locked || there && s.at.Pos <= file.size; there && s.renumbered && s.replaced != s.at {
		p.at, p.newFiles = s.at, false // the source has not sent everything yet that it had before kingbus came
		return p, nil
	}
	if f.locked {
		return plan{}, errLocked
	}
	oldest := f.files[0].name
	begins, err := f.last(oldest)
	if err != nil {
		return plan{}, err
	}
	// After a reset, gtid_slave_pos can still have the stream's domains, which then look deleted.
	reset := !f.mayContinue(s) && !s.executed.IsEmpty() &&
		!slices.ContainsFunc(s.executed.Position().All(), f.executed.Contains)
	if reset || slices.ContainsFunc(f.ends(s), func(g gtid.GTID) bool { return !begins.Contains(g) }) {
		return plan{}, &Problem{
			Kind: KindReset, Diverged: true,
			At: s.at,
			Reason: fmt.Sprintf("the source's binlog files, %s to %s, are not those that kingbus has read: it was "+
				"reset or restored, log_bin was changed, or this is another server with the same server_id",
				oldest, f.files[len(f.files)-1].name),
			Action: ownServerID + ". " + otherFiles,
		}
	}
	for _, g := range begins.Position().All() { // the stream knows g from before a deletion of its domain
		if last, _ := s.executed.Position().Last(domainOf(g.SID)); g != last {
			return plan{}, lostHistory(s.at, gtid.FromBinlogState([]gtid.GTID{g}))
		}
	}
	if p.purged = !there && precedes(s.at.File, oldest); p.purged && !s.renumbered {
		return planAfterPurge(s.at, oldest), nil
	}
	p.lost = fmt.Sprintf("the source's binlog files, from %s on, do not continue the file %s that kingbus has read; "+
		"kingbus has all transactions from before them, continues by GTID, and numbers its own files",
		oldest, s.at.File)
	return p, nil
}

// continues reports whether the stream's place in the source's files is still valid. If only that place
// shows that this is the same binlog, the server must have the same GTIDs before it.
func (f *facts) continues(s standing) (bool, error) {
	if s.at.File == "" || s.replaced == s.at || s.peer(f) {
		return false, nil
	}
	if file, there := f.file(s.at.File); !f.locked && (!there || s.at.Pos > file.size) {
		return false, nil
	}
	if !s.renumbered && !s.other(f) || f.quick {
		return true, nil
	}
	if s.at.Pos > longScan && !s.other(f) && !f.locked {
		if there, err := f.readInOrder(s); there || err != nil {
			return there, err
		}
	}
	last, there, err := f.before(s.at)
	return there && f.endsAt(s, last), err
}

// longScan is a position from which facts.before delays commits: before 11.4, MariaDB reads the file up to it.
const longScan = 16 << 20

// readInOrder reports whether the stream's last transaction of each domain came from the source's current
// file, or is the last one before that file. Then the stream has none from after its position.
func (f *facts) readInOrder(s standing) (bool, error) {
	last, there, err := f.before(binlog.Position{File: s.at.File, Pos: binlog.MagicSize})
	last = last.Clone()
	for _, sid := range s.inFile {
		if g, known := s.executed.Position().Last(domainOf(sid)); known {
			last.Add(g)
		}
	}
	return there && f.endsAt(s, last), err
}

// checkDomains compares the transactions of a MariaDB server with those of the stream.
func checkDomains(f *facts, s standing) error {
	lacking := f.lacks(s)
	switch {
	case lacking.IsEmpty():
	case s.other(f):
		return &Problem{
			Kind: KindBehind, Diverged: true,
			At: s.at,
			Reason: "this server cannot take the place of the source: it lacks transactions that kingbus has, up to " +
				clip(lacking),
			Action: onPurpose + "let the server fetch them from kingbus. Run on it: CHANGE MASTER TO a node of " +
				"kingbus with MASTER_USE_GTID=slave_pos, START SLAVE, wait until it has them, STOP SLAVE. kingbus " +
				"then retries by itself",
		}
	default:
		return &Problem{
			Kind: KindBehind, Diverged: true,
			At: s.at,
			Reason: "the source is behind kingbus: it was reset, restored, or lost the end of its binlog in a crash. " +
				"It lacks transactions up to " + clip(lacking),
			Action: stopWrites + onPurpose + "copy the missing transactions from kingbus to the source " +
				"(mariadb-binlog --read-from-remote-server)",
		}
	}
	if f.locked || len(f.files) == 0 {
		return nil // the source itself checks the rest
	}
	begins, err := f.last(f.files[0].name)
	if err != nil {
		return err
	}
	missing := begins.Subtract(s.executed)
	if len(s.begins.Repeated) > 0 { // the oldest file may be from before a deletion: see difference.goneBefore
		missing = missing.Subtract(s.begins.Abandoned)
	}
	if !missing.IsEmpty() {
		return &Problem{
			Kind: KindLostHistory, Diverged: true,
			At:     s.at,
			Reason: "the source no longer has history that kingbus does not have: it has purged " + clip(missing),
			Action: restoreFiles,
		}
	}
	return nil
}

// progress returns which transactions the server has.
func (f *facts) progress() gtid.Progress {
	return gtid.Progress{Logged: f.executed, Applied: f.applied}
}

// lacks returns the last ones of the stream's transactions that the server does not have.
func (f *facts) lacks(s standing) gtid.Set {
	var lacking gtid.Set
	has := f.progress()
	all := has.Lacks(s.executed).BinlogState()
	for _, last := range f.ends(s) {
		domain, _, _ := last.SID.Maria()
		for _, g := range all {
			if domainOf(g.SID) == domain && g.GNO <= last.GNO { // a higher one is from before a deletion
				lacking.Add(g)
			}
		}
		if !has.Has(last) {
			lacking.Add(last)
		}
	}
	return lacking
}

// last returns the last transactions before a file, one for each domain, with all before them.
func (f *facts) last(file string) (gtid.Set, error) {
	before, there, err := f.before(binlog.Position{File: file, Pos: binlog.MagicSize})
	if err == nil && !there { // the file has no GTID_LIST, or was purged just now; then this fails
		_, err = f.begins(file)
	}
	var last gtid.Set
	for _, g := range before.All() {
		last.Add(g)
	}
	return last, err
}

// startingAt returns the newest file of a MariaDB server before which a replica at a position lacks
// nothing.
func (f *facts) startingAt(p gtid.Position) (string, error) {
	for _, g := range p.All() {
		if !f.progress().Has(g) {
			return "", &Problem{
				Kind:   KindStart,
				Reason: "the source does not have the transaction " + g.String() + " to start after",
				Action: "choose a position of the source, or omit the start to begin with the oldest file",
			}
		}
	}
	for i := len(f.files) - 1; i >= 0; i-- {
		begins, err := f.begins(f.files[i].name)
		if err != nil {
			return "", err
		}
		last, err := f.last(f.files[i].name)
		if err != nil {
			return "", err
		}
		if beginsWithin(begins, last.Position(), p) {
			return f.files[i].name, nil
		}
	}
	return "", &Problem{
		Kind:   KindStart,
		Reason: "the source has purged transactions that come after " + p.String(),
		Action: "choose a later position, or omit the start to begin with the oldest file",
	}
}

// beginsWithin reports whether a replica at position p has everything from before a file. begins is the
// binlog state there, and last has the last transactions.
func beginsWithin(begins gtid.Set, last, p gtid.Position) bool {
	for _, g := range begins.BinlogState() {
		domain, _, _ := g.SID.Maria()
		have, there := p.Last(domain)
		end, _ := last.Last(domain)
		if !there || have.SID == g.SID && (have.GNO < g.GNO || have.GNO == g.GNO && end != g) {
			return false
		}
	}
	return true
}
