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
}

// Restorable is the range of times for a point-in-time recovery. It needs a backup from within the range.
type Restorable struct {
	Code RestorableCode `json:"code"`
	Text string         `json:"text"`
	// From and To are missing if the code is "nothing".
	From time.Time `json:"from,omitzero"`
	To   time.Time `json:"to,omitzero"`
}

// RestorableCode is Restorable for programs.
type RestorableCode string

// The codes of Restorable.
const (
	// RestorableArchive: the archive has the whole range.
	RestorableArchive RestorableCode = "archive"
	// RestorableGaps: the archive lacks files within the range.
	RestorableGaps RestorableCode = "gaps"
	// RestorableNodes: the nodes have the range, and no archive is known to have it.
	RestorableNodes RestorableCode = "nodes"
	// RestorableNothing: this node knows of no binlog.
	RestorableNothing RestorableCode = "nothing"
)

func restorableOf(b Binlog) Restorable {
	within := func(code RestorableCode, from, to time.Time, rest string) Restorable {
		return Restorable{code, moment(from) + " to " + moment(to) + " UTC, " + rest, from.UTC(), to.UTC()}
	}
	a, archive := b.Archive, "there is no archive"
	switch {
	case a == nil:
	case !a.Newest.IsZero() && a.Missing > 0:
		return within(RestorableGaps, a.Oldest, a.Newest,
			fmt.Sprintf("WITH GAPS: the archive lacks %d of the files; `kingbus archive list` names them", a.Missing))
	case !a.Newest.IsZero() && a.Error != "":
		return within(RestorableArchive, a.Oldest, a.Newest, "from the archive, which FAILS now")
	case !a.Newest.IsZero():
		return within(RestorableArchive, a.Oldest, a.Newest, "from the archive")
	case a.Error != "":
		archive = "the range of the archive is not known: " + Plain(a.Error)
	default:
		archive = "the archive has nothing yet"
	}
	if b.Oldest.IsZero() || b.Newest.Before(b.Oldest) {
		return Restorable{Code: RestorableNothing, Text: "this node has no transactions; " + archive}
	}
	return within(RestorableNodes, b.Oldest, b.Newest, "from the nodes; "+archive)
}
