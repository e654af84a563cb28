package mysqlctl

import (
	"context"
	"errors"
	"syscall"
	"time"

	"kingbus/internal/base/notify"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/replication/source"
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

// UsualUser is the default name of kingbus's account at the servers.
const UsualUser = "kingbus_admin"

// BeforeLocalStop is BeforeStop with an administrator's login. ran is false for a read-only server without semi-sync,
// which it leaves alone. kill means that only a kill can prevent false confirmations: the server is writable after an
// error, hangs until ctx ends, or is full, as waiting commits make it. A refused login is no such reason.
func BeforeLocalStop(ctx context.Context, name string, login func(context.Context) (*wire.Client, error),
) (ran, kill bool, err error) {
	dial := Dialer(func(ctx context.Context, _ Server) (Client, error) {
		c, err := login(ctx)
		again := func() bool { // a login has a shorter limit than ctx, and the socket's backlog can be full
			return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, syscall.EAGAIN) || mixedUp(err)
		}
		for again() && notify.Pause(ctx, 100*time.Millisecond) {
			c, err = login(ctx)
		}
		if err == nil {
			err = setSession(ctx, c)
		}
		return binlogClient{Client: c}, err
	})
	readOnly := false
	err = dial.On(ctx, Server{Name: name}, func(c Conn) error {
		st, err := instance.Need(ctx, c, instance.Role)
		if err != nil || st.ReadOnly && !st.SemiSync {
			return err
		}
		ran, readOnly, c.administrator = true, st.ReadOnly, true
		if err = c.BeforeStop(ctx); err != nil && !readOnly {
			st, unknown := instance.Need(ctx, c, instance.Role)
			readOnly = unknown == nil && st.ReadOnly
		}
		return err
	})
	hangs := errors.Is(ctx.Err(), context.DeadlineExceeded) || source.IsFull(err)
	return ran, err != nil && !readOnly && (ran || hangs), err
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
