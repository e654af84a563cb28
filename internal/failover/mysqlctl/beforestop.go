package mysqlctl

import (
	"context"
	"errors"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/wire"
)

// BeforeStop ends the sessions of applications, and refuses their writes, so that a shutdown confirms no waiting
// commit. Unlike Shut, it leaves semi-sync on, because the server may stay the source. So it needs no majority.
func (c Conn) BeforeStop(ctx context.Context) error {
	if c.MariaDB() {
		return c.mariaShut(ctx)
	}
	err := c.closeSource(ctx)
	if wire.IsCode(err, wire.ErLockWaitTimeout) { // only then, because offline_mode can end the link of kingbus
		err = c.turnOn(ctx, "offline_mode")
	}
	if err != nil {
		return err
	}
	return c.disconnect(ctx, map[string]bool{})
}

// CutOff ends the sessions of applications, and refuses their writes. It waits for their rollbacks until ctx ends.
// Unlike BeforeStop, it never ends the link of kingbus, so a switchover can follow.
func (c Conn) CutOff(ctx context.Context) error {
	for {
		ended, err := c.cutOffOnce(ctx)
		if !ended || !wire.IsCode(err, wire.ErLockWaitTimeout) || !notify.Pause(ctx, 100*time.Millisecond) {
			return err
		}
	}
}

// cutOffOnce also reports whether all sessions have ended. A write that kingbus may not end could run for hours.
func (c Conn) cutOffOnce(ctx context.Context) (ended bool, err error) {
	if c.MariaDB() {
		return true, c.mariaShut(ctx)
	}
	err = c.disconnect(ctx, map[string]bool{})
	if err != nil && !errors.Is(err, ErrSpared) {
		return false, err
	}
	return err == nil, c.closeSource(ctx)
}
