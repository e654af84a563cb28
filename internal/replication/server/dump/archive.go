package dump

import (
	"context"
	"time"

	"kingbus/internal/storage/catalogue"
)

const (
	// archivePatience is how long a dump waits for the next bytes from the archive. After that, the client
	// connects again, possibly to another node.
	archivePatience = time.Minute
	// archiveCheck is how often a dump that waits for the archive looks at the clock.
	archiveCheck = 100 * time.Millisecond
)

// awaitArchive waits until there is more from the archive, and returns the error if it is late.
// Meanwhile, it sends heartbeats.
func (d *Dump) awaitArchive(ctx context.Context, p *catalogue.Pending, late time.Time) error {
	if d.at.rest == 0 {
		if err := d.client.Conn.Flush(); err != nil {
			return err
		}
	}
	waits := d.progress
	waits.WaitsFor = "the archive: " + p.Error()
	d.report(waits)
	tick := time.NewTicker(archiveCheck)
	defer tick.Stop()
	for {
		select {
		case <-p.Ready:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick.C:
		}
		if time.Now().After(late) && !p.Patient {
			return p
		}
		if err := d.keepAlive(); err != nil {
			return err
		}
	}
}
