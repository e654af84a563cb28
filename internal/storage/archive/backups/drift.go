package backups

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/storage/archive"
)

// A replica with wrong rows fails only one test, because its later backups agree with each other. So the difference
// is remembered for the server. The results in the archive show when it began, and the leader also stores it, because
// those results expire, and because no result shows a rebuild or an acceptance.

// Drift says that a test has found different rows in the backup of a server that was not the source.
type Drift struct {
	// Server and UUID are those of Manifest.Server. Server is Handed for all copies that the operator has made.
	Server string `json:"server"`
	UUID   string `json:"uuid,omitempty"`
	// Found is the end of the test. It has compared the server's Backup with the backup Against.
	Found   time.Time `json:"found"`
	Backup  string    `json:"backup"`
	Against string    `json:"against"`
	// The server's backups have a doubt if they began at Since or later, and before Until. Until and End are missing
	// while the drift is open.
	Since time.Time `json:"since"`
	Until time.Time `json:"until,omitzero"`
	End   DriftEnd  `json:"end,omitempty"`
}

// DriftEnd says what has ended a Drift.
type DriftEnd string

// The ends. All but DriftTested come from Drifts.End.
const (
	// DriftTested: a later test has found the server's rows equal to those of a sound backup.
	DriftTested DriftEnd = "tested"
	// DriftRebuilt: the server has got a copy of another one.
	DriftRebuilt DriftEnd = "rebuilt"
	// DriftCompared: `kingbus server compare` has found all its tables equal to those of the source.
	DriftCompared DriftEnd = "compared"
	// DriftAccepted: the server keeps its rows, and an operator wants that.
	DriftAccepted DriftEnd = "accepted"
)

// Open reports whether nothing has ended the drift.
func (d Drift) Open() bool { return d.End == "" }

// IsOf reports whether a backup is of the drift's server.
func (d Drift) IsOf(m Manifest) bool {
	if d.UUID != "" && m.Server.UUID != "" {
		return d.UUID == m.Server.UUID
	}
	return d.Server == m.origin()
}

// origin returns the value for Drift.Server. The name of a directory can differ each night.
func (m Manifest) origin() string {
	if m.Method == Handed {
		return Handed
	}
	return fmt.Sprintf("%.150s", m.Server.Name)
}

// covers reports whether a backup is of the drift's server, and from before the end of the drift.
func (d Drift) covers(m Manifest) bool { return d.IsOf(m) && (d.Open() || m.Began.Before(d.Until)) }

// Doubts reports whether a backup may have the different rows.
func (d Drift) Doubts(m Manifest) bool { return d.covers(m) && !m.Began.Before(d.Since) }

// Judges reports whether a test against a backup shows if the drift's server still differs.
func (d Drift) Judges(b Backup) bool {
	return b.ID == d.Against || b.Server.Role == RoleSource && !b.Doubted() && !d.IsOf(b.Manifest)
}

// Drifts is the value of formats.DriftsKey, oldest first.
type Drifts []Drift

// maxDrifts limits the ended ones in Drifts.
const maxDrifts = 100

// ParseDrifts returns nil if the value is missing, or cannot be read.
func ParseDrifts(value json.RawMessage) (all Drifts) {
	if json.Unmarshal(value, &all) != nil {
		return nil
	}
	return all
}

// End returns the list in which the open drifts that match have ended at a time. It also returns these drifts.
func (all Drifts) End(matches func(Drift) bool, how DriftEnd, now time.Time) (list, ended Drifts) {
	list = slices.Clone(all)
	for i, d := range list {
		if d.Open() && matches(d) {
			list[i].End, list[i].Until = how, latest(now, d.Found).UTC() // the clocks can differ
			ended = append(ended, list[i])
		}
	}
	return list, ended
}

// Mark returns a copy of some backups in which each has its doubts and its role. It also returns in.Drifts, with what
// the tests of these backups add. It uses only Drifts, Wrong, Head and Source.
func (in Binlog) Mark(listed []Backup) ([]Backup, Drifts) {
	all, drifts := in.markDrifts(listed)
	markWrong(all, withTests(in.Wrong, all, drifts))
	return all, drifts
}

func (in Binlog) markDrifts(listed []Backup) ([]Backup, Drifts) {
	all, drifts := slices.Clone(listed), slices.Clone(in.Drifts)
	for i, b := range all {
		if b.Server.Role == "" && in.wasSource(b.Manifest) {
			all[i].Server.Role = RoleSource
		}
	}
	markWrong(all, in.Wrong)
	tests := testsOf(all)
	drifts.settle(all, tests)
	for _, r := range tests {
		b, against, found := blamed(all, r)
		known := func(d Drift) bool { return d.covers(b.Manifest) || d.Found.Equal(r.Ended) }
		if found && !slices.ContainsFunc(drifts, known) {
			drifts = append(drifts, Drift{
				Server: b.origin(), UUID: fmt.Sprintf("%.60s", b.Server.UUID), Found: r.Ended, Backup: b.ID,
				Against: against, Since: b.Began,
			})
			drifts.settle(all, tests)
		}
	}
	if i := slices.IndexFunc(drifts, func(d Drift) bool { return !d.Open() }); i >= 0 && len(drifts) > maxDrifts {
		drifts = slices.Delete(drifts, i, i+1)
	}
	return all, drifts
}

// wasSource reports whether the server of a backup has written the binlog at its position. Without the manifest of
// that file, it takes the present source.
func (in Binlog) wasSource(m Manifest) bool {
	wrote := in.Source
	if i, found := search(in.Head, m.Position.File); found && in.Head[i].Source != (archive.Source{}) {
		wrote = in.Head[i].Source
	}
	if m.Server.Maria() {
		return m.Server.UUID == instance.MariaUUID(fmt.Sprint(wrote.ServerID))
	}
	return m.Server.UUID != "" && m.Server.UUID == wrote.UUID
}

// blamed returns the backup to which a test attributes different rows, and the ID of the other one. That is the later
// backup, unless it is of the source, whose rows are those that applications see. Nothing is blamed if both are of the
// source, or if a doubt explains the difference.
func blamed(all []Backup, r Result) (b Backup, against string, found bool) {
	if !r.Differs() {
		return b, "", false
	}
	from, listed := Listing{Backups: all}.Find(r.Restored)
	b, found = Listing{Backups: all}.Find(r.Backup)
	switch d := from.Drift; {
	case !found, b.Foreign(), from.Foreign(), from.explains(b, r.Scope()):
		return b, "", false
	case !listed && b.Server.Role == RoleReplica: // a leader has judged the test while it could see both backups
		return b, "", false
	case b.Server.Role == RoleSource:
		return from, b.ID, listed && from.Server.Role != RoleSource
	case d != nil && !d.Doubts(b.Manifest):
		return b, r.Restored, d.End == DriftAccepted && d.IsOf(b.Manifest)
	}
	return b, r.Restored, true
}

// settle ends the open drifts that a test has disproved, and sets the Drift of each backup.
func (all Drifts) settle(listed []Backup, tests []Result) {
	for i := range all {
		all.mark(listed)
		if own, found := all[i].disproved(Listing{Backups: listed}, tests); found {
			all[i].End, all[i].Until = DriftTested, own.Began
		}
	}
	all.mark(listed)
}

func (all Drifts) mark(listed []Backup) {
	for i, b := range listed {
		listed[i].Drift = nil
		if k := slices.IndexFunc(all, func(d Drift) bool { return d.Doubts(b.Manifest) }); k >= 0 {
			listed[i].Drift = new(all[k])
		}
	}
}

// disproved returns the first backup of an open drift that has passed a test against a backup that judges it.
func (d Drift) disproved(l Listing, tests []Result) (Backup, bool) {
	for _, r := range tests {
		if !d.Open() || !r.Passed() {
			continue
		}
		from, _ := l.Find(r.Restored)
		to, _ := l.Find(r.Backup)
		from.ID = r.Restored // it may have expired
		for _, pair := range [][2]Backup{{to, from}, {from, to}} {
			own, other := pair[0], pair[1]
			if d.Doubts(own.Manifest) && d.Judges(other) && (own.ID != d.Backup || r.Ended.After(d.Found)) {
				return own, true
			}
		}
	}
	return Backup{}, false
}

// Drifted is an open Drift in a Summary.
type Drifted struct {
	// Server, UUID and Found are those of the Drift.
	Server string    `json:"server"`
	UUID   string    `json:"uuid,omitempty"`
	Found  time.Time `json:"found"`
	// Managed is its name as a managed server, and Source means that it is the source now. Only a node sets them.
	Managed string `json:"managed,omitempty"`
	Source  bool   `json:"source,omitempty"`
}

// addDrifts adds the open drifts, and whether the end of a drift has settled the last test.
func (s *Summary) addDrifts(v Inventory) {
	differed := slices.DeleteFunc(v.listed(), func(b Backup) bool {
		return s.Test == nil || !s.Test.Differs() || b.ID != s.Test.Backup && b.ID != s.Test.Restored
	})
	for _, d := range v.Drifts {
		if d.Open() && len(s.Drifted) < maxFailures {
			s.Drifted = append(s.Drifted, Drifted{Server: d.Server, UUID: d.UUID, Found: d.Found})
		}
	}
	s.Settled = slices.ContainsFunc(differed, func(b Backup) bool { return b.Drift != nil && !b.Drift.Open() })
}

// keepForDrifts keeps the evidence of each open drift. It also keeps the backup that its test has compared, until a
// later one without a doubt has passed.
func (v Inventory) keepForDrifts(plan Plan) {
	states, l := v.TestStates(), Listing{Backups: v.listed()}
	for _, d := range v.Drifts {
		if _, listed := l.Find(d.Backup); listed && d.Open() {
			plan.keep(d.Backup, LastFailed)
		}
		replaces := func(b Backup) bool { return b.ID > d.Against && b.intact() && states[b.ID] == TestPassed }
		if _, listed := l.Find(d.Against); listed && !slices.ContainsFunc(l.Backups, replaces) {
			plan.keep(d.Against, LastGood)
		}
	}
}
