package archive

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kingbus/internal/archive/store"
)

// minimumBase plus a data format is the number of the object in cluster/ that demands this format.
// Releases up to 0.4.0 take the object for the newest owner, and stop at its unknown version.
const minimumBase = 2_000_000_000

// ErrTooNew is returned for an archive that this release would misread.
var ErrTooNew = errors.New("upgrade kingbus")

// Require makes releases that lack a data format refuse the archive. Call it only if all nodes of the
// cluster support that format. It is idempotent.
func (a *Archive) Require(ctx context.Context, format uint16) error {
	err := a.putObject(ctx, minimumObject(format), strings.NewReader(fmt.Sprintf("{\"version\": %d}\n", format)))
	if err != nil && !errors.Is(err, store.ErrExists) {
		return fmt.Errorf("raise the minimum format of the archive: %w", err)
	}
	return nil
}

func minimumObject(format uint16) string { return ownerObject(minimumBase + int(format)) }
