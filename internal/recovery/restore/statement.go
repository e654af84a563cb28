package restore

import (
	"context"

	"kingbus/internal/mysql/gtid"
	"kingbus/internal/storage/scan"
)

// FirstStatement returns the first transaction of the replay on a backup that has a statement, and not only row
// changes. It returns zero if there is none.
func (g Goal) FirstStatement(ctx context.Context, backup gtid.Set) (first gtid.GTID, _ error) {
	err := g.eachLacking(ctx, backup, func(in *scan.Reader, tx *scan.Transaction) (bool, error) {
		err := eachEvent(in, func(e *scan.Event) {
			if e.Statement != nil && !e.Statement.Comment {
				first = tx.GTID
			}
		})
		return first.IsZero(), err
	})
	return first, err
}
