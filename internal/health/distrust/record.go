package distrust

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Record says that some tables of one server may be wrong during an interval.
type Record struct {
	// ID identifies an open record, and is the Detail of its finding.
	ID     string `json:"id"`
	Reason Reason `json:"reason"`
	// UUID identifies the server's data. Server was its name, and may be missing.
	UUID   string `json:"uuid"`
	Server string `json:"server,omitempty"`
	// Origin is equal for the records of all servers that have inherited the same doubt. It is ID if it is missing.
	Origin string `json:"origin,omitempty"`
	Scope
	// Text adds to the reason, such as the names of missing objects.
	Text string `json:"text,omitempty"`
	// Digest identifies the acceptance that would cover a record of the reason Missing, or the mark of a restore.
	Digest string `json:"digest,omitempty"`

	// Since is the last evidence that the tables were right, and is missing if there is none. Found is when kingbus
	// noticed the reason. Until is the repair or the acceptance, and is missing while the record is open.
	Since time.Time `json:"since,omitzero"`
	Found time.Time `json:"found,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// Recurs is until when the reason may have recurred without a new record. Earlier evidence does not end the record.
	Recurs time.Time `json:"recurs,omitzero"`
	// Sound says from when other servers, by their UUIDs, are known to have the source's rows of these tables.
	// dispute.go describes its special entries.
	Sound map[string]time.Time `json:"sound,omitempty"`
	// Pending means that no fault is known. Such a record leaves no trace when it ends.
	Pending bool `json:"pending,omitempty"`

	// gone means that the reason's own key has ended the record, and that nobody has noted the time yet.
	gone bool
}

// Scope is a set of tables.
type Scope struct {
	// Tables has up to 50 names, such as shop.orders, or shop.* for a database. More means that any other table
	// counts, too.
	Tables []string `json:"tables,omitempty"`
	More   bool     `json:"more,omitempty"`
}

// MaxTables limits Scope.Tables.
const MaxTables = 50

// AllTables is the scope of a whole server.
var AllTables = Scope{More: true}

// Empty reports whether the scope has no table.
func (s Scope) Empty() bool { return len(s.Tables) == 0 && !s.More }

// Has reports whether the scope has a table, or any table of a name such as shop.*.
func (s Scope) Has(name string) bool {
	within := func(table, database string) bool {
		return strings.HasSuffix(database, ".*") && strings.HasPrefix(table, strings.TrimSuffix(database, "*"))
	}
	return s.More || slices.ContainsFunc(s.Tables, func(own string) bool {
		return own == name || within(name, own) || within(own, name)
	})
}

// Covers reports whether the scope has all of another one.
func (s Scope) Covers(other Scope) bool { return s.More || other.Without(s).Empty() }

// Join returns the tables of both scopes, sorted and within the limit.
func (s Scope) Join(other Scope) Scope {
	s = Scope{slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.Tables, other.Tables)))), s.More || other.More}
	if len(s.Tables) > MaxTables {
		return Scope{s.Tables[:MaxTables], true}
	}
	return s
}

// Without returns the scope without the names that another one lists, and without More if that one has it.
func (s Scope) Without(other Scope) Scope {
	listed := func(name string) bool { return slices.Contains(other.Tables, name) }
	return Scope{slices.DeleteFunc(slices.Clone(s.Tables), listed), s.More && !other.More}
}

// Names returns the first names for a sentence.
func (s Scope) Names() string {
	const shown = 5
	var names []string
	for _, name := range s.Tables[:min(shown, len(s.Tables))] {
		if quoted := strconv.Quote(name); quoted != `"`+name+`"` { // it can have control characters
			name = quoted
		}
		names = append(names, name)
	}
	switch {
	case len(names) == 0:
		return "some tables"
	case s.More || len(s.Tables) > shown:
		return strings.Join(names, ", ") + moreTables
	}
	return strings.Join(names, ", ")
}

const moreTables = " and others"

// Open reports whether nothing has ended the record.
func (r Record) Open() bool { return r.Until.IsZero() && !r.gone }

// IsOf reports whether the record is about the server with a UUID.
func (r Record) IsOf(uuid string) bool { return uuid != "" && strings.EqualFold(r.UUID, uuid) }

// Shares reports whether two records are the same doubt, which both servers have inherited.
func (r Record) Shares(other Record) bool { return r.origin() == other.origin() }

func (r Record) origin() string { return cmp.Or(r.Origin, r.ID) }

// Why describes the reason, as a sentence about the server.
func (r Record) Why() string {
	text := cmp.Or(reasons[r.Reason].text, "it has the unknown fault "+strconv.Quote(string(r.Reason)))
	if r.Text != "" {
		text += " (" + r.Text + ")"
	}
	return text
}
