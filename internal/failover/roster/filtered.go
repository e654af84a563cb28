package roster

import (
	"context"
	"strings"

	"kingbus/internal/health"
	"kingbus/internal/raftlog/meta"
)

// Filtered is an element of the value of formats.FilteredKey: the mark of a replica that has had a replication filter.
// Removing the filter brings no row back, so only a rebuild or an operator removes the mark.
type Filtered struct {
	// ID is random. So nobody removes a later mark than the one that they have judged.
	ID   string `json:"id"`
	UUID string `json:"uuid"`
	// Filter is the first filter that the server has shown.
	Filter string `json:"filter"`
	// Shown is the server's own UUID, if it has got a new one since it was added. A backup knows only that one.
	Shown string `json:"shown,omitempty"`
	Rebuild
}

// maxFiltered limits the marks, because those of removed servers stay.
const maxFiltered = 100

// Exists reports whether the mark says anything.
func (x Filtered) Exists() bool { return x.ID != "" }

func (x Filtered) identity() (uuid, detail string) { return x.UUID, x.ID }

// Reason returns the mark for package health.
func (x Filtered) Reason() health.Filtered { return health.Filtered{ID: x.ID, Filter: x.Filter} }

// Filtered returns the mark of the server with a UUID, or the zero value.
func (r *Roster) Filtered(uuid string) Filtered {
	for _, x := range filtered.all(r) {
		if isAbout(x, uuid) || x.Shown != "" && strings.EqualFold(x.Shown, uuid) {
			return x
		}
	}
	return Filtered{}
}

// SwapFiltered replaces the mark of a server. Either mark may be zero. It returns ErrChanged if the server has a
// third one.
func (s *Store) SwapFiltered(ctx context.Context, uuid string, old, with Filtered) error {
	return s.Update(meta.Automatic(ctx), func(now *Roster) (Change, error) {
		return filtered.swap(now, uuid, old, with)
	})
}
