package backup

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"kingbus/internal/health"
	"kingbus/internal/recovery/backup/archived"
	"kingbus/internal/recovery/restore"
	"kingbus/internal/storage/archive/backups"
)

// TestRefusalRecord: the record names each server with its reason, and quotes no error.
func TestRefusalRecord(t *testing.T) {
	errant := refusedDonor{"r2", fmt.Errorf("secret: %w", restore.ErrUnarchived)}
	engines := refusedDonor{"r1", health.Findings{{ID: "not_innodb", Text: "secret"}}.Refusal()}
	for want, err := range map[string]error{
		"r2: the server was refused, because it has transactions that the archive lacks": noDonor{errant},
		": all servers were refused: r1, because it has the finding not_innodb; db1, because it could not be reached " +
			"or checked": noDonor{engines, {"db1", errors.New("secret")}},
	} {
		var got backups.Failure
		c := CreateConfig{Failed: func(_ context.Context, f backups.Failure) error {
			got = f
			return nil
		}}
		c.Record(t.Context(), archived.Explain(errors.Join(err)))
		if got.Server+": "+got.Cause != want {
			t.Errorf("got %+v, want %s", got, want)
		}
	}
}
