package verdict

import (
	"fmt"
	"time"
)

// Binlog says which times the stored binlog covers.
type Binlog struct {
	// Oldest and Newest are the times of the first and the last event on the node, or zero.
	Oldest, Newest time.Time
	// Archive is nil if there is none.
	Archive *Archive
}

// Archive says which times the archive covers.
type Archive struct {
	// Oldest and Newest are zero if the archive has nothing, or if this node does not know what it has.
	Oldest, Newest time.Time
	// Missing counts the files that the archive will never have.
	Missing int
	// Error is what does not work.
	Error string
	// Backups is nil unless the archive is known to have some.
	Backups *Backups
}

// Backups describes the backups in the archive.
type Backups struct {
	// From and To are the newest unbroken range that they restore. To is zero if it reaches the end of
	// the archive. Both are zero if there is none.
	From, To time.Time
	// Tested is a sentence about the last test, and Failed its outcome.
	Tested string
	Failed bool
}

// Restorable is the range of times for a point-in-time recovery. If the archive has no backups, it
// needs a backup from within the range.
type Restorable struct {
	Code RestorableCode `json:"code"`
	Text string         `json:"text"`
	// From and To are missing if the code is "nothing", or if the backups restore nothing.
	From time.Time `json:"from,omitzero"`
	To   time.Time `json:"to,omitzero"`
}

// RestorableCode is Restorable for programs.
type RestorableCode string

// The codes of Restorable.
const (
	// RestorableBackups: the archive has the whole range, and a backup for it.
	RestorableBackups RestorableCode = "backups"
	// RestorableBadBackups: no backup in the archive reaches the present, or the last test has failed.
	RestorableBadBackups RestorableCode = "bad_backups"
	// RestorableArchive: the archive has the whole range, but is not known to have a backup.
	RestorableArchive RestorableCode = "archive"
	// RestorableGaps: the archive lacks files within the range.
	RestorableGaps RestorableCode = "gaps"
	// RestorableNodes: the nodes have the range, and no archive is known to have it.
	RestorableNodes RestorableCode = "nodes"
	// RestorableNothing: this node knows of no binlog.
	RestorableNothing RestorableCode = "nothing"
)

func within(code RestorableCode, from, to time.Time, rest string) Restorable {
	return Restorable{code, moment(from) + " to " + moment(to) + " UTC, " + rest, from.UTC(), to.UTC()}
}

// fromBackups returns the range of an archive with backups.
func fromBackups(a Archive) Restorable {
	b, code, rest := a.Backups, RestorableBackups, "from backups in the archive"
	switch {
	case b.From.IsZero():
		return Restorable{Code: RestorableBadBackups, Text: "NO BACKUP IS USABLE; `kingbus backup list` says why"}
	case !b.To.IsZero():
		return within(RestorableBadBackups, b.From, b.To,
			"NO BACKUP REACHES THE PRESENT; `kingbus backup list` says why")
	case b.Failed:
		code = RestorableBadBackups
	}
	if a.Error != "" {
		rest += ", which FAILS now"
	}
	if a.Newest.Before(b.From) { // it has whole seconds, and another clock
		a.Newest = b.From
	}
	return within(code, b.From, a.Newest, rest+". "+b.Tested)
}

// needsBackup qualifies a range of the binlog alone.
const needsBackup = ", if you have a backup"

func restorableOf(b Binlog) Restorable {
	a, archive := b.Archive, "there is no archive"
	switch {
	case a == nil:
	case a.Backups != nil:
		return fromBackups(*a)
	case !a.Newest.IsZero() && a.Missing > 0:
		return within(RestorableGaps, a.Oldest, a.Newest,
			fmt.Sprintf("WITH GAPS: the archive lacks %d of the files; `kingbus archive list` names them", a.Missing))
	case !a.Newest.IsZero() && a.Error != "":
		return within(RestorableArchive, a.Oldest, a.Newest, "from the archive, which FAILS now"+needsBackup)
	case !a.Newest.IsZero():
		return within(RestorableArchive, a.Oldest, a.Newest, "from the archive"+needsBackup)
	case a.Error != "":
		archive = "the range of the archive is not known: " + Plain(a.Error)
	default:
		archive = "the archive has nothing yet"
	}
	if b.Oldest.IsZero() || b.Newest.Before(b.Oldest) {
		return Restorable{Code: RestorableNothing, Text: "this node has no transactions; " + archive}
	}
	return within(RestorableNodes, b.Oldest, b.Newest, "from the nodes"+needsBackup+"; "+archive)
}
