package backup

import (
	"cmp"
	"context"
	"os"
	"time"

	"kingbus/internal/storage/archive/backups"
)

// headStart is how long a machine with a better donor may take to announce its backup. systemd fires a timer up to a
// minute late.
const headStart = 3 * time.Minute

// MadeElsewhere is returned by Create if another machine has made the backup: see CreateConfig.OnceWithin.
type MadeElsewhere struct{ Backup backups.Manifest }

func (m *MadeElsewhere) Error() string {
	return "another machine has made the backup " + m.Backup.ID + " of " + m.Backup.Server.Name
}

// awaitDonor returns the server that this machine copies.
func (c *creation) awaitDonor(ctx context.Context) (*donor, error) {
	d, err := c.chooseInTurn(ctx)
	if err == nil && !d.isSource {
		err = c.refuse(c.copy.Manifest.Doubt)
	}
	return d, err
}

// chooseInTurn is chooseDonor, once it is the turn of this machine.
func (c *creation) chooseInTurn(ctx context.Context) (*donor, error) {
	history := c.copy.History
	d, err := c.chooseDonor(ctx)
	if err != nil || c.OnceWithin <= 0 || len(c.failed) > 0 { // after a failed copy, it is still our turn
		return d, err
	}
	waited := false
	turn := backups.Turn{Within: c.OnceWithin, Waiting: func(id string) {
		waited = true
		c.Progress("waiting for another machine to back up: "+cmp.Or(id, "it has a better server"), "", 0, 0)
	}}
	if d.outranked {
		turn.Yield = headStart
	}
	turn.Machine, _ = os.Hostname() // machines with the same name each make a backup
	switch other, err := c.to.AwaitTurn(ctx, turn); {
	case err != nil:
		return nil, err
	case other != nil:
		return nil, &MadeElsewhere{*other}
	case !waited:
		return d, nil
	}
	c.copy.History, c.to.Began = history, time.Now().UTC()
	return c.chooseDonor(ctx) // the servers may have changed
}
